//! The error for a key of another kind advised `command_set`, which helps only where two clients
//! store a versioned value in different forms.

use tairlock_sync::{BackendErrorKind, Client, Error, Values};
use tairlock_tests::{LONG_TIMEOUT, Server, targets::tair};

#[test]
fn key_of_another_kind_leads_to_another_key() {
    for server in [Server::redis7(), tair(Server::redis7())] {
        let server = server.start().expect("a server");
        let builder = Client::builder().url(server.url()).connect_timeout(LONG_TIMEOUT);
        let client = builder.response_timeout(LONG_TIMEOUT).build().expect("a client");
        let versioned = |key| client.versioned::<u32>(key).timeout(LONG_TIMEOUT);
        versioned("stock").create(&1).expect("a versioned value");
        client.fenced::<u32>("price").set(&1, 1).expect("a fenced value");
        let _guard = client.lock("lock").acquire().expect("a free lock");

        let mut refusals = vec![client.fenced::<u32>("stock").get().map(drop)];
        for key in ["price", "lock"] {
            let pair = (versioned("stock"), versioned(key));
            let both = Values::new((&pair.0, &pair.1));
            refusals.extend([
                versioned(key).read().map(drop),
                versioned(key).overwrite(&2).map(drop),
                both.update(|_| Ok::<_, Error>(())),
            ]);
        }
        for refusal in refusals {
            let error = refusal.expect_err("a key of another kind");
            let (kind, text) = (error.backend_error().map(|it| it.kind()), error.to_string());
            assert_eq!(kind, Some(BackendErrorKind::WrongType), "{text}");
            let remedy = "use another key, once the old writers have stopped";
            assert!(text.contains(remedy) && !text.contains("command_set"), "{text}");
        }
    }
}
