//! Values that JSON would bring back as other values.

use std::{
    collections::{HashMap, HashSet},
    fmt::Debug,
    net::IpAddr,
};

use serde::{Deserialize, Deserializer, Serialize, de::DeserializeOwned};
use serde_json::{Value, json};
use tairlock_sync::{Client, Error, Values};

use crate::jobs::Jobs as _;

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(untagged)]
enum Delivery {
    Pickup { store: u32 },
    Locker { store: u32, pin: u32 },
    Shop(Shop),
    Depot(Depot),
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct Shop(u32);

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct Depot(u32);

/// Writes `value` over `old` in each way, and returns each result with what is then read.
fn write_each_way<T>(old: &T, value: &T) -> Vec<(Result<(), Error>, T)>
where
    T: Clone + Serialize + DeserializeOwned,
{
    let client = Client::in_memory();
    let stored = client.versioned::<T>("k");
    let assign = |it: &mut T| {
        it.clone_from(value);
        Ok(())
    };
    let ways: [&dyn Fn(u64) -> Result<(), Error>; 4] = [
        &|_| stored.update(assign),
        &|_| Values::new((&stored,)).update(|(it,)| assign(it)),
        &|version| stored.compare_and_set(value, version).map(drop),
        &|_| stored.overwrite(value).map(drop),
    ];
    let each = ways.map(|write| {
        let result = write(stored.overwrite(old).unwrap());
        (result, stored.read().unwrap().unwrap().value)
    });
    each.into()
}

#[track_caller]
fn assert_refused<T: Clone + Debug + PartialEq + Serialize + DeserializeOwned>(old: T, value: T) {
    for (result, read) in write_each_way(&old, &value) {
        let error = result.unwrap_err();
        assert!(matches!(error, Error::Encode { .. }), "{error}");
        assert!(error.to_string().contains("would be read back as another value"), "{error}");
        assert_eq!(read, old);
    }
}

#[track_caller]
fn assert_kept<T: Clone + Debug + PartialEq + Serialize + DeserializeOwned>(old: T, value: T) {
    for (result, read) in write_each_way(&old, &value) {
        result.unwrap();
        assert_eq!(read, value);
    }
}

#[test]
fn value_that_would_come_back_as_another_is_refused() {
    assert_refused(Delivery::Pickup { store: 1 }, Delivery::Locker { store: 1, pin: 2 });
    #[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
    #[serde(default, rename_all(serialize = "camelCase"))]
    struct Receipt {
        paid_cents: u64,
    }
    assert_refused(Receipt::default(), Receipt { paid_cents: 1_999 });
    assert_refused(Some(Some(1)), Some(None));
    assert_refused(vec![], vec![None, Some(Value::Null)]);
    // These have the bytes of the old value, and must not pass for no change.
    assert_refused(None, Some(None::<u8>));
    assert_refused(None, Some(()));
    assert_refused(None, Some(f64::NAN));
    assert_refused(Delivery::Shop(Shop(1)), Delivery::Depot(Depot(1)));
}

#[test]
fn value_that_comes_back_is_written() {
    #[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
    struct Patch {
        #[serde(default, deserialize_with = "present", skip_serializing_if = "Option::is_none")]
        note: Option<Option<u8>>,
    }
    fn present<'de, D: Deserializer<'de>>(from: D) -> Result<Option<Option<u8>>, D::Error> {
        Option::deserialize(from).map(Some)
    }
    assert_kept(Patch { note: None }, Patch { note: Some(None) });
    assert_kept(Delivery::Shop(Shop(1)), Delivery::Pickup { store: 1 });
    assert_kept(Some(Some(1)), None);
    assert_kept(json!(1), json!({"a": [null, -1, 1_i8, 1.0, 0.1_f32, "b", {}]}));
    assert_kept(None, "::1".parse::<IpAddr>().ok());
    assert_kept(HashMap::new(), (0..40).map(|n| (n, HashSet::from([n, 1, 2]))).collect());
}

#[test]
fn result_that_would_be_replayed_as_another_is_recorded_as_done_without_it() {
    let client = Client::in_memory();
    let once = client.job::<Delivery>("k").keep(std::time::Duration::from_secs(60));
    let run = || once.run(|_| Ok::<_, Error>(Delivery::Locker { store: 1, pin: 2 }));
    // The work is done, so its own caller gets the result.
    assert_eq!(run().unwrap(), Delivery::Locker { store: 1, pin: 2 });
    let later =
        once.clone().rerun_unknown(true).run(|_| -> Result<_, Error> { panic!("it is done") });
    for error in [later.unwrap_err(), once.status().unwrap_err()] {
        assert!(matches!(error, Error::Decode { .. }), "{error}");
        assert!(
            error.to_string().starts_with("the work `k` is done, and does not run again"),
            "{error}"
        );
    }
}
