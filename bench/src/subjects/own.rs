//! tairlock with its defaults. Only its guards wait longer.

use std::{
    sync::atomic::{AtomicU64, Ordering},
    time::Duration,
};

use anyhow::Result;
use async_trait::async_trait;
use tairlock::{distributed_lock, optimistic_retry};

use super::{Client, POOL_SIZE, hold};
use crate::section::{Mode, PERMITS, RATE, Section, several_keys, work};

const WAIT: Duration = Duration::from_secs(60);

pub(super) async fn connect(urls: &[String]) -> Result<tairlock::Client> {
    Ok(match urls {
        [] => tairlock::Client::in_memory(),
        [url] => tairlock::Client::connect(url).await?,
        urls => tairlock::Client::builder().quorum(urls).build().await?,
    })
}

pub(super) struct Guards(pub(super) tairlock::Client, pub(super) Duration);

#[async_trait]
impl Client for Guards {
    async fn call(&self, key: &str, section: &mut Section) -> Result<()> {
        let (client, ttl) = (&self.0, self.1);
        match section.mode {
            Mode::Exclusive => hold!(client.lock(key).ttl(ttl).wait(WAIT).acquire(), section),
            Mode::Several => {
                // On the heap, or the task of every held lock would have room for it.
                let all = client.lock_all(several_keys(key)).ttl(ttl).wait(WAIT);
                Box::pin(async { hold!(all.acquire(), section) }).await
            }
            Mode::Read => hold!(client.rw_lock(key).ttl(ttl).wait(WAIT).read(), section),
            Mode::Paced => {
                let permit =
                    client.semaphore(key, RATE).permits(1).min_hold(Duration::from_secs(1));
                hold!(permit.ttl(ttl).wait(WAIT).acquire(), section)
            }
            Mode::Permit => {
                hold!(client.semaphore(key, PERMITS).ttl(ttl).wait(WAIT).acquire(), section)
            }
        }
    }
}

pub(super) struct Attribute(pub(super) tairlock::Client);

#[distributed_lock(key = "{key}", using = client)]
async fn locked(client: &tairlock::Client, key: &str, section: &mut Section) -> Result<()> {
    section.run().await
}

#[async_trait]
impl Client for Attribute {
    async fn call(&self, key: &str, section: &mut Section) -> Result<()> {
        locked(&self.0, key, section).await
    }
}

pub(super) struct Blocking(tairlock_sync::Client, Duration);

impl Blocking {
    pub(super) fn connect(urls: &[String], ttl: Duration) -> Result<Self> {
        let builder = tairlock_sync::Client::builder();
        let builder = match urls {
            [] => builder.in_memory(),
            [url] => builder.url(url).pool_size(POOL_SIZE),
            urls => builder.quorum(urls).pool_size(POOL_SIZE),
        };
        Ok(Self(builder.build()?, ttl))
    }
}

#[async_trait]
impl Client for Blocking {
    async fn call(&self, key: &str, section: &mut Section) -> Result<()> {
        if section.mode == Mode::Several {
            let guard = self.0.lock_all(several_keys(key)).ttl(self.1).wait(WAIT).acquire()?;
            section.run().await?;
            _ = guard.release()?;
            return Ok(());
        }
        let guard = self.0.lock(key).ttl(self.1).wait(WAIT).acquire()?;
        section.run().await?;
        _ = guard.release()?;
        Ok(())
    }
}

/// With a counter, each call has a new key and runs. Without one, all calls but the first are replays.
pub(super) struct Once(pub(super) tairlock::Client, pub(super) Option<AtomicU64>);

#[async_trait]
impl Client for Once {
    async fn call(&self, key: &str, _: &mut Section) -> Result<()> {
        let number = self.1.as_ref().map_or(0, |count| count.fetch_add(1, Ordering::Relaxed));
        let once = self.0.once::<u64>(format!("{key}:{number}"));
        // A server that can evict takes no record with an expiry.
        let once = once.keep(tairlock::Expiry::LONGEST).on_error(tairlock::OnError::Retry);
        once.run(|_| async move { Ok(number) }).await.map(drop)
    }
}

pub(super) struct Updates(pub(super) tairlock::Client);

#[async_trait]
impl Client for Updates {
    async fn call(&self, key: &str, _: &mut Section) -> Result<()> {
        let add = |count: &mut u64| {
            *count += 1;
            Ok(())
        };
        self.0.versioned::<u64>(key).default(0).update(add).await
    }

    async fn count(&self, key: &str) -> Result<Option<u64>> {
        read_count(&self.0, key).await
    }
}

pub(super) struct UpdateAttribute(pub(super) tairlock::Client);

#[optimistic_retry(key = "{key}", using = client)]
async fn add_one(
    #[value] count: &mut u64,
    client: &tairlock::Client,
    key: &str,
    body: Duration,
) -> Result<()> {
    work(body).await?;
    *count += 1;
    Ok(())
}

#[async_trait]
impl Client for UpdateAttribute {
    async fn prepare(&self, key: &str, _: Mode) -> Result<()> {
        self.0.versioned::<u64>(key).overwrite(&0).await?;
        Ok(())
    }

    async fn call(&self, key: &str, section: &mut Section) -> Result<()> {
        add_one(&self.0, key, section.length).await
    }

    async fn count(&self, key: &str) -> Result<Option<u64>> {
        read_count(&self.0, key).await
    }
}

async fn read_count(client: &tairlock::Client, key: &str) -> Result<Option<u64>> {
    Ok(Some(client.versioned::<u64>(key).read().await?.map_or(0, |stored| stored.value)))
}
