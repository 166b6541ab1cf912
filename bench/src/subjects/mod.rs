//! The subjects: libraries, and the bare commands that they are compared with.

pub(crate) mod bare;
mod counters;
mod own;
mod peers;
mod queue;

use std::{sync::Arc, time::Duration};

use anyhow::Result;
use async_trait::async_trait;
pub(crate) use peers::Setting;
use serde::{Deserialize, Serialize};

use crate::section::{Mode, Section};

/// The connections of a blocking client.
const POOL_SIZE: u32 = 8;

/// A connected client of a subject.
#[async_trait]
pub(crate) trait Client: Send + Sync {
    /// Runs `section` under the lock `key`, and waits for the release. A counter adds 1 to `key` instead.
    async fn call(&self, key: &str, section: &mut Section) -> Result<()>;

    /// Stores what `key` needs before the first call.
    async fn prepare(&self, _key: &str, _mode: Mode) -> Result<()> {
        Ok(())
    }

    /// Returns the value of a counter; `None` for a lock.
    async fn count(&self, _key: &str) -> Result<Option<u64>> {
        Ok(None)
    }
}

/// A way to lock or to count.
#[derive(Clone, Copy, Debug, Deserialize, PartialEq, Serialize)]
pub(crate) enum Subject {
    Bare,
    BareAlone,
    BareBlocking,
    BareCluster,
    BareWait,
    ScriptPair,
    Blpop,
    BareQueue,
    Tairlock,
    TairlockCluster,
    TairlockSync,
    Polling,
    Attribute,
    Unconfirmed,
    Rslock(Setting),
    Rlock(Setting),
    Redlock,
    AsyncRedisLock(Setting),
    Distkit(Setting),
    FirstRun,
    Replay,
    Update,
    UpdateAttribute,
    LuaIncr,
    IncrWait,
    Excas,
    Watch,
}

impl Subject {
    /// Returns the other async libraries.
    pub(crate) fn other_libraries(setting: Setting) -> [Self; 4] {
        [Self::Rslock, Self::Rlock, Self::AsyncRedisLock, Self::Distkit]
            .map(|library| library(setting))
    }

    pub(crate) const fn setting(self) -> Option<Setting> {
        match self {
            Self::Rslock(setting)
            | Self::Rlock(setting)
            | Self::AsyncRedisLock(setting)
            | Self::Distkit(setting) => Some(setting),
            _ => None,
        }
    }

    pub(crate) fn name(self) -> String {
        let name = match self {
            Self::Bare | Self::BareBlocking | Self::BareCluster => "bare commands",
            Self::BareAlone => "bare commands of one task",
            Self::BareWait => "bare commands and WAIT",
            Self::ScriptPair => "two bare scripts",
            Self::Blpop => "BLPOP, without a lease",
            Self::BareQueue => "a bare queue",
            Self::Tairlock | Self::TairlockCluster | Self::Update => "tairlock",
            Self::Polling => "tairlock, without notifications",
            Self::TairlockSync => "tairlock-sync",
            Self::Attribute | Self::UpdateAttribute => "tairlock, attribute",
            Self::Unconfirmed => "tairlock, unconfirmed",
            Self::FirstRun => "tairlock, a first run",
            Self::Replay => "tairlock, a replay",
            Self::Rslock(_) => "rslock",
            Self::Rlock(_) => "rlock",
            Self::Redlock => "redlock",
            Self::AsyncRedisLock(_) => "async-redis-lock",
            Self::Distkit(_) => "distkit",
            Self::LuaIncr => "INCR in a script",
            Self::IncrWait => "INCR and WAIT",
            Self::Excas => "EXCAS loop",
            Self::Watch => "WATCH loop",
        };
        match self.setting() {
            Some(setting) => format!("{name}, {}", setting.name()),
            None => name.into(),
        }
    }

    pub(crate) fn is_own(self) -> bool {
        self.name().starts_with("tairlock")
    }

