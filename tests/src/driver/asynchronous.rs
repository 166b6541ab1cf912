//! The async driver under any executor. Each call blocks the test's thread.

use std::{
    future::{Future, poll_fn},
    task::{Context, Poll, Waker},
    time::Duration,
};

use tairlock::{
    Client, Codec, DetachedLease, Error, FencedSnapshot, Holder, Holders, Leader, Leadership,
    Lease, Leases, LockGuard, LockGuards, ReleaseOutcome, Snapshot, Term, TermGuard, Versioned,
    WaitMode, WriteGuard, doctor::Report,
};

use super::{
    Config, ElectionOptions, LockOptions, Part, TestClient, TestGuard, TestGuards, TestTerm, Value,
    ValueOptions,
    election::election_with,
    lock_with,
    permits::{Wrap as _, guard, lock_of, permits},
    values::{value, with_options},
};
use crate::test_server::Endpoint;

/// An executor that runs a future to its end.
pub(super) trait Executor: Clone + Send + Sync + 'static {
    fn block_on<F: Future>(&self, future: F) -> F::Output;
}

/// Returns a client that is built and used under `executor`.
pub(super) fn client<E: Executor>(
    executor: E,
    config: &Config,
) -> Result<Box<dyn TestClient>, Error> {
    let mut builder = Client::builder().prefix(&config.prefix).command_set(config.command_set);
    if let Some(label) = config.label {
        builder = builder.label(label);
    }
    if let Some(limit) = config.response {
        builder = builder.response_timeout(limit);
    }
    if let Some(limit) = config.connect {
        builder = builder.connect_timeout(limit);
    }
    if let Some(retention) = config.fence_retention {
        builder = builder.fence_retention(retention);
    }
    if let Some(callback) = config.credentials() {
        builder = builder.credentials(callback);
    }
    if let Some(ports) = config.ports.clone() {
        builder = builder.address_map(move |host, port| (host.to_owned(), ports[&port]));
    }
    if config.polls {
        builder = builder.wait_mode(WaitMode::Poll);
    }
    if let Some(confirm) = config.confirm {
        builder = builder.confirm(confirm);
    }
    builder = builder.accept_eviction(config.accepts_eviction);
    if !config.confirms_writes {
        builder = builder.confirm_writes(false);
    }
    builder = match config.endpoint().unwrap_or_else(|| Endpoint::Store(Default::default())) {
        Endpoint::Store(store) => builder.in_memory_with(store),
        Endpoint::Url(url) => builder.url(url),
        Endpoint::Cluster(urls) => builder.cluster(urls),
        Endpoint::Sentinel(primary, sentinels) => builder.sentinel(primary, sentinels),
        Endpoint::Quorum(urls) => builder.quorum(urls),
        Endpoint::Parsed(deployment) => super::deployed!(builder, *deployment),
    };
    let client =
        if config.is_lazy { builder.build_lazy()? } else { executor.block_on(builder.build())? };
    Ok(Box::new(AsyncClient { client, executor }))
}

#[derive(Clone)]
struct AsyncClient<E> {
    client: Client,
    executor: E,
}

impl<E: Executor> AsyncClient<E> {
    fn boxed(&self, guard: Guard) -> Box<dyn TestGuard> {
        Box::new(AsyncGuard { guard, executor: self.executor.clone() })
    }
}

impl<E: Executor> TestClient for AsyncClient<E> {
    fn another(&self) -> Box<dyn TestClient> {
        Box::new(self.clone())
    }

    fn acquire(&self, options: &LockOptions) -> Result<Box<dyn TestGuard>, Error> {
        let guard = permits!(self.client, options, acquire read write acquire_many, |call| self.executor.block_on(call), wrap);
        Ok(self.boxed(guard))
    }

