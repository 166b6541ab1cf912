//! Counters without a library.

use anyhow::{Result, bail};
use async_trait::async_trait;
use redis::{Value, aio::MultiplexedConnection, cmd, from_redis_value};

use super::{
    Client,
    bare::{Exclusive, Script, connect, wait},
};
use crate::section::{Mode, Section, work};

const INCR: &str = "return redis.call('INCR', KEYS[1])";

async fn get(key: &str, mut connection: MultiplexedConnection) -> Result<Option<u64>> {
    let count: Option<u64> = cmd("GET").arg(key).query_async(&mut connection).await?;
    Ok(count.or(Some(0)))
}

/// The update as a script on the server, which has no conflicts and runs no Rust.
pub(super) struct LuaIncr(MultiplexedConnection, Script);

impl LuaIncr {
    pub(super) async fn connect(url: &str) -> Result<Self> {
        Ok(Self(connect(url).await?, Script::load(INCR, &[url]).await?))
    }
}

#[async_trait]
impl Client for LuaIncr {
    async fn call(&self, key: &str, _: &mut Section) -> Result<()> {
        Ok(self.1.on(&[key]).exec_async(&mut self.0.clone()).await?)
    }

    async fn count(&self, key: &str) -> Result<Option<u64>> {
        get(key, self.0.clone()).await
    }
}

/// The same script and a `WAIT` in a pipeline.
pub(super) struct IncrWait(Exclusive, Script);

impl IncrWait {
    pub(super) async fn connect(url: &str) -> Result<Self> {
        Ok(Self(Exclusive::new(url), Script::load(INCR, &[url]).await?))
    }
}

#[async_trait]
impl Client for IncrWait {
    async fn call(&self, key: &str, _: &mut Section) -> Result<()> {
        self.0.send(redis::pipe().add_command(self.1.on(&[key])).ignore().add_command(wait())).await
    }
}

/// A read, and then `EXCAS` with the value of each conflict until it succeeds.
pub(super) struct Excas(pub(super) MultiplexedConnection);

impl Excas {
    async fn read(&self, key: &str) -> Result<(u64, u64)> {
        Ok(cmd("EXGET").arg(key).query_async(&mut self.0.clone()).await?)
    }
}

#[async_trait]
impl Client for Excas {
    async fn prepare(&self, key: &str, _: Mode) -> Result<()> {
        Ok(cmd("EXSET").arg(key).arg(0).exec_async(&mut self.0.clone()).await?)
    }

    async fn call(&self, key: &str, section: &mut Section) -> Result<()> {
        let (mut count, mut version) = self.read(key).await?;
        loop {
            work(section.length).await?;
            let swap = cmd("EXCAS").arg(key).arg(count + 1).arg(version).take();
            let Value::Array(mut reply) = self.0.clone().send_packed_command(&swap).await? else {
                bail!("EXCAS found no counter");
            };
            if reply.remove(0) == Value::Okay {
                return Ok(());
            }
            (count, version) = from_redis_value(Value::Array(reply))?;
        }
    }

    async fn count(&self, key: &str) -> Result<Option<u64>> {
        Ok(Some(self.read(key).await?.0))
    }
}

/// A transaction with `WATCH`, which needs a connection for each caller.
pub(super) struct Watch(pub(super) Exclusive);

#[async_trait]
impl Client for Watch {
    async fn call(&self, key: &str, _: &mut Section) -> Result<()> {
        let mut connection = self.0.take().await?;
        loop {
            let (mut read, mut write) = (redis::pipe(), redis::pipe());
            read.cmd("WATCH").arg(key).ignore().get(key);
            let (count,): (Option<u64>,) = read.query_async(&mut connection).await?;
            write.atomic().set(key, count.unwrap_or(0) + 1);
            if write.query_async::<Value>(&mut connection).await? != Value::Nil {
                self.0.give_back(connection);
                return Ok(());
            }
        }
    }

    async fn count(&self, key: &str) -> Result<Option<u64>> {
        get(key, self.0.take().await?).await
    }
}
