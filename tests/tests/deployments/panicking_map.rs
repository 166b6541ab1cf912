//! A panic of `address_map` fails one attempt to connect, and nothing else.

use std::{
    panic::resume_unwind,
    sync::{
        Arc,
        atomic::{AtomicU32, Ordering::SeqCst},
    },
    thread,
    time::{Duration, Instant},
};

use tairlock::Error;
use tairlock_tests::{HANG_TIMEOUT, Server, deployment::Sentinels, real_time::wait_until};

use crate::{listeners, send};

/// The number of panics that the map has left.
#[derive(Clone, Default)]
struct Panics(Arc<AtomicU32>);

impl Panics {
    fn map(self) -> impl Fn(&str, u16) -> (String, u16) {
        move |host, port| match self.0.try_update(SeqCst, SeqCst, |left| left.checked_sub(1)) {
            Ok(_) => resume_unwind(Box::new("no such port")),
            Err(_) => (host.to_owned(), port),
        }
    }
}

/// `connect` returns the function that waits for the lock `k`, and releases it.
fn check<L: Fn(Duration) -> Result<(), Error> + Sync>(connect: impl Fn(String, Panics) -> L) {
    let server = Server::redis7().start().expect("a server");
    let sentinel = Sentinels::lone(Server::redis7(), &server).expect("a sentinel");
    let panics = Panics::default();
    panics.0.store(u32::MAX, SeqCst);
    let began = Instant::now();
    let lock = connect(sentinel.url(), panics.clone());
    let error = lock(Duration::from_secs(2)).expect_err("no connection");
    assert!(error.to_string().contains("`address_map` panicked"), "{error}");
    // The pauses grow to 250 ms.
    let attempts = u32::MAX - panics.0.swap(0, SeqCst);
    assert!(u128::from(attempts) < began.elapsed().as_millis() / 40, "{attempts} attempts");
    lock(HANG_TIMEOUT).expect("a lock");

    send::<()>(&server, "SET k other EX 600");
    thread::scope(|scope| {
        let waiter = scope.spawn(|| lock(HANG_TIMEOUT));
        wait_until("the client listens", || listeners(&server) == 1);
        panics.0.store(1, SeqCst);
        send::<()>(&server, "CLIENT KILL TYPE pubsub");
        wait_until("it listens again", || panics.0.load(SeqCst) == 0 && listeners(&server) == 1);
        send::<()>(&server, "DEL k");
        waiter.join().expect("no panic").expect("a lock");
    });
}

#[test]
fn async_client_names_the_callback_backs_off_and_recovers() {
    check(|sentinel, panics| {
        let runtime = tokio::runtime::Runtime::new().expect("a runtime");
        let builder = tairlock::Client::builder().sentinel("main", [sentinel]);
        let client = builder.address_map(panics.map()).build_lazy().expect("a client");
        move |wait| {
            runtime.block_on(async {
                client.lock("k").wait(wait).acquire().await?.release().await.map(drop)
            })
        }
    });
}

#[test]
fn blocking_client_names_the_callback_backs_off_and_recovers() {
    check(|sentinel, panics| {
        let builder = tairlock_sync::Client::builder().sentinel("main", [sentinel]);
        let client = builder.address_map(panics.map()).build_lazy().expect("a client");
        move |wait| client.lock("k").wait(wait).acquire().map(drop)
    });
}
