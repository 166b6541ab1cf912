//! The default codec on random documents, and on random updates by an older version.

use std::{cell::RefCell, collections::HashMap};

use serde::{Deserialize, Deserializer, Serialize, Serializer, de::IgnoredAny};
use serde_json::{Value, json};
use tairlock_sync::{Client, Error};

pub(crate) struct Random(pub(crate) u64);

impl Random {
    pub(crate) fn below(&mut self, end: usize) -> usize {
        self.0 =
            self.0.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (self.0 >> 33) as usize % end
    }

    fn text(&mut self) -> String {
        (0..self.below(4))
            .map(|_| {
                ['a', 'b', '1', '"', '\\', ':', ',', '{', ']', 'é', '😀', '\n'][self.below(12)]
            })
            .collect()
    }

    fn value(&mut self, depth: u32) -> Value {
        match self.below(if depth == 0 { 5 } else { 9 }) {
            0 => Value::Null,
            1 => json!(self.below(2) == 0),
            2 => json!(self.below(20) as i64 - 10),
            3 => json!(self.below(1000) as f64 / 8.0 + 0.0625),
            4 => json!(self.text()),
            5 | 6 => (0..self.below(4)).map(|_| self.value(depth - 1)).collect(),
            _ => Value::Object(
                (0..self.below(5)).map(|_| (self.text(), self.value(depth - 1))).collect(),
            ),
        }
    }

    /// Writes `value` as another language might: other order, spaces, escapes and numbers.
    fn spell(&mut self, value: &Value) -> String {
        let (mut parts, ends): (Vec<_>, _) = match value {
            Value::Array(list) => (list.iter().map(|it| self.spell(it)).collect(), ['[', ']']),
            Value::Object(map) => (
                map.iter()
                    .map(|(name, it)| format!("{}:{}", self.spell(&json!(name)), self.spell(it)))
                    .collect(),
                ['{', '}'],
            ),
            Value::String(text) if self.below(2) == 0 => {
                return format!(
                    "\"{}\" ",
                    text.encode_utf16().map(|unit| format!("\\u{unit:04x}")).collect::<String>()
                );
            }
            Value::Number(number) if self.below(2) == 0 => {
                return format!("\t{:E}", number.as_f64().unwrap());
            }
            _ => return value.to_string(),
        };
        let by = self.below(parts.len() + 1);
        parts.rotate_left(by);
        format!("{}{}{}", ends[0], parts.join([",", " ,\r\n"][self.below(2)]), ends[1])
    }

    /// Removes or changes one part of `value` that is not null. Returns whether it found one.
    fn damage(&mut self, value: &mut Value) -> bool {
        match value {
            Value::Null => false,
            Value::Array(list) if !list.is_empty() && self.below(5) > 0 => {
                let at = self.below(list.len());
                if self.below(3) == 0 {
                    !list.remove(at).is_null()
                } else {
                    self.damage(&mut list[at])
                }
            }
            Value::Object(map) if !map.is_empty() && self.below(5) > 0 => {
                let name = map.keys().nth(self.below(map.len())).unwrap().clone();
                if self.below(3) == 0 {
                    !map.remove(&name).unwrap().is_null()
                } else {
                    self.damage(&mut map[&name])
                }
            }
            Value::Number(_) | Value::Bool(_) if self.below(2) == 0 => {
                *value = json!(value.to_string());
                true
            }
            _ => {
                *value = json!("other");
                true
            }
        }
    }
}

thread_local!(static REWRITTEN: RefCell<Value> = const { RefCell::new(Value::Null) });

/// A type that reads anything, and writes `REWRITTEN`.
struct Any;

impl<'de> Deserialize<'de> for Any {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        IgnoredAny::deserialize(from).map(|_| Self)
    }
}

impl Serialize for Any {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        REWRITTEN.with_borrow(|it| it.serialize(to))
    }
}

