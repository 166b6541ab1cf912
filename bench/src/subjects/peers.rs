//! The other libraries, each connected as its documentation shows.

use std::time::Duration;

use anyhow::{Result, bail};
use async_trait::async_trait;
use distkit::lock::{LockOptions, Mutex, RwLock};
use redis::aio::ConnectionManager;
use serde::{Deserialize, Serialize};

use super::{Client, bare, hold};
use crate::section::{Mode, Section};

/// How another library polls for a busy lock, and sends. It always waits without a limit.
#[derive(Clone, Copy, Debug, Deserialize, PartialEq, Serialize)]
pub(crate) enum Setting {
    /// The library's own pause of 50 to 200 ms, and Nagle's algorithm.
    Defaults,
    /// A pause of 2 ms, and Nagle's algorithm.
    ShortPause,
    /// A pause of 1 ms, and `TCP_NODELAY`.
    Tuned,
}

impl Setting {
    pub(super) const fn name(self) -> &'static str {
        match self {
            Self::Defaults => "defaults",
            Self::ShortPause => "2 ms",
            Self::Tuned => "tuned",
        }
    }

    const fn pause(self) -> Option<Duration> {
        match self {
            Self::Defaults => None,
            Self::ShortPause => Some(Duration::from_millis(2)),
            Self::Tuned => Some(Duration::from_millis(1)),
        }
    }

    fn open(self, url: &str) -> Result<redis::Client> {
        bare::open(url, self == Self::Tuned)
    }
}

pub(super) struct Rslock(rslock::LockManager, Duration);

impl Rslock {
    pub(super) fn new(urls: &[String], ttl: Duration, setting: Setting) -> Result<Self> {
        let clients = urls.iter().map(|url| setting.open(url)).collect::<Result<_>>()?;
        let mut manager = rslock::LockManager::from_clients(clients);
        if setting != Setting::Defaults {
            // rslock draws whole milliseconds below this bound, so with 1 ms it would never pause.
            manager.set_retry(u32::MAX, Duration::from_millis(2));
        }
        Ok(Self(manager, ttl))
    }
}

#[async_trait]
impl Client for Rslock {
    async fn call(&self, key: &str, section: &mut Section) -> Result<()> {
        let lock = self.0.acquire_no_guard(key, self.1).await?;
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
    pub(super) async fn connect(url: &str, ttl: Duration, setting: Setting) -> Result<Self> {
        let mut options = rlock::AcquireOptions::builder().ttl(ttl);
        if let Some(pause) = setting.pause() {
            options = options.retry_interval(pause);
        }
        let options = options.renewal_mode(rlock::RenewalMode::Interval(ttl / 3)).build()?;
        let address = setting.open(url)?.get_connection_info().clone();
        Ok(Self(rlock::async_lock::RLock::new(address).await?, options))
    }
}

#[async_trait]
impl Client for Rlock {
    async fn call(&self, key: &str, section: &mut Section) -> Result<()> {
        let (client, options) = (&self.0, self.1.clone());
        match section.mode {
            Mode::Exclusive => hold!(client.acquire_mutex_with_options(key, options), section),
            Mode::Read => hold!(client.acquire_read_with_options(key, options), section),
            _ => bail!("rlock has only plain locks and readers"),
        }
    }
}

pub(super) struct AsyncRedisLock(async_redis_lock::Locker, async_redis_lock::Options);

impl AsyncRedisLock {
    pub(super) async fn connect(url: &str, ttl: Duration, setting: Setting) -> Result<Self> {
        let mut options = async_redis_lock::Options::new().timeout(None);
        if let Some(pause) = setting.pause() {
            options = options.retry(pause);
        }
        let locker = async_redis_lock::Locker::from_client(setting.open(url)?).await?;
        Ok(Self(locker, options.ttl(ttl).extend(ttl / 3)))
    }
}

#[async_trait]
impl Client for AsyncRedisLock {
    async fn call(&self, key: &str, section: &mut Section) -> Result<()> {
        hold!(self.0.acquire_with_options(&self.1, key), section)
    }
}

pub(super) struct Distkit(ConnectionManager, Duration, Setting);

impl Distkit {
    pub(super) async fn connect(url: &str, ttl: Duration, setting: Setting) -> Result<Self> {
        Ok(Self(setting.open(url)?.get_connection_manager().await?, ttl, setting))
    }
}

#[async_trait]
impl Client for Distkit {
    async fn call(&self, key: &str, section: &mut Section) -> Result<()> {
        let mut options =
            LockOptions::builder(distkit::DistkitRedisKey::new(key.into())?, self.0.clone());
        if let Some(pause) = self.2.pause() {
            options = options.retry_interval(pause);
        }
        let options = options.ttl(self.1).build();
        match section.mode {
            Mode::Exclusive => hold!(Mutex::new(options).lock(), section),
            Mode::Read => hold!(RwLock::new(options).read(), section),
            _ => bail!("distkit has only plain locks and readers"),
        }
    }
}
