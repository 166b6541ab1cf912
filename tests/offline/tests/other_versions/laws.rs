//! Two laws of the default codec, on generated types and values.

use std::cell::RefCell;

use serde::{Deserialize, Deserializer, Serialize, de::Error as _};
use serde_json::{Map, Value, json};
use tairlock_sync::{Client, Error};

use crate::properties::Random;

/// A generated type. It reads JSON as the serde attributes and conversions of real ones do.
#[derive(Clone, Debug)]
enum Type {
    Integer,
    /// An enum that is stored as 1 or 2, with a fallback of 0.
    Code,
    /// Flags that drop all but three bits.
    Flags,
    Clamped,
    /// A float in another unit, whose last digit changes on the way.
    Converted,
    /// An id that was a number, and is now text.
    Id,
    /// An enum with a fallback, whose variant `sent` was called `shipped`.
    Word,
    List(Box<Self>),
    Map(Box<Self>),
    Struct(Vec<(String, Field, Self)>),
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Field {
    Plain,
    /// It also reads its name in upper case.
    Aliased,
    /// An integer that is left out while it is zero.
    Sparse,
    /// An integer that is written, and read as zero.
    Unread,
}

/// Who has made a value.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Author {
    /// The program, with data that its type reads back.
    Own,
    /// The program, with anything that fits its fields.
    Careless,
    Earlier,
    Later,
}

impl Type {
    fn draw(random: &mut Random, depth: u32) -> Self {
        match random.below(if depth == 0 { 7 } else { 14 }) {
            kind @ 0..7 => [
                Self::Integer,
                Self::Code,
                Self::Flags,
                Self::Clamped,
                Self::Converted,
                Self::Id,
                Self::Word,
            ][kind]
                .clone(),
            7 | 8 => Self::List(Self::draw(random, depth - 1).into()),
            9 => Self::Map(Self::draw(random, depth - 1).into()),
            _ => Self::Struct(
                (0..=random.below(3)).map(|at| Self::draw_field(random, at, depth)).collect(),
            ),
        }
    }

    fn draw_field(random: &mut Random, at: usize, depth: u32) -> (String, Field, Self) {
        let name = format!("f{at}_{}", random.below(1_000));
        match random.below(8) {
            0 => (name, Field::Sparse, Self::Integer),
            1 => (name, Field::Unread, Self::Integer),
            kind => (
                name,
                if kind < 4 { Field::Aliased } else { Field::Plain },
                Self::draw(random, depth - 1),
            ),
        }
    }

    /// Draws a value whose outermost lists have `len` entries. Counts what the type would lose in `losses`.
    fn value(&self, random: &mut Random, author: Author, len: usize, losses: &mut u32) -> Value {
        let is_foreign = matches!(author, Author::Careless | Author::Later);
        let is_odd = is_foreign && random.below(3 * len + 3) == 0;
        let number = 1_000 + random.below(9_000);
        let mut odd = |value| {
            *losses += 1;
            value
        };
        match self {
            Self::Code if is_odd => odd(json!(3 + random.below(5))),
            Self::Flags if is_odd => odd(json!(8 + random.below(8))),
            Self::Clamped if is_odd => odd(json!(number)),
            Self::Word if is_odd => odd(json!("disputed")),
            Self::Integer => json!(number),
            Self::Code => json!(1 + random.below(2)),
            Self::Flags | Self::Clamped => json!(random.below(8)),
            Self::Converted => json!(number as f64 / 119.0),
            Self::Id if author == Author::Earlier => json!(number),
            Self::Id => json!(number.to_string()),
            Self::Word if author == Author::Earlier => json!("shipped"),
            Self::Word => json!(["open", "sent"][random.below(2)]),
            Self::List(of) => (0..len).map(|_| of.value(random, author, 2, losses)).collect(),
            Self::Map(of) => {
                (0..len).map(|at| (format!("k{at}"), of.value(random, author, 2, losses))).collect()
            }
            Self::Struct(fields) => {
                let mut object = Map::new();
                if is_odd && author == Author::Later {
                    object.insert(
                        "new".into(),
                        odd([json!(false), json!(number), json!([]), json!("a")][random.below(4)]
                            .clone()),
                    );
                }
                for (name, field, of) in fields {
                    let value = match field {
                        Field::Sparse if author == Author::Earlier => json!(0),
                        Field::Unread if !is_foreign => json!(0),
                        _ => of.value(random, author, len, losses),
                    };
                    *losses += u32::from(*field == Field::Unread && is_foreign);
                    let is_renamed = *field == Field::Aliased
                        && random.below(9) > 0
                        && author == Author::Earlier;
                    object
                        .insert(if is_renamed { name.to_uppercase() } else { name.clone() }, value);
                }
                object.into()
            }
        }
    }

