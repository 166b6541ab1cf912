//! The options of one `#[value]`.

use tairlock::{Error, optimistic_retry, testing::TestStore};

use crate::{ms, stored};

/// With one `expire` for all values, the balances vanished with the id of the transfer.
#[tokio::test]
async fn only_the_id_of_a_transfer_expires() {
    #[optimistic_retry(keys = ["from", "to", "transfer:{id}"], default = 0)]
    async fn transfer(
        #[value(default = credit)] from: &mut i64,
        #[value] to: &mut i64,
        #[value(expire = "300ms", after = change)] seen: &mut Option<bool>,
        id: u32,
        credit: i64,
    ) -> Result<bool, Error> {
        let is_new = seen.replace(true).is_none();
        if is_new {
            (*from, *to) = (*from - 30, *to + 30);
        }
        Ok(is_new)
    }
    let store = TestStore::new();
    assert!(store.run(transfer(1, 100)).await.unwrap());
    assert!(!store.run(transfer(1, 100)).await.unwrap());
    store.advance(ms(300)).await;
    for (key, expected) in [("from", Some(70)), ("to", Some(30)), ("transfer:1", None)] {
        assert_eq!(stored(&store, key).await, expected, "{key}");
    }
}

#[test]
fn options_of_a_value_replace_those_of_the_function() {
    #[optimistic_retry(keys = ["count", "log"], default = 0, expire = "1s", after = change)]
    fn note(
        #[value] count: &mut u32,
        #[value(default = String::new(), expire = persist, codec = text)] log: &mut String,
    ) -> Result<u32, Error> {
        *count += 1;
        log.push('x');
        Ok(*count)
    }
    let store = tairlock_sync::testing::TestStore::new();
    assert_eq!(store.run(note).unwrap(), 1);
    store.advance(ms(1_000));
    assert_eq!(store.run(note).unwrap(), 1);
    assert_eq!(store.client().versioned::<()>("log").text().read().unwrap().unwrap().value, "xx");
}
