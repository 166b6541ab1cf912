//! Pairs of a stored value and a type that updates it, with what each codec does.

use std::{
    collections::{BTreeMap, BTreeSet, HashMap, HashSet},
    net::Ipv6Addr,
};

use serde::{Deserialize, Serialize, de::DeserializeOwned};
use serde_json::{Map, Value};
use tairlock_sync::{Client, Codec, Error};

use self::Stored::{Refused, Right, Wrong};

macro_rules! types {
    ($($item:item)*) => { $(#[derive(Serialize, Deserialize)] $item)* };
}

types! {
    #[derive(Default)] struct V1 { cents: u64 }
    struct V2<X> { cents: u64, #[serde(default)] new: X }
    /// A value whose `part` differs between the versions.
    struct Has<P> { cents: u64, part: P }
    #[derive(PartialEq, Eq, Hash)] struct Item1 { id: u32 }
    struct Item2 { id: u32, is_gift: bool }
    enum External<P> { Paid(P) }
    #[serde(tag = "is")] enum Internal<P> { Paid(P), Refunded(P) }
    #[serde(tag = "is", content = "with")] enum Adjacent<P> { Paid(P) }
    #[serde(untagged)] enum Untagged1 { Plain(Item1) }
    #[serde(untagged)] enum Untagged2 { Gift(Item2), Plain(Item1) }
    enum Status1 { Active, #[serde(other)] Unknown }
    enum Status2 { Active, Frozen, Blocked }
    #[serde(tag = "is")] enum Step1 { Open, #[serde(other)] Unknown }
    #[serde(tag = "is")] enum Closed1 { Open }
    #[serde(tag = "is")] enum Step2 { Open, Disputed { case: u32 } }
    struct Flat<P> { cents: u64, #[serde(flatten)] part: P }
    #[serde(deny_unknown_fields)] struct Denying<P> { cents: u64, part: P }
    struct Recipe { cents: u64, #[serde(flatten)] unknown: Map<String, Value> }
    struct RecipeAndMap { #[serde(flatten)] limits: BTreeMap<String, u64>, #[serde(flatten)] unknown: Map<String, Value> }
    struct Skipping { cents: u64, #[serde(skip)] #[expect(dead_code)] new: u32 }
    struct NotReading { cents: u64, #[serde(skip_deserializing)] new: u32 }
    struct NotWriting { cents: u64, #[serde(default, skip_serializing)] #[expect(dead_code)] new: String }
    struct Named1 { cents: u64, #[serde(default)] name: String }
    struct Named2 { cents: u64, #[serde(alias = "name")] full_name: String }
    enum Renamed { #[serde(alias = "Frozen")] Suspended }
    struct Sparse { cents: u64, #[serde(default, skip_serializing_if = "Option::is_none")] new: Option<u32> }
    struct SparseList { cents: u64, #[serde(default, skip_serializing_if = "Vec::is_empty")] new: Vec<u32> }
    struct Limits { #[serde(alias = "old")] new: HashMap<String, u32> }
    struct Mail1 { email: String }
    struct Mail2 { email: String, is_verified: bool }
    #[serde(tag = "is")] enum Booking { Charge { #[serde(alias = "sum")] cents: u64, unit: Status2 }, Refund { #[serde(default)] sum: u64 }, Void {} }
    struct Anagram { cents: u64, #[serde(default)] wen: u8 }
}

/// What an update leaves on the server.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Stored {
    Right,
    /// The update has returned `Ok`, and the authors of the two versions would not want its result.
    Wrong,
    /// The update has failed, and the value is unchanged.
    Refused,
}

/// The result of the default codec, and that of the lossy one.
type Outcome = (Stored, Stored);

const LOST: Outcome = (Refused, Wrong);
const INTENDED: Outcome = (Refused, Right);
const HARMLESS: Outcome = (Right, Right);
const FALSE_ALARM: Outcome = (Refused, Right);
const UNSEEN: Outcome = (Wrong, Wrong);

/// Updates `stored` with each codec. A `right` result contains these texts, except those with `!`.
fn outcome<T: Serialize + DeserializeOwned>(
    right: &[&str],
    stored: String,
    body: fn(&mut T),
) -> Outcome {
    let client = Client::in_memory();
    let text = client.versioned::<String>("v").text();
    let [default, lossy] = [Codec::JSON, Codec::LOSSY_JSON].map(|codec| {
        text.overwrite(&stored).unwrap();
        let result = client.versioned_with("v", codec).update(|it| {
            body(it);
            Ok(())
        });
        judge(result, &stored, &text.read().unwrap().unwrap().value, right)
    });
    (default, lossy)
}

fn judge(result: Result<(), Error>, before: &str, after: &str, right: &[&str]) -> Stored {
    let fits = |text: &&str| match text.strip_prefix('!') {
        Some(text) => !after.contains(text),
        None => after.contains(text),
    };
    match result {
        Ok(()) if right.iter().all(fits) => Right,
        Ok(()) => Wrong,
        Err(Error::Encode { .. }) if after == before => Refused,
        Err(error) => panic!("{before} became {after}: {error}"),
    }
}

macro_rules! row {
    ($expected:expr, $name:expr, $right:expr, $type:ty, $stored:expr, $body:expr) => {
        ($name, $expected, outcome::<$type>($right, Into::into($stored), $body))
    };
}

fn json(value: impl Serialize) -> String {
    serde_json::to_string(&value).unwrap()
}

fn v2(new: impl Serialize) -> String {
    json(V2 { cents: 5, new })
}

fn has(part: impl Serialize) -> String {
    json(Has { cents: 5, part })
}

fn item(id: u32, is_gift: bool) -> Item2 {
    Item2 { id, is_gift }
}

#[test]
fn each_pair_of_versions_has_its_outcome() {
    let mut wrong = rows();
    wrong.retain(|(_, expected, found)| expected != found);
    let lines: Vec<_> = wrong.iter().map(|row| format!("{row:?}")).collect();
    assert!(wrong.is_empty(), "{} rows:\n{}", wrong.len(), lines.join("\n"));
}

/// Returns the name of each row, its expected outcome, and the one that was found.
#[rustfmt::skip]
fn rows() -> Vec<(&'static str, Outcome, Outcome)> {
    const GIFT: &[&str] = &[r#""is_gift":true"#];
    const SIX: &[&str] = &[r#""cents":6"#];
    let (gift, two) = (|| item(1, true), || has([item(1, true), item(2, false)]));
    let map = |len| (0..len).map(|n| (format!("k{n}"), n)).collect::<HashMap<_, u32>>();
    let many = || map(40);
    let names = |len| (0..len).map(|cents| Named1 { cents, name: format!("n{cents}") }).collect::<Vec<_>>();
    vec![
        // The later version's data should survive.
        row!(LOST, "a field", &[r#""new":true"#], V1, v2(true), |it| it.cents += 1),
        row!(LOST, "a field that is an empty list", &[r#""new":[]"#], V1, v2(Some([0; 0])), |it| it.cents += 1),
        row!(LOST, "a field 300 levels deep", &["[[[["], V1, format!(r#"{{"cents":5,"new":{}{}}}"#, "[".repeat(300), "]".repeat(300)), |it| it.cents += 1),
        row!(LOST, "in a nested struct", GIFT, Has<Item1>, has(gift()), |it| it.cents += 1),
        row!(LOST, "in an Option", GIFT, Has<Option<Item1>>, has(Some(gift())), |it| it.cents += 1),
        row!(LOST, "in a map's values", GIFT, Has<HashMap<u8, Item1>>, has(HashMap::from([(1, gift())])), |it| it.part.get_mut(&1).unwrap().id += 1),
        row!(LOST, "in a list that grows", GIFT, Has<Vec<Item1>>, two(), |it| it.part.insert(0, Item1 { id: 3 })),
        row!(LOST, "in a list that is reversed", &[r#"{"id":1,"is_gift":true}"#], Has<Vec<Item1>>, two(), |it| it.part.reverse()),
        row!(LOST, "in an element that changes", &[r#"{"id":9,"is_gift":true}"#], Has<Vec<Item1>>, two(), |it| it.part[0].id = 9),
        row!(LOST, "in an element that changes and moves", &[r#"{"id":9,"is_gift":true}"#], Has<Vec<Item1>>, two(), |it| { it.part[0].id = 9; it.part.sort_by_key(|it| it.id) }),
        row!(LOST, "in a HashSet of structs", GIFT, Has<HashSet<Item1>>, has((0..20).map(|id| item(id, id == 3)).collect::<Vec<_>>()), |it| it.cents += 1),
        row!(LOST, "in an externally tagged variant", GIFT, Has<External<Item1>>, has(External::Paid(gift())), |it| it.cents += 1),
        row!(LOST, "in an internally tagged variant", GIFT, Has<Internal<Item1>>, has(Internal::Paid(gift())), |it| it.cents += 1),
        row!(LOST, "in an adjacently tagged variant", GIFT, Has<Adjacent<Item1>>, has(Adjacent::Paid(gift())), |it| it.cents += 1),
        row!(LOST, "an untagged variant", GIFT, Has<Untagged1>, has(Untagged2::Gift(gift())), |it| it.cents += 1),
        row!(LOST, "a variant, read as `other`", &["Frozen"], Has<Status1>, has(Status2::Frozen), |it| it.cents += 1),
        row!(LOST, "the same, with a name of equal length", &["Blocked"], Has<Status1>, has(Status2::Blocked), |it| it.cents += 1),
        row!(LOST, "the same, with fields", &["Disputed", "77"], Has<Step1>, has(Step2::Disputed { case: 77 }), |it| it.cents += 1),
        row!(LOST, "in a flattened struct", GIFT, Flat<Item1>, json(Flat { cents: 5, part: gift() }), |it| it.cents += 1),
        row!(LOST, "a variant, in a flattened Option", &["Disputed"], Flat<Option<Closed1>>, json(Flat { cents: 5, part: Step2::Disputed { case: 77 } }), |it| it.cents += 1),
        row!(LOST, "below deny_unknown_fields", GIFT, Denying<Item1>, has(gift()), |it| it.cents += 1),
        row!(LOST, "a u128, in a flattened map of unknown fields", &["20000000000000000001"], Recipe, v2(20_000_000_000_000_000_001_u128), |it| it.cents += 1),
        row!(LOST, "a u64, read as f64", &["9007199254740993"], Has<f64>, has(9_007_199_254_740_993_u64), |it| it.cents += 1),
        row!(LOST, "a flattened map of unknown fields beside a map", &["!10"], RecipeAndMap, r#"{"eu":10}"#, |it| _ = it.limits.insert("eu".into(), 7)),
        row!(LOST, "an f64, read as f32", &["0.123456789012"], Has<f32>, has(0.123_456_789_012), |it| it.cents += 1),
        row!(LOST, "digits beyond those of an f64", &["0.10000000000000000001"], Has<f64>, r#"{"cents":5,"part":0.10000000000000000001}"#, |it| it.cents += 1),
        row!(LOST, "a field that had `skip`", &["77"], Skipping, v2(77), |it| it.cents += 1),
        row!(LOST, "a field that had `skip_deserializing`", &["77"], NotReading, v2(77), |it| it.cents += 1),
        row!(LOST, "a new name, read by the old version", &["Ada"], Named1, json(Named2 { cents: 5, full_name: "Ada".into() }), |it| it.cents += 1),
        row!(LOST, "a field behind a map of other spellings", &[r#""new":7"#], Has<BTreeMap<u32, Ipv6Addr>>, has((0..3_000).map(|n| (n, format!("A::{n}"))).collect::<BTreeMap<_, _>>()).replace("}}", r#"},"new":7}"#), |it| it.cents += 1),
        row!(LOST, "a field that another variant reads", &[r#""Void","unit""#], Has<Vec<Booking>>, r#"{"cents":5,"part":[{"is":"Void","unit":"Active"},{"is":"Charge","cents":1,"unit":"Active"}]}"#, |it| it.cents += 1),
        row!(LOST, "the same, by an alias", &[r#""Void","sum""#], Has<Vec<Booking>>, r#"{"cents":5,"part":[{"is":"Charge","sum":1,"unit":"Active"},{"is":"Void","sum":1}]}"#, |it| it.cents += 1),
        row!(LOST, "a field behind many lists of other spellings", &[r#""new":7"#], Has<BTreeMap<u32, Vec<Ipv6Addr>>>, has((0..300).map(|n| (n, [format!("A::{n}")])).collect::<BTreeMap<_, _>>()).replace("}}", r#"},"new":7}"#), |it| it.cents += 1),
        row!(LOST, "one field among many aliases", &[r#""new":7"#], Has<Vec<Named2>>, has(names(3_000)).replace(r#""n2999""#, r#""n2999","new":7"#), |it| it.cents += 1),

        // The body replaces the thing that the later version's data belongs to, so that data should go.
        row!(INTENDED, "`*it = Default::default()`", &["!Ada"], V1, v2("Ada"), |it| *it = V1::default()),
        row!(INTENDED, "a nested struct by another", &["!true"], Has<Item1>, has(gift()), |it| it.part = Item1 { id: 2 }),
        row!(INTENDED, "a variant by another", &["!true"], Has<Internal<Item1>>, has(Internal::Paid(gift())), |it| it.part = Internal::Refunded(Item1 { id: 2 })),
        row!(INTENDED, "a queue's only element by the next", &["!true"], Has<Vec<Item1>>, has([gift()]), |it| { it.part.remove(0); it.part.push(Item1 { id: 2 }) }),
        row!(INTENDED, "an address that was verified", &["!true"], Mail1, json(Mail2 { email: "a@example.com".into(), is_verified: true }), |it| it.email = "b@example.com".into()),

        // The updating program is the later one, and means to drop or to convert the data.
        row!(INTENDED, "a field with personal data", &["!Ada"], V1, v2("Ada"), |it| it.cents += 1),
        row!(INTENDED, "a field with `skip_serializing`", &["!Ada"], NotWriting, v2("Ada"), |it| it.cents += 1),

        // Nothing is at stake: no refusal is right.
        row!(HARMLESS, "the same type", SIX, V1, json(V1 { cents: 5 }), |it| it.cents += 1),
        row!(HARMLESS, "the later version reads an old value", SIX, V2<bool>, json(V1 { cents: 5 }), |it| it.cents += 1),
        row!(HARMLESS, "a new field that is None", SIX, V1, v2(None::<u8>), |it| it.cents += 1),
        row!(HARMLESS, "a new field with skip_serializing_if", SIX, V1, json(SparseList { cents: 5, new: vec![] }), |it| it.cents += 1),
        row!(HARMLESS, "a HashMap", SIX, Has<HashMap<String, u32>>, has(many()), |it| it.cents += 1),
        row!(HARMLESS, "a HashSet", SIX, Has<HashSet<u32>>, has((0..40).collect::<HashSet<u32>>()), |it| it.cents += 1),
        row!(HARMLESS, "a HashSet, with white space", SIX, Has<HashSet<u32>>, has((0..40).collect::<HashSet<u32>>()).replace(',', ", "), |it| it.cents += 1),
        row!(HARMLESS, "Python's spaces and escapes", SIX, Has<BTreeMap<String, String>>, r#"{"part": {"caf\u00e9": "\ud83d\ude00"}, "cents": 5}"#, |it| it.cents += 1),
        row!(HARMLESS, "JavaScript's numbers", SIX, Has<Vec<f64>>, r#"{"cents":5,"part":[1,1e+21,100000000000000000000,1e-7,0.000001]}"#, |it| it.cents += 1),
        row!(HARMLESS, "Java's and C's numbers", SIX, Has<Vec<f64>>, r#"{"cents":5,"part":[1.0E7,12.50,0.10000000000000001]}"#, |it| it.cents += 1),
        row!(HARMLESS, "Go's and PHP's escapes", SIX, Has<String>, r#"{"cents":5,"part":"\u003ca href=\"\/\"\u003e"}"#, |it| it.cents += 1),
        row!(HARMLESS, "null, with skip_serializing_if", SIX, Sparse, v2(None::<u8>), |it| it.cents += 1),
        row!(HARMLESS, "extreme numbers", SIX, Has<(u128, i128, f64, f64, f32)>, has((u128::MAX, i128::MIN, f64::MAX, 5e-324, 0.1_f32)).replace(',', " ,"), |it| it.cents += 1),
        row!(HARMLESS, "a field with `skip` in both", SIX, Skipping, json(Skipping { cents: 5, new: 1 }), |it| it.cents += 1),
        row!(HARMLESS, "a flattened map of unknown fields", GIFT, Recipe, v2(gift()), |it| it.cents += 1),
        row!(HARMLESS, "an untyped Value", GIFT, Has<Value>, r#"{"cents":5,"part":{"z":1.50,"is_gift":true}}"#, |it| it.cents += 1),
        row!(HARMLESS, "a name, by `alias`", &["full_name"], Named2, json(Named1 { cents: 5, name: "Ada".into() }), |it| it.cents += 1),
        row!(HARMLESS, "the same, and that field changes", &["Bob", "!Ada"], Named2, json(Named1 { cents: 5, name: "Ada".into() }), |it| it.full_name = "Bob".into()),
        row!(HARMLESS, "an alias that is a new field of another variant", SIX, Has<Vec<Booking>>, r#"{"cents":5,"part":[{"is":"Charge","sum":7,"unit":"Active"},{"is":"Refund"}]}"#, |it| it.cents += 1),
        row!(HARMLESS, "a variant's name, by `alias`", &["Suspended"], Has<Renamed>, has(Status2::Frozen), |it| it.cents += 1),
        row!(HARMLESS, "an empty list, with skip_serializing_if", SIX, SparseList, v2([0; 0]), |it| it.cents += 1),
        row!(HARMLESS, "another spelling of an address", SIX, Has<Ipv6Addr>, has("2001:DB8:0::1"), |it| it.cents += 1),
        row!(HARMLESS, "another spelling in each of many entries", SIX, Has<Vec<Ipv6Addr>>, has((0..3_000).map(|n| format!("A::{n}")).collect::<Vec<_>>()), |it| it.cents += 1),
        row!(HARMLESS, "an alias in each of many entries", &["full_name", "!\"name"], Has<Vec<Named2>>, has(names(3_000)), |it| it.cents += 1),
        row!(HARMLESS, "an alias of a large map", &["k2999"], Limits, json(HashMap::from([("old", map(3_000))])), |it| _ = it.new.remove("k0")),
        row!(HARMLESS, "skip_serializing_if in each of many entries", SIX, Has<Vec<SparseList>>, has((0..3_000).map(|cents| V2 { cents, new: [0; 0] }).collect::<Vec<_>>()), |it| it.cents += 1),

        // Harmless too, but the comparison cannot know that.
        row!(FALSE_ALARM, "a cache with `skip_deserializing` in both", SIX, NotReading, json(NotReading { cents: 5, new: 3 }), |it| { it.cents += 1; it.new = 4 }),
        row!(FALSE_ALARM, "a new field that still has its default", SIX, V1, v2(false), |it| it.cents += 1),

        // Losses that the comparison does not see.
        row!(UNSEEN, "a null that differs from the default", &["null"], V1, v2(None::<u8>), |it| it.cents += 1),
        row!(UNSEEN, "the order of a list, read as a set", &["[2,1]"], Has<BTreeSet<u8>>, has([2, 1]), |it| it.cents += 1),
        row!(UNSEEN, "an anagram of a missing field", &["new"], Anagram, v2(0), |it| it.cents += 1),
        row!(UNSEEN, "two entries of a map swap, beside a flattened one", &[r#"!"a":1"#], RecipeAndMap, r#"{"a":1,"b":2,"a":1,"b":2}"#, |it| it.limits.extend([("a".into(), 2), ("b".into(), 1)])),
    ]
}

#[test]
fn field_that_only_other_entries_read_is_lost_at_any_place_in_a_list() {
    let entries = [
        r#"{"is":"Charge","cents":1,"unit":"Active"}"#,
        r#"{"is":"Refund","sum":1}"#,
        r#"{"is":"Void","unit":"Active"}"#,
    ];
    for list in (0..81).map(|it| [1, 3, 9, 27].map(|digit| entries[it / digit % 3])) {
        let stored = format!(r#"{{"cents":5,"part":[{}]}}"#, list.join(","));
        let (found, _) =
            outcome::<Has<Vec<Booking>>>(&[r#""cents":6"#], stored, |it| it.cents += 1);
        assert_eq!(found, if list.contains(&entries[2]) { Refused } else { Right }, "{list:?}");
    }
}
