//! Expiries and changed types, from `docs/guide/updates.md`.

use serde::{Deserialize, Serialize};
use serde_json::json;
use tairlock::{After, Codec, Error, Expiry, optimistic_retry, testing::TestStore};

use crate::secs;

#[optimistic_retry(key = "calls:{user}", default = 0, expire = "1h", after = creation)]
async fn count_call(#[value] calls: &mut u32, user: u64) -> anyhow::Result<u32> {
    *calls += 1;
    Ok(*calls)
}

#[optimistic_retry(key = "seat:{seat}", expire = "5m", after = change)]
async fn hold(#[value] holder: &mut Option<u64>, seat: u32, user: u64) -> anyhow::Result<bool> {
    Ok(*holder.get_or_insert(user) == user)
}

#[optimistic_retry(key = "seat:{seat}", expire = persist, after = access)]
async fn sell(#[value] holder: &mut u64, seat: u32, user: u64) -> anyhow::Result<()> {
    anyhow::ensure!(*holder == user, "another user holds the seat");
    Ok(())
}

#[optimistic_retry(key = "session:{id}", expire = "30m", after = access)]
async fn user_of(#[value] user: &mut u64, id: &str) -> anyhow::Result<u64> {
    Ok(*user)
}

async fn remaining(store: &TestStore, key: &str) -> Option<u64> {
    let snapshot = store.client().versioned::<u64>(key).read().await.unwrap();
    snapshot.unwrap().remaining.map(|it| it.as_secs())
}

#[tokio::test]
async fn counter_that_is_created_again_still_expires() -> anyhow::Result<()> {
    let store = TestStore::new();
    for _ in 0..2 {
        assert_eq!(store.run(count_call(7)).await?, 1);
        store.advance(secs(600)).await;
        assert_eq!(store.run(count_call(7)).await?, 2);
        assert_eq!(remaining(&store, "calls:7").await, Some(3_000));
        store.advance(secs(3_000)).await;
    }
    Ok(())
}

#[tokio::test]
async fn seat_and_session_of_the_guide_expire_as_it_says() -> anyhow::Result<()> {
    let store = TestStore::new();
    let session = store.client().versioned::<u64>("session:a");
    session.expire(After::Access(secs(1_800))).create(&7).await?;
    assert!(store.run(hold(1, 7)).await?);
    store.advance(secs(100)).await;
    assert!(!store.run(hold(1, 8)).await? && store.run(sell(1, 8)).await.is_err());
    assert_eq!(remaining(&store, "seat:1").await, Some(200));
    store.run(sell(1, 7)).await?;
    assert!(store.run(hold(1, 7)).await?);
    assert_eq!(remaining(&store, "seat:1").await, None);
    assert_eq!(remaining(&store, "session:a").await, Some(1_700));
    assert_eq!(store.run(user_of("a")).await?, 7);
    assert_eq!(remaining(&store, "session:a").await, Some(1_800));
    Ok(())
}

#[tokio::test]
async fn only_a_stated_expiry_replaces_the_stored_one() -> anyhow::Result<()> {
    let store = TestStore::new();
    let seats = ["unchanged", "renewed", "persisted"]
        .map(|key| store.client().versioned::<u32>(key).expire(After::Access(secs(60))));
    for seat in &seats {
        seat.create(&7).await?;
    }
    store.advance(secs(40)).await;
    let assign = |user| move |holder: &mut u32| anyhow::Ok(std::mem::replace(holder, user));
    seats[0].clone().expire(Expiry::Keep).update(assign(7)).await?;
    let seen = seats[1].read().await?.unwrap();
    seats[1].compare_and_set(&seen.value, seen.version).await?;
    let unstated = store.client().versioned::<u32>("unchanged");
    unstated.update(assign(7)).await?;
    let error = unstated.update(assign(8)).await.unwrap_err().to_string();
    assert!(error.contains("`unchanged` has an expiry"), "{error}");
    seats[2].clone().expire(After::Access(Expiry::Persist)).update(assign(7)).await?;

    for expected in [[false, true, true], [false, false, true]] {
        store.advance(secs(40)).await;
        for (seat, exists) in seats.iter().zip(expected) {
            assert_eq!(seat.read().await?.is_some(), exists);
        }
    }
    Ok(())
}

#[derive(Serialize, Deserialize)]
struct Wallet {
    cents: u64,
}

#[optimistic_retry(key = "wallet:{user}", codec = Codec::LOSSY_JSON)]
async fn deposit(#[value] wallet: &mut Wallet, user: u64, cents: u64) -> Result<(), Error> {
    wallet.cents += cents;
    Ok(())
}

#[derive(Serialize, Deserialize)]
struct Account {
    cents: u64,
    #[serde(flatten)]
    rest: serde_json::Map<String, serde_json::Value>,
}

#[tokio::test]
async fn flattened_map_keeps_the_fields_of_another_service() -> anyhow::Result<()> {
    let client = TestStore::new().client();
    let stored = client.versioned::<serde_json::Value>("account");
    stored.create(&json!({"cents": 5, "vip": false, "limits": [1, 2.5, null]})).await?;
    let account = client.versioned::<Account>("account");
    account.update(|it| anyhow::Ok(std::mem::replace(&mut it.cents, 6))).await?;
    let expected = json!({"cents": 6, "vip": false, "limits": [1, 2.5, null]});
    assert_eq!(stored.read().await?.unwrap().value, expected);
    Ok(())
}

#[tokio::test]
async fn lossy_codec_erases_a_removed_field() -> anyhow::Result<()> {
    let store = TestStore::new();
    let stored = store.client().versioned::<serde_json::Value>("wallet:1");
    stored.create(&json!({"cents": 5, "frozen_by": "audit"})).await?;
    store.run(deposit(1, 1)).await?;
    assert_eq!(stored.read().await?.unwrap().value, json!({"cents": 6}));
    Ok(())
}

#[tokio::test]
async fn strict_type_and_stale_etag_change_nothing() -> anyhow::Result<()> {
    #[derive(Serialize, Deserialize)]
    #[serde(deny_unknown_fields)]
    struct Strict {
        cents: u64,
    }

    let client = tairlock::Client::in_memory();
    let stored = client.versioned::<serde_json::Value>("account");
    stored.create(&json!({"cents": 1, "limit": 9})).await?;
    let etag = format!("\"{}\"", stored.read().await?.unwrap().version);
    let strict = client.versioned::<Strict>("account");
    let updated = strict.update(|it| Ok::<_, Error>(std::mem::take(&mut it.cents))).await;
    assert!(matches!(updated, Err(Error::Decode { .. })));

    let version = etag.trim_matches('"').parse()?;
    stored.compare_and_set(&json!(1), version).await?;
    assert!(stored.compare_and_set(&json!(2), version).await.unwrap_err().is_conflict());
    Ok(())
}
