//! The weakest bounds under which each public generic future is `Send`.
//!
//! No signature shows them, and programs rely on them. The compiler checks these functions, so a
//! bound that must be added to one of them is a breaking change.

#![allow(dead_code, reason = "the functions are only compiled")]

use tairlock::{
    Client, Election, Error, Fenced, Holder, Once, OnceAttempt, OnceRun, Term, UnknownRun,
    UnknownRuns, ValueSet, Values, Versioned, distributed_lock, optimistic_retry, run_once,
    testing::{TestStore, with_default},
};

fn send(_: impl Future + Send) {}

fn keys<K: AsRef<[u8]> + Send>(
    client: &Client,
    store: &TestStore,
    key: fn() -> K,
    holder: &Holder,
) {
    send(client.inspect(key()));
    send(client.status(key()));
    send(client.waiters(key()));
    send(client.force_release(key()));
    send(client.force_release_holder(key(), holder));
    send(store.wait_for_waiter(key()));
}

fn reads<T>(versioned: &Versioned<T>, fenced: &Fenced<T>) {
    send(versioned.read());
    send(versioned.remove(1));
    send(fenced.get());
}

fn writes<T: Sync>(versioned: &Versioned<T>, fenced: &Fenced<T>, value: &T) {
    send(versioned.create(value));
    send(versioned.overwrite(value));
    send(versioned.compare_and_set(value, 1));
    send(fenced.set(value, 1));
}

fn update<T: Send, R: Send, E: From<Error> + Send>(
    value: &Versioned<T>,
    change: impl FnMut(&mut T) -> Result<R, E> + Send,
) {
    send(value.update(change));
}

fn updates_of_missing_values<T: Send, R: Send, E: From<Error> + Send>(
    value: &Versioned<T>,
    default: T,
    change: impl FnMut(&mut T) -> Result<R, E> + Send,
    change_option: impl FnMut(&mut Option<T>) -> Result<R, E> + Send,
) {
    send(value.update_or(default, change));
    send(value.update_option(change_option));
}

fn read_of_several<S: ValueSet<Client> + Sync>(values: &Values<S>) {
    send(values.read());
}

fn update_of_several<T: Send, R: Send, E: From<Error> + Send>(
    value: &Versioned<T>,
    of_tuple: impl FnMut(&mut (T, T)) -> Result<R, E> + Send,
    of_list: impl FnMut(&mut Vec<T>) -> Result<R, E> + Send,
) {
    send(Values::new((value, value)).update(of_tuple));
    send(Values::new(std::slice::from_ref(value)).update(of_list));
}

fn records<T>(once: &Once<T>, run: &OnceRun) {
    send(once.status());
    send(once.forget());
    send(once.forget_run(run));
}

fn resolutions<T: Sync>(once: &Once<T>, run: &OnceRun, result: &T) {
    send(once.resolve_run(run, result));
}

fn listings<T, S: Sync>(
    runs: &mut UnknownRuns<T>,
    run: &UnknownRun<T>,
    resolved: (&UnknownRun<S>, &S),
) {
    send(runs.next_page());
    send(run.forget());
    send(resolved.0.resolve(resolved.1));
}

fn runs<T: Send, E: From<Error> + Send, F: Future<Output = Result<T, E>> + Send>(
    once: &Once<T>,
    [first, second]: [impl FnOnce(OnceAttempt) -> F + Send; 2],
) {
    send(once.run(first));
    send(once.try_run(second));
}

fn leader<F: Future<Output: Send> + Send>(election: &Election, body: impl FnMut(Term) -> F + Send) {
    send(election.run_while_leader(body));
}

fn test_kit(store: &TestStore, [first, second]: [impl Future + Send; 2]) {
    send(store.run(first));
    send(with_default(store.client(), second));
}

fn attributes<A: Clone + Send, E: From<Error> + Send>(argument: A) {
    #[run_once(key = "once", keep = "24h", on_error = retry, on_cancel = drop)]
    #[distributed_lock(key = "lock")]
    #[optimistic_retry(key = "value")]
    async fn stacked<A: Clone, E: From<Error>>(
        #[value] n: &mut u64,
        argument: A,
    ) -> Result<u64, E> {
        tokio::task::yield_now().await;
        drop(argument);
        Ok(*n)
    }
    send(stacked::<A, E>(argument));
}

#[cfg(feature = "events")]
mod requests {
    use tairlock_tower::{__private::Execution, LockKey, RequestLock, mode::LockMode};

    use super::{Client, Error, send};

    fn acquires<K: LockKey + Send>(client: &Client, key: fn() -> K, mode: impl LockMode<K>) {
        send(RequestLock::acquire(client, key()));
        send(RequestLock::acquire_in(client, key(), mode));
    }

    fn loss<K: Sync>(lock: &RequestLock<K>) {
        send(lock.lost());
    }

    fn run<K: Send, T: Send, E: From<Error>>(
        lock: fn() -> RequestLock<K>,
        work: impl Future<Output = Result<T, E>> + Send,
    ) {
        send(lock().run(work));
        send(lock().release());
    }

    fn run_to_end<K: Send, T: Send + 'static, E: From<Error> + 'static>(
        lock: RequestLock<K>,
        work: impl Future<Output = Result<T, E>> + Send + 'static,
    ) {
        send(lock.run_to_end(work));
    }

    fn execution(execution: &Execution, work: impl Future + Send) {
        send(execution.run(work));
    }
}