#[test]
fn respelled_document_is_read_and_damaged_one_is_refused() {
    let random = &mut Random(1);
    let client = Client::in_memory();
    let bytes = client.versioned::<()>("k").bytes();
    let is_read = |stored: &[u8], rewritten: &Value| {
        REWRITTEN.set(rewritten.clone());
        let version = bytes.overwrite(&stored.to_vec()).unwrap();
        client.versioned("k").compare_and_set(&Any, version).is_ok()
    };
    let mut damaged = 0;
    for _ in 0..5_000 {
        let mut value = json!({ "v": random.value(4) });
        let stored = random.spell(&value);
        assert!(is_read(stored.as_bytes(), &value), "false alarm: {stored}");
        if random.below(2) == 0 {
            value["defaulted"] = random.value(1);
            assert!(is_read(stored.as_bytes(), &value), "false alarm: {stored} {value}");
        }
        // Only a panic would be wrong here.
        let (mut broken, at) = (stored.clone().into_bytes(), random.below(stored.len()));
        broken[at] = random.below(256) as u8;
        is_read(&broken, &value);
        if random.damage(&mut value["v"]) {
            damaged += 1;
            assert!(!is_read(stored.as_bytes(), &value), "unseen loss: {stored} {value}");
        }
    }
    assert!(damaged > 3_000, "{damaged}");
}

/// Defines one version of a program's types, and its bodies.
macro_rules! version {
    ($name:ident { $($new:ident)? }) => {
        mod $name {
            use super::*;
            #[derive(Serialize, Deserialize, Default, Clone, PartialEq)]
            pub(super) struct Item { pub(super) id: usize, $(pub(super) $new: Option<usize>)? }
            #[derive(Serialize, Deserialize, Clone, PartialEq)]
            #[serde(tag = "is")]
            pub(super) enum State { Paid(Item), Refunded(Item) }
            #[derive(Serialize, Deserialize, Default, Clone, PartialEq)]
            pub(super) struct Account {
                pub(super) cents: usize, pub(super) card: Item, pub(super) list: Vec<Item>, pub(super) map: HashMap<usize, Item>, pub(super) state: Option<State>,
                $(pub(super) $new: Option<usize>)?
            }
            pub(super) fn change(it: &mut Account, body: usize, id: usize) {
                #[allow(clippy::needless_update, reason = "only one version has further fields")]
                let item = Item { id, ..Item::default() };
                match body {
                    0 => it.cents += 1,
                    1 => it.card.id += 1,
                    2 => it.list.push(item),
                    3 => it.list.reverse(),
                    4 => it.list.iter_mut().take(1).for_each(|it| it.id += 1),
                    5 => it.map.entry(id % 4).or_default().id += 1,
                    6 => _ = it.map.remove(&(id % 4)),
                    7 => { it.list.iter_mut().take(1).for_each(|it| it.id = id); it.list.sort_by_key(|it| it.id) }
                    8 => { it.list.pop(); it.list.push(item) }
                    9 => it.card = item,
                    10 => it.state = Some(State::Refunded(item)),
                    _ => *it = Account::default(),
                }
            }
        }
    };
}
version!(old {});
version!(new { note });

/// Returns a value of the new version, and whether it has data that the old version does not know.
fn account(random: &mut Random) -> (new::Account, bool) {
    let mut has_note = false;
    let mut item = |random: &mut Random| {
        let note = (random.below(6) == 0).then(|| random.below(9));
        has_note |= note.is_some();
        new::Item { id: random.below(1_000_000), note }
    };
    let account = new::Account {
        cents: 5,
        card: item(random),
        list: (0..random.below(4)).map(|_| item(random)).collect(),
        map: (0..random.below(4)).map(|at| (at, item(random))).collect(),
        state: Some(new::State::Paid(item(random))),
        note: item(random).note,
    };
    (account, has_note)
}

#[test]
fn old_version_is_refused_or_stores_what_the_new_one_would() {
    let random = &mut Random(1);
    let client = Client::in_memory();
    let text = client.versioned::<String>("v").text();
    let older = client.versioned("v");
    let mut refused = 0;
    for _ in 0..3_000 {
        let (mut account, has_note) = account(random);
        let stored = serde_json::to_string(&account).unwrap();
        text.overwrite(&stored).unwrap();
        let body = random.below(12);
        let id = random.below(1_000_000);
        let mut has_changed = false;
        let result = older.update(|it: &mut old::Account| {
            let before = it.clone();
            old::change(it, body, id);
            has_changed = *it != before;
            Ok::<_, Error>(())
        });
        let after = text.read().unwrap().unwrap().value;
        if !has_changed {
            result.unwrap();
            assert_eq!(after, stored);
        } else if has_note {
            assert!(matches!(result, Err(Error::Encode { .. })), "{stored}: {result:?}");
            assert_eq!(after, stored);
            refused += 1;
        } else {
            result.unwrap();
            new::change(&mut account, body, id);
            assert!(serde_json::from_str::<new::Account>(&after).unwrap() == account, "{after}");
        }
    }
    assert!((1_000..2_500).contains(&refused), "{refused}");
}
