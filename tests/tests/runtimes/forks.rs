//! The children of a process that has used tairlock, as in a prefork server.

use std::{
    cell::Cell,
    env,
    panic::{AssertUnwindSafe, catch_unwind},
    process, thread,
    time::Duration,
};

use fork::{Fork, fork, waitpid};
use redis::Commands as _;
use smol::stream::StreamExt as _;
use tairlock::{Client, Error, Leadership, Lease, OnceStatus, Values, distributed_lock};
use tairlock_sync::__private::Start;
use tairlock_tests::{HANG_TIMEOUT, Server, jobs::Jobs as _, real_time::await_renewal};

use crate::own_process;

const LONG: Duration = Duration::from_secs(600);

/// Runs `parent` without other tests, any of which could hold a mutex at the fork.
fn alone(parent: impl FnOnce()) {
    if own_process::case().is_some() {
        return parent();
    }
    let server = Server::redis7().start().expect("a server");
    own_process::assert_passes(own_process::start("parent", &server.url()));
}

/// Runs `work` in `count` children at once, and waits for their success.
#[expect(clippy::disallowed_methods, reason = "a child that hangs must not outlive its test")]
fn in_children(count: usize, work: impl Fn()) {
    let children = (0..count).map(|_| match fork().expect("a process") {
        Fork::Parent(child) => child,
        Fork::Child => {
            thread::spawn(|| {
                thread::sleep(HANG_TIMEOUT / 2);
                process::abort();
            });
            process::exit(catch_unwind(AssertUnwindSafe(&work)).is_err().into())
        }
    });
    for child in Vec::from_iter(children) {
        assert_eq!(waitpid(child).expect("a status"), 0);
    }
}

fn on_tokio<F: IntoFuture>(call: F) -> F::Output {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    runtime.expect("a runtime").block_on(async { call.await })
}

fn connect() -> Client {
    on_tokio(Client::from_env()).expect("a client")
}

/// Works until the lease is renewed, and checks that no other process does so meanwhile.
fn work_alone(lease: &Lease) {
    let url = env::var("TAIRLOCK_URL").expect("a URL");
    let mut server = redis::Client::open(url).expect("a client");
    assert_eq!(server.incr("workers", 1), Ok(1));
    await_renewal(lease);
    assert_eq!(server.decr("workers", 1), Ok(0));
}

#[test]
fn async_workers_with_new_clients_renew_and_take_turns() {
    alone(|| {
        let work = || {
            let guard = on_tokio(connect().lock("payouts").wait(LONG).acquire()).expect("a lock");
            work_alone(guard.lease());
        };
        let _held = on_tokio(connect().lock("migration").acquire()).expect("a lock");
        in_children(2, work);
    });
}

#[test]
fn blocking_workers_with_new_defaults_renew_and_take_turns() {
    #[distributed_lock(key = "payouts", wait = LONG, lease = lease)]
    fn pay_out() -> Result<(), Error> {
        work_alone(&lease);
        Ok(())
    }
    let set_default = || tairlock_sync::set_default(tairlock_sync::Client::from_env()?);
    alone(|| {
        set_default().expect("the first default");
        let _held = tairlock_sync::default_client().and_then(|it| it.lock("migration").acquire());
        in_children(2, || {
            assert!(matches!(pay_out(), Err(Error::Closed)));
            set_default().expect("the first default of this process");
            pay_out().expect("a lock");
        });
    });
}

#[test]
fn child_and_grandchild_each_set_one_async_default() {
    #[distributed_lock(key = "payouts")]
    async fn pay_out() -> Result<(), Error> {
        Ok(())
    }
    fn work(descendants: usize) {
        tairlock::set_default(connect()).expect("the first default of this process");
        assert!(tairlock::set_default(connect()).is_err());
        on_tokio(pay_out()).expect("a lock");
        in_children(descendants.min(1), || {
            assert!(matches!(on_tokio(pay_out()), Err(Error::Closed)));
            work(descendants - 1);
        });
    }
    alone(|| work(2));
}

#[test]
fn inherited_client_and_guards_leave_the_parents_locks() {
    alone(|| {
        let client = connect();
        let blocking = tairlock_sync::Client::from_env().expect("a client");
        let _held = on_tokio(client.lock("a").ttl(LONG).acquire()).expect("a lock");
        let guards = ["b", "c"].map(|key| blocking.lock(key).ttl(LONG).acquire().expect("a lock"));
        let guards = Cell::new(Some(guards));
        let once = blocking.job::<u8>("d").ttl(LONG);
        let lock = blocking.lock("d").ttl(LONG);
        let Ok(Start::Begun(run)) = once.start(&lock) else { panic!("the work is new") };
        let run = Cell::new(Some(run));
        in_children(1, || {
            let [released, detached] = guards.take().expect("the guards");
            assert!(matches!(released.extend(LONG), Err(Error::Closed)));
            assert!(matches!(released.release(), Err(Error::Closed)));
            assert!(matches!(detached.detach(), Err(Error::Closed)));
            assert!(matches!(once.status(), Err(Error::Closed)));
            drop(run.take().expect("the run").finish(Ok::<_, Error>(7)));
            assert!(on_tokio(client.shutdown(LONG)) && on_tokio(client.close()));
            assert!(blocking.shutdown(LONG) && blocking.close());
        });
        assert!(matches!(once.status(), Ok(OnceStatus::Running { .. })), "the child has ended it");
        for key in ["a", "b", "c", "d"] {
            assert!(blocking.inspect(key).expect("a reply").is_some(), "{key}");
        }
    });
}

#[test]
fn smol_works_in_a_child_unless_the_parent_has_used_it() {
    let lock =
        async || Client::from_env().await?.lock("a").acquire().await?.release().await.map(drop);
    alone(|| {
        on_tokio(lock()).expect("a lock");
        in_children(1, || smol::block_on(lock()).expect("a lock"));
        smol::block_on(lock()).expect("a lock");
        in_children(1, || {
            let values = Values::new(Client::in_memory().versioned::<u8>("v"));
            let read = smol::block_on(values.read()).map(drop);
            for result in [smol::block_on(lock()), async_std::task::block_on(lock()), read] {
                let error = result.expect_err("no timer would fire").to_string();
                assert!(error.contains("after a fork") && error.contains("use tokio"), "{error}");
            }
            let observer = Client::in_memory().election("e").observe().expect("an observer");
            let changes: Vec<_> = smol::block_on(observer.collect());
            let [Leadership::Unknown(error)] = &changes[..] else { panic!("{changes:?}") };
            assert!(error.to_string().contains("after a fork"), "{error}");
            on_tokio(lock()).expect("a lock");
        });
    });
}
