//! The refusal to erase data, on each way to a write, and its message.

use std::collections::HashMap;

use serde::{Deserialize, Serialize, de::DeserializeOwned};
use tairlock::{Client, Codec, Error, Values, optimistic_retry};

const NEWER: &str = r#"{"cents":5,"frozen_by":"s3cret"}"#;

/// The older version's type.
#[derive(Debug, Serialize, Deserialize)]
struct Account {
    cents: u64,
}

impl Account {
    fn add_cent(&mut self) -> Result<(), Error> {
        self.cents += 1;
        Ok(())
    }
}

/// Returns a client whose values `a` and `b` are from the newer version.
async fn client() -> Client {
    let client = Client::in_memory();
    for key in ["a", "b"] {
        client.versioned::<String>(key).text().create(&NEWER.to_owned()).await.unwrap();
    }
    client
}

async fn stored(client: &Client, key: &str) -> String {
    client.versioned::<String>(key).text().read().await.unwrap().unwrap().value
}

#[track_caller]
fn assert_refused<T>(result: Result<T, Error>) {
    let error = result.map(drop).unwrap_err();
    let text = error.to_string();
    assert!(matches!(error, Error::Encode { .. }) && !text.contains("s3cret"), "{text}");
    for part in ["field `frozen_by`", "::Account`", "upgrade this program", "`Codec::LOSSY_JSON`"] {
        assert!(text.contains(part), "{text}");
    }
}

#[tokio::test]
async fn each_write_that_rests_on_a_read_is_refused() {
    #[optimistic_retry(key = "a", using = client)]
    async fn add(#[value] account: &mut Account, client: &Client) -> Result<(), Error> {
        account.add_cent()
    }
    let client = client().await;
    let account = || client.versioned::<Account>("a");
    assert_refused(add(&client).await);
    assert_refused(account().update(Account::add_cent).await);

    let both = Values::new((account(), client.versioned::<u8>("c").default(0)));
    assert_refused(both.update(|(account, _)| account.add_cent()).await);
    assert!(client.versioned::<u8>("c").read().await.unwrap().is_none());

    let reader = account();
    let seen = reader.read().await.unwrap().unwrap();
    assert_refused(reader.compare_and_set(&seen.value, seen.version).await);
    assert_eq!(stored(&client, "a").await, NEWER);
}

/// The version comes from elsewhere, as an `ETag` does.
#[test]
fn blocking_compare_and_set_reads_a_version_that_it_has_not_seen() {
    let client = tairlock_sync::Client::in_memory();
    let write = |json: &str| client.versioned::<String>("a").text().overwrite(&json.to_owned());
    let swap = |version| client.versioned("a").compare_and_set(&Account { cents: 6 }, version);
    let version = write(NEWER).unwrap();
    assert_refused(swap(version));
    assert_refused(client.versioned("a").update(Account::add_cent));
    assert!(swap(version - 1).unwrap_err().is_conflict());

    let unreadable = swap(write(r#"{"cents":"many"}"#).unwrap());
    assert!(matches!(unreadable, Err(Error::Decode { .. })), "{unreadable:?}");
    swap(write(r#"{"cents":5,"frozen_by":null}"#).unwrap()).unwrap();
}

#[tokio::test]
async fn value_that_is_not_written_is_not_refused() {
    let client = client().await;
    let account = client.versioned::<Account>("a");
    assert_eq!(account.update(|it| Ok::<_, Error>(it.cents)).await.unwrap(), 5);
    let both = Values::new((&account, client.versioned::<u64>("c").default(0)));
    both.update(|(account, copy)| Ok::<_, Error>(std::mem::replace(copy, account.cents)))
        .await
        .unwrap();
    assert_eq!(stored(&client, "a").await, NEWER);
    account.update_option(|it| Ok::<_, Error>(it.take())).await.unwrap();
}

#[tokio::test]
async fn lossy_codec_and_overwrite_erase_on_purpose() {
    let client = client().await;
    let lossy = client.versioned_with("a", Codec::LOSSY_JSON);
    let version = lossy.read().await.unwrap().unwrap().version;
    lossy.compare_and_set(&Account { cents: 6 }, version).await.unwrap();
    client.versioned("b").overwrite(&Account { cents: 6 }).await.unwrap();
    for key in ["a", "b"] {
        assert_eq!(stored(&client, key).await, r#"{"cents":6}"#);
    }
}

#[test]
fn error_names_the_field_of_a_variant_but_not_the_key_of_a_map() {
    #[derive(Serialize, Deserialize)]
    enum Status {
        Active,
        #[serde(other)]
        Unknown,
    }
    #[derive(Serialize, Deserialize)]
    struct User {
        status: Status,
    }
    fn refusal<T: Serialize + DeserializeOwned>(json: &str) -> String {
        let client = tairlock_sync::Client::in_memory();
        client.versioned::<String>("v").text().create(&json.to_owned()).unwrap();
        let value = client.versioned::<T>("v");
        let seen = value.read().unwrap().unwrap();
        value.compare_and_set(&seen.value, seen.version).unwrap_err().to_string()
    }
    for (text, data) in [
        (refusal::<User>(r#"{"status":"Frozen"}"#), "field `status` at byte 10,"),
        (refusal::<HashMap<String, Status>>(r#"{"s3cret":"Frozen"}"#), "data at byte 10,"),
        (refusal::<HashMap<u32, Status>>(r#"{"70707":"Frozen"}"#), "data at byte 9,"),
    ] {
        assert!(text.contains(&format!("would erase the stored {data}")), "{text}");
    }
}