    fn acquire_all(&self, all: &[LockOptions]) -> Result<Box<dyn TestGuards>, Error> {
        let locks = all.iter().map(|options| lock_of!(self.client, options));
        let guards = self.executor.block_on(self.client.lock_all(locks).acquire())?;
        Ok(Box::new(AsyncGuards { guards, executor: self.executor.clone() }))
    }

    fn try_acquire(&self, options: &LockOptions) -> Result<Option<Box<dyn TestGuard>>, Error> {
        let guard = permits!(self.client, options, try_acquire try_read try_write try_acquire_many, |call| self.executor.block_on(call), map);
        Ok(guard.map(|guard| self.boxed(guard)))
    }

    fn poll_acquire_once(&self, options: &LockOptions, waker: &Waker) -> Option<Box<dyn Send>> {
        let (client, options) = (self.client.clone(), options.clone());
        let mut acquire = Box::pin(async move {
            Ok::<_, Error>(
                permits!(client, &options, acquire read write acquire_many, |call| call.await, wrap),
            )
        });
        // Within the runtime, as its timers and sockets need it.
        let once = poll_fn(|_| Poll::Ready(acquire.as_mut().poll(&mut Context::from_waker(waker))));
        _ = self.executor.block_on(once);
        Some(Box::new(acquire))
    }

    fn holders(&self, options: &LockOptions) -> Result<Holders, Error> {
        match options.part {
            Part::Permits { of, .. } => {
                self.executor.block_on(self.client.semaphore(&options.key, of).holders())
            }
            _ => self.executor.block_on(self.client.rw_lock(&options.key).holders()),
        }
    }

    fn resize(&self, options: &LockOptions, permits: u32) -> Result<(), Error> {
        let Part::Permits { of, .. } = options.part else { panic!("no semaphore") };
        self.executor.block_on(self.client.semaphore(&options.key, of).resize(permits)).map(drop)
    }

    fn campaign(&self, options: &ElectionOptions) -> Result<Box<dyn TestTerm>, Error> {
        let guard = self.executor.block_on(election_with!(self.client, options).campaign())?;
        Ok(Box::new(AsyncTerm { guard, executor: self.executor.clone() }))
    }

    fn leader(&self, options: &ElectionOptions) -> Result<Option<Leader>, Error> {
        self.executor.block_on(election_with!(self.client, options).leader())
    }

    fn observe(
        &self,
        options: &ElectionOptions,
    ) -> Result<Box<dyn Iterator<Item = Leadership> + Send>, Error> {
        let mut observer = election_with!(self.client, options).observe()?;
        let executor = self.executor.clone();
        Ok(Box::new(std::iter::from_fn(move || executor.block_on(observer.next()))))
    }

    fn inspect(&self, key: &[u8]) -> Result<Option<Holder>, Error> {
        self.executor.block_on(self.client.inspect(key))
    }

    fn waiters(&self, key: &[u8]) -> Result<u64, Error> {
        self.executor.block_on(self.client.waiters(key))
    }

    fn status(&self, key: &[u8]) -> Result<tairlock::LockSnapshot, Error> {
        self.executor.block_on(self.client.status(key))
    }

    fn force_release_holder(&self, key: &[u8], holder: &Holder) -> Result<bool, Error> {
        self.executor.block_on(self.client.force_release_holder(key, holder))
    }

    fn force_release(&self, key: &[u8]) -> Result<Option<Holder>, Error> {
        self.executor.block_on(self.client.force_release(key))
    }

    fn resume(&self, lease: DetachedLease) -> Result<Box<dyn TestGuard>, Error> {
        self.executor
            .block_on(self.client.resume(lease))
            .map(|guard| self.boxed(Guard::Lock(guard)))
    }

    fn resume_writer(&self, lease: DetachedLease) -> Result<Box<dyn TestGuard>, Error> {
        self.executor
            .block_on(self.client.resume_writer(lease))
            .map(|guard| self.boxed(Guard::Writer(guard)))
    }

