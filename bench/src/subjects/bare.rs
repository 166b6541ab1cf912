//! The floors: the commands of a lock on redis-rs, with a constant token and without a timeout.

use std::{sync::Mutex, time::Duration};

use anyhow::{Result, ensure};
use async_trait::async_trait;
use futures_util::future::try_join_all;
use redis::{
    AsyncConnectionConfig, Cmd, IntoConnectionInfo as _, Pipeline, Value,
    aio::MultiplexedConnection, cmd, io::tcp::TcpSettings,
};
use tairlock_core::key::slot::slot;

use super::{Client, POOL_SIZE};
use crate::{
    section::{Mode, PERMITS, Section, several_keys},
    servers::slots_per_node,
};

const TOKEN: &str = "0123456789abcdef0123456789abcdef";
const ACQUIRE: &str = "return redis.call('SET',KEYS[1],ARGV[1],'NX','PX',ARGV[2])";
const RELEASE: &str =
    "if redis.call('GET',KEYS[1])==ARGV[1] then return redis.call('DEL',KEYS[1]) end return 0";
const RENEW: &str = "if redis.call('GET',KEYS[1])==ARGV[1] then \
    return redis.call('PEXPIRE',KEYS[1],ARGV[2]) end return 0";

pub(super) fn open(url: &str, nodelay: bool) -> Result<redis::Client> {
    let settings = TcpSettings::default().set_nodelay(nodelay);
    Ok(redis::Client::open(url.into_connection_info()?.set_tcp_settings(settings))?)
}

pub(super) async fn connect(url: &str) -> Result<MultiplexedConnection> {
    let config =
        AsyncConnectionConfig::new().set_connection_timeout(None).set_response_timeout(None);
    Ok(open(url, true)?.get_multiplexed_async_connection_with_config(&config).await?)
}

/// A script that the servers have loaded.
pub(super) struct Script(redis::Script);

impl Script {
    pub(super) async fn load(source: &str, urls: &[impl AsRef<str>]) -> Result<Self> {
        let script = redis::Script::new(source);
        for url in urls {
            script.load_async(&mut connect(url.as_ref()).await?).await?;
        }
        Ok(Self(script))
    }

    pub(super) fn on(&self, keys: &[&str]) -> Cmd {
        cmd("EVALSHA").arg(self.0.get_hash()).arg(keys.len()).arg(keys).take()
    }
}

fn set(key: &str, ttl: Duration) -> Cmd {
    cmd("SET").arg(key).arg(TOKEN).arg("NX").arg("PX").arg(ttl.as_millis()).take()
}

pub(super) fn check(reply: &Value) -> Result<()> {
    ensure!(matches!(reply, Value::Okay | Value::Int(1)), "a bare command failed: {reply:?}");
    Ok(())
}

/// A multiplexed connection to each server.
pub(super) struct Multiplexed {
    connections: Vec<MultiplexedConnection>,
    acquire: Option<Script>,
    release: Script,
    ttl: Duration,
}

impl Multiplexed {
    pub(super) async fn connect(urls: &[String], ttl: Duration, is_scripted: bool) -> Result<Self> {
        let connections = try_join_all(urls.iter().map(|url| connect(url))).await?;
        let acquire = is_scripted.then_some(Script::load(ACQUIRE, urls).await?);
        Ok(Self { connections, acquire, release: Script::load(RELEASE, urls).await?, ttl })
    }

    async fn send(&self, command: &Cmd) -> Result<()> {
        let send =
            |mut connection| async move { check(&command.query_async(&mut connection).await?) };
        match &self.connections[..] {
            [connection] => send(connection.clone()).await,
            all => try_join_all(all.iter().cloned().map(send)).await.map(drop),
        }
    }
}

#[async_trait]
impl Client for Multiplexed {
    async fn call(&self, key: &str, section: &mut Section) -> Result<()> {
        match &self.acquire {
            Some(script) => {
                self.send(script.on(&[key]).arg(TOKEN).arg(self.ttl.as_millis())).await?
            }
            None => self.send(&set(key, self.ttl)).await?,
        }
        section.run().await?;
        self.send(self.release.on(&[key]).arg(TOKEN)).await
    }
}

/// A connection for each caller, for commands that block it or keep state on it.
pub(super) struct Exclusive {
    url: String,
    idle: Mutex<Vec<MultiplexedConnection>>,
}

impl Exclusive {
    pub(super) fn new(url: &str) -> Self {
        Self { url: url.into(), idle: Mutex::default() }
    }

    pub(super) async fn take(&self) -> Result<MultiplexedConnection> {
        let idle = self.idle.lock().expect("no panic").pop();
        match idle {
            Some(connection) => Ok(connection),
            None => connect(&self.url).await,
        }
    }

    pub(super) fn give_back(&self, connection: MultiplexedConnection) {
        self.idle.lock().expect("no panic").push(connection);
    }

