//! The warning about erased data, on each way to an update, and the error of the strict codec.

use serde::{Deserialize, Serialize};
use tairlock::{Client, Codec, Error, Values, optimistic_retry};

use crate::{listen, warnings};

const NEWER: &str = r#"{"cents":5,"s3cret_name":"s3cret_value"}"#;

/// The older version's type. Each test has its own `N`, since a type gets only one warning.
#[derive(Debug, Serialize, Deserialize)]
struct Account<const N: u8> {
    cents: u64,
}

impl<const N: u8> Account<N> {
    fn add_cent(&mut self) -> Result<(), Error> {
        self.cents += 1;
        Ok(())
    }
}

/// Returns a client whose values `a` and `b` are from the newer version.
async fn client() -> Client {
    listen();
    let client = Client::in_memory();
    for key in ["a", "b"] {
        client.versioned::<String>(key).text().create(&NEWER.to_owned()).await.unwrap();
    }
    client
}

async fn stored(client: &Client, key: &str) -> String {
    client.versioned::<String>(key).text().read().await.unwrap().unwrap().value
}

#[tokio::test]
async fn update_keeps_its_result_and_warns_once_without_a_field() {
    let client = client().await;
    for key in ["a", "b"] {
        client.versioned::<Account<1>>(key).update(Account::add_cent).await.unwrap();
        assert_eq!(stored(&client, key).await, r#"{"cents":6}"#);
    }
    let [warning] = &warnings::<Account<1>>()[..] else { panic!("not exactly one warning") };
    assert!(warning.contains("WARN") && warning.contains("key=a "), "{warning}");
    assert!(warning.contains("STRICT_JSON") && !warning.contains("s3cret"), "{warning}");
}

#[tokio::test]
async fn attribute_warns() {
    #[optimistic_retry(key = "a", using = client)]
    async fn add(#[value] account: &mut Account<2>, client: &Client) -> Result<(), Error> {
        account.add_cent()
    }
    add(&client().await).await.unwrap();
    assert_eq!(warnings::<Account<2>>().len(), 1);
}

#[tokio::test]
async fn multi_key_update_warns_only_of_the_value_that_it_writes() {
    let client = client().await;
    let both = (client.versioned::<Account<3>>("a"), client.versioned::<Account<4>>("b"));
    Values::new(both).update(|(_, written)| written.add_cent()).await.unwrap();
    assert_eq!(stored(&client, "a").await, NEWER);
    assert_eq!((warnings::<Account<3>>().len(), warnings::<Account<4>>().len()), (0, 1));
}

#[test]
fn blocking_multi_key_update_warns() {
    listen();
    let client = tairlock_sync::Client::in_memory();
    client.versioned::<String>("a").text().create(&NEWER.to_owned()).unwrap();
    let both = (client.versioned::<Account<5>>("a"), client.versioned::<u8>("b").default(0));
    tairlock_sync::Values::new(both).update(|(account, _)| account.add_cent()).unwrap();
    assert_eq!(warnings::<Account<5>>().len(), 1);
}

#[tokio::test]
async fn read_unchanged_value_removal_and_custom_codec_do_not_warn() {
    const CUSTOM: Codec<Account<6>> = Codec::new(
        "custom",
        |account| Ok(serde_json::to_vec(account)?),
        |bytes| Ok(serde_json::from_slice(bytes)?),
    );
    let client = client().await;
    let account = client.versioned::<Account<6>>("a");
    account.read().await.unwrap();
    account.update(|it| Ok::<_, Error>(it.cents)).await.unwrap();
    assert_eq!(stored(&client, "a").await, NEWER);
    account.update_option(|it| Ok::<_, Error>(it.take())).await.unwrap();
    client.versioned_with("b", CUSTOM).update(Account::add_cent).await.unwrap();
    assert_eq!(warnings::<Account<6>>(), [""; 0]);
}

#[tokio::test]
async fn strict_codec_names_each_remedy_and_resumes_without_the_field() {
    let client = client().await;
    let account = client.versioned_with("a", Codec::<Account<7>>::STRICT_JSON);
    let refused = account.update(Account::add_cent).await.unwrap_err();
    for error in [refused, account.read().await.unwrap_err()] {
        let text = error.to_string();
        assert!(matches!(error, Error::Decode { .. }) && !text.contains("s3cret"), "{text}");
        for remedy in ["`Codec::JSON` allows", "an older version", "upgrade this program"] {
            assert!(text.contains(remedy), "{text}");
        }
    }
    assert_eq!(stored(&client, "a").await, NEWER);

    let cleared = r#"{"cents":5,"s3cret_name":null}"#.to_owned();
    client.versioned::<String>("a").text().overwrite(&cleared).await.unwrap();
    account.update(Account::add_cent).await.unwrap();
    assert_eq!(stored(&client, "a").await, r#"{"cents":6}"#);
}
