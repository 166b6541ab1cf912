//! Expiries and changed types, from `docs/guide/updates.md`.

use serde::{Deserialize, Serialize};
use serde_json::json;
use tairlock::{Codec, Error, Expiry, optimistic_retry, testing::TestStore};

use crate::secs;

#[optimistic_retry(key = "calls:{user}:{minute}", default = 0, expire = "2m")]
async fn count_call(#[value] calls: &mut u32, user: u64, minute: u64) -> anyhow::Result<u32> {
    *calls += 1;
    Ok(*calls)
}

#[tokio::test]
async fn counter_that_is_created_again_still_expires() -> anyhow::Result<()> {
    let store = TestStore::new();
    let counter = store.client().versioned::<u32>("calls:7:0");
    let kept = store.client().versioned::<u32>("kept").default(0).expire(Expiry::Keep);
    kept.update(|_| anyhow::Ok(())).await?;
    for _ in 0..2 {
        assert_eq!(store.run(count_call(7, 0)).await?, 1);
        assert_eq!(store.run(count_call(7, 0)).await?, 2);
        store.advance(secs(121)).await;
        assert!(counter.read().await?.is_none());
    }
    assert!(kept.read().await?.is_some());
    Ok(())
}

#[tokio::test]
async fn only_a_write_changes_an_expiry() -> anyhow::Result<()> {
    let store = TestStore::new();
    let seats = ["unchanged", "renewed", "persisted"]
        .map(|key| store.client().versioned::<u32>(key).expire(Expiry::After(secs(60))));
    for seat in &seats {
        seat.create(&7).await?;
    }
    store.advance(secs(40)).await;
    let assign = |user| move |holder: &mut u32| anyhow::Ok(std::mem::replace(holder, user));
    seats[0].update(assign(7)).await?;
    let seen = seats[1].read().await?.unwrap();
    seats[1].compare_and_set(&seen.value, seen.version).await?;
    let unstated = store.client().versioned::<u32>("unchanged");
    unstated.update(assign(7)).await?;
    let error = unstated.update(assign(8)).await.unwrap_err().to_string();
    assert!(error.contains("`unchanged` has an expiry"), "{error}");
    seats[2].clone().expire(Expiry::Persist).update(assign(8)).await?;

    for expected in [[false, true, true], [false, false, true]] {
        store.advance(secs(40)).await;
        for (seat, exists) in seats.iter().zip(expected) {
            assert_eq!(seat.read().await?.is_some(), exists);
        }
    }
    Ok(())
}

#[derive(Serialize, Deserialize)]
struct Account {
    cents: u64,
    /// Deploy this first, so that the program keeps the fields of later versions.
    #[serde(flatten)]
    unknown: serde_json::Map<String, serde_json::Value>,
    /// Then deploy the new field. Without a default, older values fail with `Error::Decode`.
    #[serde(default)]
    is_frozen: bool,
}

#[derive(Serialize, Deserialize)]
struct NaiveAccount {
    cents: u64,
    is_frozen: bool,
}

#[tokio::test]
async fn type_reads_older_values_and_keeps_newer_fields() -> anyhow::Result<()> {
    let client = tairlock::Client::in_memory();
    let stored = client.versioned::<serde_json::Value>("account");
    let naive = client.versioned::<NaiveAccount>("account");
    stored.create(&json!({"cents": 1, "limit": 9})).await?;
    assert!(matches!(naive.read().await, Err(Error::Decode { .. })));

    let account = client.versioned::<Account>("account");
    account.update(|it| anyhow::Ok(std::mem::replace(&mut it.cents, 2))).await?;
    let value = stored.read().await?.unwrap().value;
    assert_eq!(value, json!({"cents": 2, "limit": 9, "is_frozen": false}));

    naive.update(|it| anyhow::Ok(std::mem::replace(&mut it.cents, 3))).await?;
    assert_eq!(stored.read().await?.unwrap().value, json!({"cents": 3, "is_frozen": false}));
    Ok(())
}

