//! A write whose reply is lost is repeated only if the first request can then no longer take effect.

use tairlock::{
    Error, Operation, Values,
    testing::{Fault, TestStore},
};

use crate::{ms, stored};

/// The value was consumed and created again with the same version and bytes, and the repeated write booked the amount twice.
#[tokio::test]
async fn write_of_a_version_that_can_return_is_not_repeated() {
    for (first, is_told, is_several) in
        [(1, true, false), (1, false, false), (1, false, true), (1 << 52, true, false)]
    {
        let store = TestStore::new();
        let other = store.machine("other").versioned::<i64>("total").initial_version(first);
        other.create(&0).await.unwrap();
        store.inject(Fault::reply_lost().during(Operation::Write));
        let total = store.client().versioned::<i64>("total");
        let total = if is_told { total.initial_version(first) } else { total };
        let add = |total: &mut i64| {
            *total += 4711;
            Ok::<_, Error>(())
        };
        let update = tokio::spawn(async move {
            if is_several { Values::new(total).update(add).await } else { total.update(add).await }
        });
        store.advance(ms(100)).await;
        other.remove(first + 1).await.unwrap();
        other.create(&0).await.unwrap();
        let added = store.run(update).await.unwrap();
        assert!(matches!(added, Err(Error::MaybeCommitted { .. })), "{first}: {added:?}");
        assert_eq!(stored(&store, "total").await, Some(0));
    }
}

#[tokio::test]
async fn resize_is_not_repeated() {
    let store = TestStore::new();
    store.inject(Fault::disconnected());
    let error = store.run(store.client().semaphore("k", 2).resize(3)).await.unwrap_err();
    assert!(error.backend_error().is_some_and(|it| it.is_ambiguous()), "{error:?}");
    assert_eq!(store.history().len(), 1);
}
