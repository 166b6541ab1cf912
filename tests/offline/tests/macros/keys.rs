//! The keys that templates and expressions make.

use tairlock::distributed_lock;

use crate::{LockResult, client};

/// A constant key.
const NAME: &str = "k:const";

struct Request {
    id: u64,
    pair: (u8, u8),
    tags: Vec<&'static str>,
}

impl Request {
    fn region(&self) -> &'static str {
        "eu:west"
    }
}

#[tokio::test]
async fn template_takes_arguments_fields_and_methods() {
    struct Service {
        region: String,
    }
    impl Service {
        #[distributed_lock(
            key = "k:{req.id}:{self.region}:{req.pair.1}:{req.region()}:{req.tags[0]}:{NAME:raw}",
            lease = lease,
            using = client()
        )]
        async fn body(&mut self, req: &Request) -> LockResult<String> {
            self.region.push('!');
            Ok(lease.key().to_string())
        }
    }
    let request = Request { id: 7, pair: (1, 2), tags: vec!["a"] };
    let mut service = Service { region: "eu".to_owned() };
    let key = service.body(&request).await.unwrap();
    assert_eq!(key, "k:7:eu:2:eu%3Awest:a:k:const");
    assert_eq!(service.region, "eu!");
}

/// The parts of a key are joined without ambiguity.
#[tokio::test]
async fn different_inputs_make_different_keys() {
    #[distributed_lock(key = "k:{a}:{b}", lease = lease, using = client())]
    async fn body(a: &str, b: &str) -> LockResult<String> {
        Ok(lease.key().to_string())
    }
    let parts = ["", "a", "a:", ":", "%", "%3A", "{}", "\n", "a:b"];
    let mut keys = std::collections::HashSet::new();
    for a in parts {
        for b in parts {
            assert!(keys.insert(body(a, b).await.unwrap()), "{a:?} {b:?}");
        }
    }
}

#[tokio::test]
async fn key_takes_expressions_bytes_and_braces() {
    #[distributed_lock(key = NAME, lease = lease, using = client())]
    async fn constant() -> LockResult<Vec<u8>> {
        Ok(lease.key().as_bytes().to_vec())
    }
    #[distributed_lock(key = b"k:\xff\x00", lease = lease, using = client())]
    async fn bytes() -> LockResult<Vec<u8>> {
        Ok(lease.key().as_bytes().to_vec())
    }
    #[distributed_lock(key = [b'k', id], lease = lease, using = client())]
    async fn array(id: u8) -> LockResult<Vec<u8>> {
        Ok(lease.key().as_bytes().to_vec())
    }
    #[distributed_lock(key = format!("k:{id:04}"), lease = lease, using = client())]
    async fn formatted(id: u8) -> LockResult<Vec<u8>> {
        Ok(lease.key().as_bytes().to_vec())
    }
    #[distributed_lock(key = r"k:{{tag}}:{{{id}}}", lease = lease, using = client())]
    async fn braces(id: u8) -> LockResult<Vec<u8>> {
        Ok(lease.key().as_bytes().to_vec())
    }
    // This follows the compiler's advice for a deployed key.
    const PREFIX: &str = "jobs:lock:";
    #[distributed_lock(key = "{PREFIX:raw}{id:raw}", lease = lease, using = client())]
    async fn deployed(id: &str) -> LockResult<Vec<u8>> {
        Ok(lease.key().as_bytes().to_vec())
    }
    assert_eq!(deployed("a:7%").await.unwrap(), b"jobs:lock:a:7%");
    assert_eq!(constant().await.unwrap(), b"k:const");
    assert_eq!(bytes().await.unwrap(), b"k:\xff\x00");
    assert_eq!(array(b'x').await.unwrap(), b"kx");
    assert_eq!(formatted(7).await.unwrap(), b"k:0007");
    assert_eq!(braces(7).await.unwrap(), b"k:{tag}:{7}");
}

#[tokio::test]
async fn locks_are_taken_in_written_order() {
    #[distributed_lock(key = "k:first:{id}", wait = 0, lease = first, using = client())]
    #[distributed_lock(key = "k:second:{id}:{order:raw}", lease = second, using = client())]
    async fn body(id: u8, order: &str) -> LockResult<String> {
        Ok(format!("{} {} {order}", first.key(), second.key()))
    }
    assert_eq!(body(1, "x").await.unwrap(), "k:first:1 k:second:1:x x");
    // The first is busy, so the second is not requested. Its error would come later.
    let _first = client().lock("k:first:1").acquire().await.unwrap();
    let _second = client().lock("k:second:1:x").acquire().await.unwrap();
    let error = body(1, "x").await.unwrap_err();
    assert_eq!(error.key().unwrap().to_string(), "k:first:1");
}

/// A constant is no template, so all calls would share one key.
#[tokio::test]
async fn constant_with_placeholder_is_rejected() {
    const TEMPLATE: &str = "k:{id}";
    const TEMPLATES: [&str; 2] = ["k:a", "k:{id}"];
    #[distributed_lock(key = TEMPLATE, using = client())]
    async fn one(id: u8) -> LockResult<u8> {
        Ok(id)
    }
    #[distributed_lock(keys = TEMPLATES, using = client())]
    async fn several(id: u8) -> LockResult<u8> {
        Ok(id)
    }
    #[distributed_lock(key = NAME, lease = lease, using = client())]
    async fn constant(id: u8) -> LockResult<(u8, String)> {
        Ok((id, lease.key().to_string()))
    }
    for error in [one(1).await.unwrap_err(), several(1).await.unwrap_err()] {
        assert!(error.to_string().contains("`{id}` in it, which is not replaced"), "{error}");
    }
    assert_eq!(constant(1).await.unwrap(), (1, NAME.to_owned()));
}

#[tokio::test]
async fn key_expression_borrows_an_argument() {
    #[distributed_lock(key = name, lease = lease, using = client())]
    async fn owned(name: String) -> LockResult<bool> {
        Ok(lease.key().as_bytes() == name.into_bytes())
    }
    #[distributed_lock(key = "k:{type}", lease = lease, using = client())]
    async fn keyword(r#type: u8) -> LockResult<String> {
        Ok(format!("{}{type}", lease.key()))
    }
    assert!(owned("k:owned".to_owned()).await.unwrap());
    assert_eq!(keyword(7).await.unwrap(), "k:77");
}

impl Request {
    #[distributed_lock(
            key = "{{{event}}}:{self.id}:{self.region()}:{empty}:{NAME:raw}",
            lease = lease,
            using = client()
        )]
    async fn assert_keys(&self, event: &str, empty: String) -> LockResult<()> {
        for key in [
            tairlock::key!("{{{event}}}:{self.id}:{self.region()}:{empty}:{NAME:raw}"),
            tairlock_sync::key!("{{{event}}}:{self.id}:{self.region()}:{empty}:{NAME:raw}"),
        ] {
            assert_eq!(key.as_ref(), lease.key().as_bytes());
        }
        Ok(())
    }
}

/// A key from `format!` named another lock than the attribute's, because a value had a colon.
#[tokio::test]
async fn macro_builds_the_key_of_the_attribute() {
    let request = Request { id: 7, pair: (1, 2), tags: Vec::new() };
    request.assert_keys("lear-20:00", String::new()).await.unwrap();
    assert_eq!(tairlock::key!("nightly").finish(), b"nightly");
}
