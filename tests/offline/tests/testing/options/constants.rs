//! A constant is no template, so all callers would share a key or a fingerprint with a placeholder.

use super::api::{Client, Codec, Error, distributed_lock, optimistic_retry, run_once};

const UNFILLED: &str = "k:{id}";

functions! {
    #[distributed_lock(key = UNFILLED, using = client)]
    fn lock(client: &Client, id: i64) -> Result<i64, Error> {
        Ok(id)
    }

    #[distributed_lock(keys = ["a", UNFILLED], using = client)]
    fn locks(client: &Client, id: i64) -> Result<i64, Error> {
        Ok(id)
    }

    #[optimistic_retry(key = UNFILLED, codec = Codec::INTEGER, default = 0, using = client)]
    fn update(client: &Client, id: i64, #[value] n: &mut i64) -> Result<i64, Error> {
        Ok(*n + id)
    }

    #[run_once(key = "k", keep = "24h", on_error = retry, fingerprint = UNFILLED, using = client)]
    fn run(client: Client, id: i64) -> Result<i64, Error> {
        Ok(id)
    }
}

#[tokio::test]
async fn constant_with_a_placeholder_fails_the_call() {
    let client = &Client::in_memory();
    for refused in [
        call!(lock(client, 1)),
        call!(locks(client, 1)),
        call!(update(client, 1)),
        call!(run(client.clone(), 1)),
    ] {
        let Err(error @ Error::Config(_)) = refused else { panic!("{refused:?}") };
        assert!(error.to_string().contains("`{id}` in it, which is not replaced"), "{error}");
    }
}
