//! The other libraries, each connected as its documentation shows.

use std::time::Duration;

use anyhow::{Result, bail};
use async_trait::async_trait;
use distkit::lock::{LockOptions, Mutex, RwLock};
use redis::aio::ConnectionManager;

use super::{Client, hold};
use crate::section::{Mode, Section};

/// The pause between two attempts. The defaults are 50 to 200 ms, which would make their waits much longer.
const RETRY: Duration = Duration::from_millis(2);

pub(super) struct Rslock(rslock::LockManager, Duration);

impl Rslock {
    pub(super) fn new(urls: &[String], ttl: Duration) -> Self {
        let mut manager = rslock::LockManager::new(urls.to_vec());
        manager.set_retry(u32::MAX, RETRY);
        Self(manager, ttl)
    }
}

#[async_trait]
impl Client for Rslock {
    async fn call(&self, key: &str, section: &mut Section) -> Result<()> {
        let lock = self.0.lock(key, self.1).await?;
        section.run().await?;
        self.0.unlock(&lock).await;
        Ok(())
    }
}

pub(super) struct Redlock(pub(super) redlock::RedLock, pub(super) Duration);

#[async_trait]
impl Client for Redlock {
    async fn call(&self, key: &str, section: &mut Section) -> Result<()> {
        let _guard = self.0.acquire(key.as_bytes(), self.1.as_millis().try_into()?)?;
        section.run().await
    }
}

pub(super) struct Rlock(rlock::async_lock::RLock, rlock::AcquireOptions);

impl Rlock {
    pub(super) async fn connect(url: &str, ttl: Duration) -> Result<Self> {
        let options = rlock::AcquireOptions::builder().ttl(ttl).retry_interval(RETRY);
        let options = options.renewal_mode(rlock::RenewalMode::Interval(ttl / 3)).build()?;
        Ok(Self(rlock::async_lock::RLock::new(url).await?, options))
    }
}

#[async_trait]
impl Client for Rlock {
    async fn call(&self, key: &str, section: &mut Section) -> Result<()> {
        let (client, options) = (&self.0, self.1.clone());
        match section.mode {
            Mode::Exclusive => hold!(client.acquire_mutex_with_options(key, options), section),
            Mode::Read => hold!(client.acquire_read_with_options(key, options), section),
            Mode::Write => hold!(client.acquire_write_with_options(key, options), section),
            Mode::Permit | Mode::Paced => bail!("rlock has no semaphore"),
        }
    }
}

pub(super) struct AsyncRedisLock(async_redis_lock::Locker, async_redis_lock::Options);

impl AsyncRedisLock {
    pub(super) async fn connect(url: &str, ttl: Duration) -> Result<Self> {
        let options = async_redis_lock::Options::new().retry(RETRY).timeout(None);
        let locker = async_redis_lock::Locker::from_redis_url(url).await?;
        Ok(Self(locker, options.ttl(ttl).extend(ttl / 3)))
    }
}

#[async_trait]
impl Client for AsyncRedisLock {
    async fn call(&self, key: &str, section: &mut Section) -> Result<()> {
        hold!(self.0.acquire_with_options(&self.1, key), section)
    }
}

pub(super) struct Distkit(ConnectionManager, Duration);

impl Distkit {
    pub(super) async fn connect(url: &str, ttl: Duration) -> Result<Self> {
        Ok(Self(redis::Client::open(url)?.get_connection_manager().await?, ttl))
    }
}

#[async_trait]
impl Client for Distkit {
    async fn call(&self, key: &str, section: &mut Section) -> Result<()> {
        let options =
            LockOptions::builder(distkit::DistkitRedisKey::new(key.into())?, self.0.clone());
        let options = options.ttl(self.1).retry_interval(RETRY).build();
        match section.mode {
            Mode::Exclusive => hold!(Mutex::new(options).lock(), section),
            Mode::Read => hold!(RwLock::new(options).read(), section),
            Mode::Write => hold!(RwLock::new(options).write(), section),
            Mode::Permit | Mode::Paced => bail!("distkit has no semaphore"),
        }
    }
}
