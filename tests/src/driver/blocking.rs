//! The blocking driver.

use std::time::Duration;

use tairlock::{
    Codec, DetachedLease, Error, FencedSnapshot, Holder, Holders, Leader, Leadership, Lease,
    Leases, ReleaseOutcome, Snapshot, Term, WaitMode, doctor::Report,
};
use tairlock_sync::{Client, LockGuard, LockGuards, TermGuard, Versioned, WriteGuard};

use super::{
    Config, Driver, ElectionOptions, LockOptions, Part, TestClient, TestGuard, TestGuards,
    TestTerm, Value, ValueOptions,
    election::election_with,
    permits::{Wrap as _, guard, lock_of, permits},
    values::{value, with_options},
};
use crate::test_server::Endpoint;

/// The blocking driver.
#[derive(Debug, Default)]
pub struct BlockingDriver;

impl Driver for BlockingDriver {
    fn name(&self) -> &'static str {
        "blocking"
    }

    fn connect(
        &self,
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
        let client = if config.is_lazy { builder.build_lazy()? } else { builder.build()? };
Ok(Box::new(BlockingClient(client)))
    }
}

#[derive(Clone)]
struct BlockingClient(Client);

impl TestClient for BlockingClient {
    fn another(&self) -> Box<dyn TestClient> {
        Box::new(self.clone())
    }

    fn acquire(&self, options: &LockOptions) -> Result<Box<dyn TestGuard>, Error> {
        let guard = permits!(self.0, options, acquire read write acquire_many, |call| call, wrap);
        Ok(Box::new(BlockingGuard(guard)))
    }

    fn acquire_all(&self, all: &[LockOptions]) -> Result<Box<dyn TestGuards>, Error> {
        let locks = all.iter().map(|options| lock_of!(self.0, options));
        Ok(Box::new(BlockingGuards(self.0.lock_all(locks).acquire()?)))
    }

    fn try_acquire(&self, options: &LockOptions) -> Result<Option<Box<dyn TestGuard>>, Error> {
        let guard = permits!(self.0, options, try_acquire try_read try_write try_acquire_many, |call| call, map);
        Ok(guard.map(|guard| Box::new(BlockingGuard(guard)) as Box<dyn TestGuard>))
    }

    fn holders(&self, options: &LockOptions) -> Result<Holders, Error> {
        match options.part {
            Part::Permits { of, .. } => self.0.semaphore(&options.key, of).holders(),
            _ => self.0.rw_lock(&options.key).holders(),
        }
    }

    fn resize(&self, options: &LockOptions, permits: u32) -> Result<(), Error> {
        let Part::Permits { of, .. } = options.part else { panic!("no semaphore") };
        self.0.semaphore(&options.key, of).resize(permits).map(drop)
    }

    fn campaign(&self, options: &ElectionOptions) -> Result<Box<dyn TestTerm>, Error> {
        Ok(Box::new(BlockingTerm(election_with!(self.0, options).campaign()?)))
    }

    fn leader(&self, options: &ElectionOptions) -> Result<Option<Leader>, Error> {
        election_with!(self.0, options).leader()
    }

    fn observe(
        &self,
        options: &ElectionOptions,
    ) -> Result<Box<dyn Iterator<Item = Leadership> + Send>, Error> {
        Ok(Box::new(election_with!(self.0, options).observe()?))
    }

    fn inspect(&self, key: &[u8]) -> Result<Option<Holder>, Error> {
        self.0.inspect(key)
    }

    fn waiters(&self, key: &[u8]) -> Result<u64, Error> {
        self.0.waiters(key)
    }

    fn status(&self, key: &[u8]) -> Result<tairlock::LockSnapshot, Error> {
        self.0.status(key)
    }

    fn force_release_holder(&self, key: &[u8], holder: &Holder) -> Result<bool, Error> {
        self.0.force_release_holder(key, holder)
    }

    fn force_release(&self, key: &[u8]) -> Result<Option<Holder>, Error> {
        self.0.force_release(key)
    }

    fn resume(&self, lease: DetachedLease) -> Result<Box<dyn TestGuard>, Error> {
        Ok(Box::new(BlockingGuard(Guard::Lock(self.0.resume(lease)?))))
    }

    fn resume_writer(&self, lease: DetachedLease) -> Result<Box<dyn TestGuard>, Error> {
        Ok(Box::new(BlockingGuard(Guard::Writer(self.0.resume_writer(lease)?))))
    }

    fn fenced_get(&self, key: &[u8]) -> Result<Option<FencedSnapshot<Vec<u8>>>, Error> {
        self.0.fenced_with(key, Codec::BYTES).get()
    }

    fn fenced_set(&self, key: &[u8], value: &[u8], fence: u64) -> Result<(), Error> {
        self.0.fenced::<()>(key).bytes().set(&value.to_vec(), fence)
    }

    super::several_values::methods!(tairlock_sync, |this| this.0, |call| call);

    super::once::methods!(|this| this.0, |call| call, |result| result);

    fn value(&self, value_options: &ValueOptions) -> Box<dyn Value> {
        let value =
            with_options!(self.0.versioned_with(&value_options.key, Codec::BYTES), value_options);
        Box::new(BlockingValue {
            value,
            client: self.0.clone(),
            value_options: value_options.clone(),
        })
    }

    fn check_health(&self, timeout: Duration) -> Result<(), Error> {
self.0.check_health(timeout)
}

    fn doctor(&self) -> Result<Report, Error> {
        self.0.doctor()
    }

    fn close(&self) -> bool {
        self.0.close()
    }
}

#[derive(Clone)]
struct BlockingValue {
    value: Versioned<Vec<u8>>,
    client: Client,
    value_options: ValueOptions,
}

impl BlockingValue {
    fn json(&self) -> Versioned<u64> {
        with_options!(self.client.versioned(&self.value_options.key), self.value_options)
    }
}

value!(BlockingValue, annotated_blocking, |_this, call| call);

guard!();

struct BlockingGuard(Guard);

impl TestGuard for BlockingGuard {
    fn lease(&self) -> &Lease {
        self.0.lease()
    }

    fn fence(&self) -> Option<u64> {
        self.0.fence()
    }

    fn downgrade(self: Box<Self>) -> Result<Box<dyn TestGuard>, Error> {
        let Guard::Writer(writer) = self.0 else { panic!("no writer") };
        Ok(Box::new(Self(Guard::Lock(writer.downgrade()?))))
    }

    fn extend(&self, ttl: Duration) -> Result<Duration, Error> {
        self.0.extend(ttl)
    }

    fn detach(self: Box<Self>) -> Result<DetachedLease, Error> {
        match self.0 {
            Guard::Lock(guard) => guard.detach(),
            Guard::Writer(guard) => guard.detach(),
        }
    }

    fn release(self: Box<Self>) -> Result<ReleaseOutcome, Error> {
        match self.0 {
            Guard::Lock(guard) => guard.release(),
            Guard::Writer(guard) => guard.release(),
        }
    }
}

struct BlockingGuards(LockGuards);

impl TestGuards for BlockingGuards {
    fn leases(&self) -> &Leases {
        self.0.leases()
    }

    fn release(self: Box<Self>) -> Result<Vec<ReleaseOutcome>, Error> {
        self.0.release()
    }
}

struct BlockingTerm(TermGuard);

impl TestTerm for BlockingTerm {
    fn term(&self) -> &Term {
        self.0.term()
    }

    fn resign(self: Box<Self>) -> Result<ReleaseOutcome, Error> {
        self.0.resign()
    }
}