    /// Sends `pipeline`, and checks that each of its commands has succeeded.
    pub(super) async fn send(&self, pipeline: &Pipeline) -> Result<()> {
        let mut connection = self.take().await?;
        let replies: Vec<Value> = pipeline.query_async(&mut connection).await?;
        self.give_back(connection);
        replies.iter().try_for_each(check)
    }
}

pub(super) fn wait() -> Cmd {
    cmd("WAIT").arg(1).arg(5_000).take()
}

/// The locks and one `WAIT` in a pipeline.
pub(super) struct Confirmed {
    connections: Exclusive,
    release: Script,
    ttl: Duration,
}

impl Confirmed {
    pub(super) async fn connect(url: &str, ttl: Duration) -> Result<Self> {
        let release = Script::load(RELEASE, &[url]).await?;
        Ok(Self { connections: Exclusive::new(url), release, ttl })
    }
}

#[async_trait]
impl Client for Confirmed {
    async fn call(&self, key: &str, section: &mut Section) -> Result<()> {
        let keys = match section.mode {
            Mode::Several => several_keys(key).collect(),
            _ => vec![key.to_owned()],
        };
        let mut acquire = redis::pipe();
        let mut release = redis::pipe();
        for key in &keys {
            acquire.add_command(set(key, self.ttl));
            release.add_command(self.release.on(&[key])).arg(TOKEN);
        }
        self.connections.send(acquire.add_command(wait())).await?;
        section.run().await?;
        self.connections.send(&release).await
    }
}

/// A multiplexed connection to each node of a cluster whose slots never move.
pub(super) struct Sharded(Vec<Multiplexed>);

impl Sharded {
    pub(super) async fn connect(urls: &[String], ttl: Duration) -> Result<Self> {
        let nodes = urls.chunks(1).map(|url| Multiplexed::connect(url, ttl, false));
        Ok(Self(try_join_all(nodes).await?))
    }
}

#[async_trait]
impl Client for Sharded {
    async fn call(&self, key: &str, section: &mut Section) -> Result<()> {
        let node = slot(key.as_bytes()) / slots_per_node(self.0.len());
        self.0[usize::from(node)].call(key, section).await
    }
}

/// A pool of blocking connections to each server.
pub(super) struct Pooled {
    pools: Vec<r2d2::Pool<redis::Client>>,
    release: Script,
    ttl: Duration,
}

impl Pooled {
    pub(super) async fn connect(urls: &[String], ttl: Duration) -> Result<Self> {
        let builder = || r2d2::Pool::builder().max_size(POOL_SIZE).test_on_check_out(false);
        let pools = urls.iter().map(|url| Ok(builder().build(open(url, true)?)?));
        Ok(Self {
            pools: pools.collect::<Result<_>>()?,
            release: Script::load(RELEASE, urls).await?,
            ttl,
        })
    }

    /// Writes to all servers, then reads all replies.
    fn send(&self, command: &Cmd) -> Result<()> {
        let (bytes, mut connections) = (command.get_packed_command(), Vec::new());
        for pool in &self.pools {
            let mut connection = pool.get()?;
            connection.send_packed_command(&bytes)?;
            connections.push(connection);
        }
        connections.iter_mut().try_for_each(|connection| check(&connection.recv_response()?))
    }
}

#[async_trait]
impl Client for Pooled {
    async fn call(&self, key: &str, section: &mut Section) -> Result<()> {
        self.send(&set(key, self.ttl))?;
        section.run().await?;
        self.send(self.release.on(&[key]).arg(TOKEN))
    }
}

/// Tokens in a list: the ideal of waiting. The token of a holder that dies is gone for ever.
pub(super) struct Blpop(pub(super) MultiplexedConnection);

#[async_trait]
impl Client for Blpop {
    async fn prepare(&self, key: &str, mode: Mode) -> Result<()> {
        let tokens = vec![TOKEN; if mode == Mode::Permit { PERMITS as usize } else { 1 }];
        Ok(cmd("RPUSH").arg(key).arg(tokens).exec_async(&mut self.0.clone()).await?)
    }

    async fn call(&self, key: &str, section: &mut Section) -> Result<()> {
        let mut connection = self.0.clone();
        cmd("BLPOP").arg(key).arg(0).exec_async(&mut connection).await?;
        section.run().await?;
        Ok(cmd("RPUSH").arg(key).arg(TOKEN).exec_async(&mut connection).await?)
    }
}

/// A connection that renews bare locks in pipelines.
pub(crate) struct Renewer(MultiplexedConnection, Script, Duration);

impl Renewer {
    pub(crate) async fn connect(url: &str, ttl: Duration) -> Result<Self> {
        Ok(Self(connect(url).await?, Script::load(RENEW, &[url]).await?, ttl))
    }

    pub(crate) async fn renew(&mut self, keys: impl Iterator<Item = String>) -> Result<()> {
        let (Self(connection, script, ttl), mut pipeline) = (self, redis::pipe());
        for key in keys {
            pipeline.add_command(script.on(&[&key])).arg(TOKEN).arg(ttl.as_millis());
        }
        Ok(pipeline.exec_async(connection).await?)
    }
}
