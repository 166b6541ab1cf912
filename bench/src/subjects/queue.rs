//! The floor of waiting with leases: two scripts and a message, on a client that does nothing else.

use std::time::Duration;

use anyhow::Result;
use async_trait::async_trait;
use redis::{AsyncConnectionConfig, PushInfo, aio::MultiplexedConnection, cmd};
use tokio::sync::{Mutex, mpsc};

use super::{
    Client,
    bare::{Script, check, open},
};
use crate::section::{Mode, PERMITS, Section};

/// The scripts that enter and leave. A client's token is the name of its channel.
const LOCK: [&str; 2] = [
    "if redis.call('SET',KEYS[1],ARGV[1],'NX','PX',ARGV[2]) then return 1 end \
     redis.call('RPUSH',KEYS[2],ARGV[1]) return 0",
    "if redis.call('GET',KEYS[1])~=ARGV[1] then return 0 end \
     local next=redis.call('LPOP',KEYS[2]) if not next then return redis.call('DEL',KEYS[1]) end \
     redis.call('SET',KEYS[1],next,'PX',ARGV[2]) return redis.call('PUBLISH',next,'')",
];
const SEMAPHORE: [&str; 2] = [
    "if redis.call('SCARD',KEYS[1])<tonumber(ARGV[2]) then return redis.call('SADD',KEYS[1],ARGV[1]) end \
     redis.call('RPUSH',KEYS[2],ARGV[1]) return 0",
    "if redis.call('SREM',KEYS[1],ARGV[1])==0 then return 0 end \
     local next=redis.call('LPOP',KEYS[2]) if not next then return 1 end \
     redis.call('SADD',KEYS[1],next) return redis.call('PUBLISH',next,'')",
];

/// A client with one caller, and the shortest scripts. No waiter times out, leaves or dies, and no permit expires.
pub(super) struct Queue {
    connection: MultiplexedConnection,
    lock: [Script; 2],
    semaphore: [Script; 2],
    channel: String,
    messages: Mutex<mpsc::UnboundedReceiver<PushInfo>>,
    ttl: Duration,
}

impl Queue {
    pub(super) async fn connect(url: &str, ttl: Duration) -> Result<Self> {
        let (sender, mut messages) = mpsc::unbounded_channel();
        let config =
            AsyncConnectionConfig::new().set_response_timeout(None).set_push_sender(sender);
        let client = open(&format!("{url}?protocol=resp3"), true)?;
        let mut connection = client.get_multiplexed_async_connection_with_config(&config).await?;
        let id: u64 = cmd("CLIENT").arg("ID").query_async(&mut connection).await?;
        let channel = format!("{id:032}");
        connection.subscribe(&channel).await?;
        // The confirmation of the subscription.
        messages.recv().await;
        let load = async |[enter, leave]: [&str; 2]| {
            anyhow::Ok([Script::load(enter, &[url]).await?, Script::load(leave, &[url]).await?])
        };
        let (lock, semaphore) = (load(LOCK).await?, load(SEMAPHORE).await?);
        Ok(Self { connection, lock, semaphore, channel, messages: messages.into(), ttl })
    }
}

#[async_trait]
impl Client for Queue {
    async fn call(&self, key: &str, section: &mut Section) -> Result<()> {
        let ([enter, leave], number) = match section.mode {
            Mode::Permit => (&self.semaphore, PERMITS.into()),
            _ => (&self.lock, self.ttl.as_millis()),
        };
        let (queue, mut connection) = (format!("{key}:queue"), self.connection.clone());
        let on = |script: &Script| script.on(&[key, &queue]).arg(&self.channel).arg(number).take();
        if !on(enter).query_async::<bool>(&mut connection).await? {
            self.messages.lock().await.recv().await;
        }
        section.run().await?;
        check(&on(leave).query_async(&mut connection).await?)
    }
}