#[tokio::test]
async fn unknown_fields_have_the_stated_limits() -> anyhow::Result<()> {
    #[derive(Debug, Serialize, Deserialize)]
    struct Renamed {
        #[serde(alias = "is_frozen")]
        is_blocked: bool,
    }

    let client = tairlock::Client::in_memory();
    let stored = client.versioned::<String>("account").text();
    let account = client.versioned::<Account>("account");
    let first = r#"{"cents":1,"is_blocked":true,"large":25000000000000000001}"#.to_owned();
    stored.create(&first).await?;
    account.update(|it| anyhow::Ok(std::mem::take(&mut it.is_frozen))).await?;
    assert_eq!(stored.read().await?.unwrap().value, first, "a default counts as unchanged");

    let seen = account.read().await?.unwrap();
    account.compare_and_set(&seen.value, seen.version).await?;
    let text = stored.read().await?.unwrap().value;
    assert!(text.contains(r#""is_frozen":false"#) && text.contains(r#""large":2.5e"#), "{text}");
    let renamed = client.versioned::<Renamed>("account").read().await;
    assert!(matches!(renamed, Err(Error::Decode { .. })), "{renamed:?}");
    Ok(())
}

#[tokio::test]
async fn unknown_beside_another_flattened_field_loses_the_update() -> anyhow::Result<()> {
    #[derive(Serialize, Deserialize)]
    struct Limits {
        #[serde(flatten)]
        by_region: std::collections::BTreeMap<String, u64>,
        #[serde(flatten)]
        unknown: serde_json::Map<String, serde_json::Value>,
    }

    let client = tairlock::Client::in_memory();
    client.versioned("limits").create(&json!({"eu": 10})).await?;
    let limits = client.versioned::<Limits>("limits");
    limits.update(|it| anyhow::Ok(it.by_region.insert("eu".into(), 7))).await?;
    assert_eq!(limits.read().await?.unwrap().value.by_region["eu"], 10);
    Ok(())
}

#[derive(Serialize, Deserialize)]
enum Status {
    Active,
    Closed,
    /// Deploy this first, as the last variant, so that the program keeps those of later versions.
    #[serde(untagged)]
    Unknown(serde_json::Value),
}

#[tokio::test]
async fn untagged_variant_keeps_newer_variants_and_other_erases_them() -> anyhow::Result<()> {
    #[derive(Serialize, Deserialize)]
    enum NaiveStatus {
        Active,
        #[serde(other)]
        Unknown,
    }

    let client = tairlock::Client::in_memory();
    let stored = client.versioned::<serde_json::Value>("account");
    let account = client.versioned::<(u64, Status)>("account");
    for (status, is_known) in [
        (json!("Closed"), true),
        (json!({"Disputed": {"case": 7}}), false),
        (json!("Frozen"), false),
    ] {
        stored.overwrite(&json!([5, status])).await?;
        let seen = account.update(|(cents, status)| {
            *cents += 1;
            anyhow::Ok(!matches!(status, Status::Unknown(_)))
        });
        assert_eq!(seen.await?, is_known);
        assert_eq!(stored.read().await?.unwrap().value, json!([6, status]));
    }

    let naive = client.versioned::<(u64, NaiveStatus)>("account");
    naive.update(|(cents, _)| anyhow::Ok(std::mem::take(cents))).await?;
    assert_eq!(stored.read().await?.unwrap().value, json!([0, "Unknown"]));
    Ok(())
}

#[derive(Serialize, Deserialize)]
struct Wallet {
    cents: u64,
}

#[optimistic_retry(key = "wallet:{user}", codec = Codec::STRICT_JSON)]
async fn deposit(#[value] wallet: &mut Wallet, user: u64, cents: u64) -> Result<(), Error> {
    wallet.cents += cents;
    Ok(())
}

#[tokio::test]
async fn strict_codec_refuses_only_the_values_that_use_a_newer_field() -> anyhow::Result<()> {
    let store = TestStore::new();
    let [frozen, usual] =
        ["wallet:1", "wallet:2"].map(|key| store.client().versioned::<serde_json::Value>(key));
    frozen.create(&json!({"cents": 5, "frozen_by": "audit"})).await?;
    usual.create(&json!({"cents": 5, "frozen_by": null})).await?;

    assert!(matches!(store.run(deposit(1, 1)).await, Err(Error::Decode { .. })));
    assert_eq!(frozen.read().await?.unwrap().value, json!({"cents": 5, "frozen_by": "audit"}));
    store.run(deposit(2, 1)).await?;
    assert_eq!(usual.read().await?.unwrap().value, json!({"cents": 6}));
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