    fn read(&self, json: &Value) -> Option<Value> {
        Some(match self {
            Self::Integer => json!(json.as_u64()?),
            Self::Code => json!(Some(json.as_u64()?).filter(|it| *it <= 2).unwrap_or(0)),
            Self::Flags => json!(json.as_u64()? & 7),
            Self::Clamped => json!(json.as_u64()?.min(100)),
            Self::Converted => json!(json.as_f64()? * 3.6 / 3.6),
            Self::Id => json!(json.as_str().map_or_else(|| json.to_string(), str::to_owned)),
            Self::Word => json!(match json.as_str()? {
                "shipped" => "sent",
                known @ ("open" | "sent") => known,
                _ => "other",
            }),
            Self::List(of) => {
                json.as_array()?.iter().map(|it| of.read(it)).collect::<Option<_>>()?
            }
            Self::Map(of) => {
                let each =
                    json.as_object()?.iter().map(|(key, it)| Some((key.clone(), of.read(it)?)));
                each.collect::<Option<Map<_, _>>>()?.into()
            }
            Self::Struct(fields) => {
                let (stored, mut object) = (json.as_object()?, Map::new());
                for (name, field, of) in fields {
                    let alias =
                        || stored.get(&name.to_uppercase()).filter(|_| *field == Field::Aliased);
                    let value = match (field, stored.get(name).or_else(alias)) {
                        (Field::Unread, _) => json!(0),
                        (Field::Sparse, found) if found.is_none_or(|it| *it == 0) => continue,
                        (_, found) => of.read(found?)?,
                    };
                    object.insert(name.clone(), value);
                }
                object.into()
            }
        })
    }
}

thread_local!(static TYPE: RefCell<Type> = const { RefCell::new(Type::Integer) });

#[derive(Serialize, Deserialize)]
struct Stored {
    visits: u32,
    #[serde(deserialize_with = "by_type")]
    part: Value,
}

fn by_type<'de, D: Deserializer<'de>>(from: D) -> Result<Value, D::Error> {
    let json = Value::deserialize(from)?;
    TYPE.with_borrow(|it| it.read(&json)).ok_or_else(|| D::Error::custom("another type"))
}

/// Calls `check` with values of `author`, whether their type would lose a part, and a client.
fn for_each_value(author: Author, check: impl Fn(&Client, Value, bool, &str)) {
    let client = Client::in_memory();
    for seed in 0..1_500 {
        let random = &mut Random(seed);
        TYPE.set(Type::draw(random, 3));
        let (len, mut losses) = (if seed % 50 == 0 { 400 } else { [1, 3, 20][random.below(3)] }, 0);
        let value = TYPE.with_borrow(|it| it.value(random, author, len, &mut losses));
        check(
            &client,
            value,
            losses > 0,
            &format!("seed {seed}, {author:?}, {:?}", TYPE.with_borrow(Type::clone)),
        );
    }
}

/// Returns whether an update is accepted.
fn visit(client: &Client) -> bool {
    let visited = client.versioned::<Stored>("k").update(|it| {
        it.visits += 1;
        Ok::<_, Error>(())
    });
    visited.inspect_err(|error| assert!(matches!(error, Error::Encode { .. }), "{error}")).is_ok()
}

#[test]
fn type_can_update_whatever_it_has_written() {
    for author in [Author::Own, Author::Careless] {
        for_each_value(author, |client, part, would_lose, case| {
            let is_written = client.versioned("k").overwrite(&Stored { visits: 0, part }).is_ok();
            assert_eq!(is_written, !would_lose, "{case}");
            assert!(!is_written || (visit(client) && visit(client)), "{case}");
        });
    }
}

#[test]
fn update_is_accepted_exactly_if_it_loses_no_number_and_no_field() {
    for author in [Author::Earlier, Author::Later] {
        for_each_value(author, |client, part, would_lose, case| {
            client.versioned("k").overwrite(&json!({ "visits": 0, "part": part })).unwrap();
            assert_eq!(visit(client), !would_lose, "{case}");
        });
    }
}