    pub(crate) const fn is_other_library(self) -> bool {
        self.setting().is_some() || matches!(self, Self::Redlock)
    }

    /// Returns whether each caller needs a thread.
    pub(crate) const fn is_blocking(self) -> bool {
        matches!(self, Self::BareBlocking | Self::TairlockSync | Self::Redlock)
    }

    /// Connects to one server, a cluster or a quorum. Without a server, tairlock runs in memory.
    pub(crate) async fn connect(self, urls: &[String], ttl: Duration) -> Result<Arc<dyn Client>> {
        Ok(match self {
            Self::Bare | Self::BareAlone | Self::ScriptPair => {
                let is_scripted = self == Self::ScriptPair;
                Arc::new(bare::Multiplexed::connect(urls, ttl, is_scripted).await?)
            }
            Self::BareBlocking => Arc::new(bare::Pooled::connect(urls, ttl).await?),
            Self::BareCluster => Arc::new(bare::Sharded::connect(urls, ttl).await?),
            Self::BareWait => Arc::new(bare::Confirmed::connect(&urls[0], ttl).await?),
            Self::Blpop => Arc::new(bare::Blpop(bare::connect(&urls[0]).await?)),
            Self::BareQueue => Arc::new(queue::Queue::connect(&urls[0], ttl).await?),
            Self::Tairlock => Arc::new(own::Guards(own::connect(urls).await?, ttl)),
            Self::TairlockCluster => {
                Arc::new(own::Guards(tairlock::Client::builder().cluster(urls).build().await?, ttl))
            }
            Self::Polling => {
                let builder = tairlock::Client::builder().wait_mode(tairlock::WaitMode::Poll);
                Arc::new(own::Guards(builder.url(&urls[0]).build().await?, ttl))
            }
            Self::TairlockSync => Arc::new(own::Blocking::connect(urls, ttl)?),
            Self::Attribute => Arc::new(own::Attribute(own::connect(urls).await?)),
            Self::Unconfirmed => {
                let builder = tairlock::Client::builder().confirm(tairlock::Confirm::none());
                Arc::new(own::Attribute(builder.url(&urls[0]).build().await?))
            }
            Self::FirstRun => Arc::new(own::Once(own::connect(urls).await?, Some(0.into()))),
            Self::Replay => Arc::new(own::Once(own::connect(urls).await?, None)),
            Self::Update => Arc::new(own::Updates(own::connect(urls).await?)),
            Self::UpdateAttribute => Arc::new(own::UpdateAttribute(own::connect(urls).await?)),
            Self::Rslock(setting) => Arc::new(peers::Rslock::new(urls, ttl, setting)?),
            Self::Redlock => Arc::new(peers::Redlock(redlock::RedLock::new(urls.to_vec()), ttl)),
            Self::Rlock(setting) => Arc::new(peers::Rlock::connect(&urls[0], ttl, setting).await?),
            Self::AsyncRedisLock(setting) => {
                Arc::new(peers::AsyncRedisLock::connect(&urls[0], ttl, setting).await?)
            }
            Self::Distkit(setting) => {
                Arc::new(peers::Distkit::connect(&urls[0], ttl, setting).await?)
            }
            Self::LuaIncr => Arc::new(counters::LuaIncr::connect(&urls[0]).await?),
            Self::IncrWait => Arc::new(counters::IncrWait::connect(&urls[0]).await?),
            Self::Excas => Arc::new(counters::Excas(bare::connect(&urls[0]).await?)),
            Self::Watch => Arc::new(counters::Watch(bare::Exclusive::new(&urls[0]))),
        })
    }
}

/// Runs a section under a guard, and releases the guard. The guards of the libraries share no trait.
macro_rules! hold {
    ($acquire:expr, $section:expr) => {{
        #[allow(unused_mut, reason = "some libraries release by reference")]
        let mut guard = $acquire.await?;
        $section.run().await?;
        _ = guard.release().await?;
        Ok(())
    }};
}
use hold;