    fn fenced_get(&self, key: &[u8]) -> Result<Option<FencedSnapshot<Vec<u8>>>, Error> {
        self.executor.block_on(self.client.fenced_with(key, Codec::BYTES).get())
    }

    fn fenced_set(&self, key: &[u8], value: &[u8], fence: u64) -> Result<(), Error> {
        let fenced = self.client.fenced::<()>(key).bytes();
        self.executor.block_on(fenced.set(&value.to_vec(), fence))
    }

    super::several_values::methods!(tairlock, |this| this.client, |call| this
        .executor
        .block_on(call));

    super::once::methods!(|this| this.client, |call| this.executor.block_on(call), |result| {
        std::future::ready(result)
    });

    fn value(&self, value_options: &ValueOptions) -> Box<dyn Value> {
        let value = with_options!(
            self.client.versioned_with(&value_options.key, Codec::BYTES),
            value_options
        );
        let (client, value_options, executor) =
            (self.client.clone(), value_options.clone(), self.executor.clone());
        Box::new(AsyncValue { value, client, value_options, executor })
    }

    fn check_health(&self, timeout: Duration) -> Result<(), Error> {
        self.executor.block_on(self.client.check_health(timeout))
    }

    fn doctor(&self) -> Result<Report, Error> {
        self.executor.block_on(self.client.doctor())
    }

    fn close(&self) -> bool {
        self.executor.block_on(self.client.close())
    }
}

#[derive(Clone)]
struct AsyncValue<E> {
    value: Versioned<Vec<u8>>,
    client: Client,
    value_options: ValueOptions,
    executor: E,
}

impl<E> AsyncValue<E> {
    fn json(&self) -> Versioned<u64> {
        with_options!(self.client.versioned(&self.value_options.key), self.value_options)
    }
}

value!(AsyncValue<E> where E: Executor, annotated_async, |this, call| this.executor.block_on(call));

guard!();

struct AsyncGuard<E> {
    guard: Guard,
    executor: E,
}

impl<E: Executor> TestGuard for AsyncGuard<E> {
    fn lease(&self) -> &Lease {
        self.guard.lease()
    }

    fn fence(&self) -> Option<u64> {
        self.guard.fence()
    }

    fn downgrade(self: Box<Self>) -> Result<Box<dyn TestGuard>, Error> {
        let Guard::Writer(writer) = self.guard else { panic!("no writer") };
        let guard = Guard::Lock(self.executor.block_on(writer.downgrade())?);
        Ok(Box::new(Self { guard, executor: self.executor }))
    }

    fn extend(&self, ttl: Duration) -> Result<Duration, Error> {
        self.executor.block_on(self.guard.extend(ttl))
    }

    fn detach(self: Box<Self>) -> Result<DetachedLease, Error> {
        match self.guard {
            Guard::Lock(guard) => guard.detach(),
            Guard::Writer(guard) => guard.detach(),
        }
    }

    fn release(self: Box<Self>) -> Result<ReleaseOutcome, Error> {
        match self.guard {
            Guard::Lock(guard) => self.executor.block_on(guard.release()),
            Guard::Writer(guard) => self.executor.block_on(guard.release()),
        }
    }
}

struct AsyncGuards<E> {
    guards: LockGuards,
    executor: E,
}

impl<E: Executor> TestGuards for AsyncGuards<E> {
    fn leases(&self) -> &Leases {
        self.guards.leases()
    }

    fn release(self: Box<Self>) -> Result<Vec<ReleaseOutcome>, Error> {
        self.executor.block_on(self.guards.release())
    }
}

struct AsyncTerm<E> {
    guard: TermGuard,
    executor: E,
}

impl<E: Executor> TestTerm for AsyncTerm<E> {
    fn term(&self) -> &Term {
        self.guard.term()
    }

    fn resign(self: Box<Self>) -> Result<ReleaseOutcome, Error> {
        self.executor.block_on(self.guard.resign())
    }
}
