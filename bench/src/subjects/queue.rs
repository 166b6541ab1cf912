//! The floors of waiting with leases: two scripts and a message, on a client that does nothing else.

use std::{sync::OnceLock, time::Duration};

use anyhow::{Result, ensure};
use async_trait::async_trait;
use redis::{AsyncConnectionConfig, Cmd, PushInfo, Value, aio::MultiplexedConnection, cmd};
use tairlock_core::{
    Key, Permits, Token, Ttl,
    dialect::{Capabilities, Exchange},
    driver::redis::command,
    op::{EnterMode, Op, PubSubChannel, QueueEntry},
};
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

/// The reply of *leave* that has only deleted the key. A second one makes the offer.
const RELEASED_WITH_GAP: i64 = 4;

/// The same client with the scripts of tairlock. Its commands are encoded once, so the difference is the server's work.
pub(super) struct OwnScripts {
    queue: Queue,
    commands: OnceLock<[Cmd; 2]>,
}

impl OwnScripts {
    pub(super) async fn connect(url: &str, ttl: Duration) -> Result<Self> {
        Ok(Self { queue: Queue::connect(url, ttl).await?, commands: OnceLock::new() })
    }

    /// Returns the operations that enter and leave.
    fn operations(&self, key: &str, mode: Mode) -> Result<[Op; 2]> {
        let Queue { channel, ttl, .. } = &self.queue;
        let permits = (mode == Mode::Permit).then(|| Permits::of_semaphore(PERMITS, 1));
        #[allow(deprecated, reason = "`--beside` builds this against releases with only this name")]
        let (key, token) = (Key::new(key)?, Token::from_bytes(channel).with_permits(permits));
        let channel = PubSubChannel { name: channel.as_bytes().into(), is_sharded: false };
        let entry = QueueEntry::without_queue(&key, &token, Ttl::new(*ttl)?, None);
        let entry = QueueEntry { mode: EnterMode::Join(None), channel: Some(channel), ..entry };
        Ok([Op::Enter(entry), Op::Leave { key, token, retain: None }])
    }
}

#[async_trait]
impl Client for OwnScripts {
    async fn prepare(&self, key: &str, mode: Mode) -> Result<()> {
        // An exchange sends a script that the server does not have.
        for op in self.operations(key, mode)? {
            let capabilities = Capabilities::default();
            let mut exchange = Exchange::new(&op, &capabilities);
            loop {
                let sent = command(&exchange.next_batch()[0]);
                let reply = self.queue.connection.clone().send_packed_command(&sent).await?;
                if let Some(response) =
                    exchange.on_replies(vec![tairlock_core::driver::redis::reply(reply)])
                {
                    response?;
                    break;
                }
            }
        }
        Ok(())
    }

    async fn call(&self, key: &str, section: &mut Section) -> Result<()> {
        if self.commands.get().is_none() {
            let encode =
                |op| command(&Exchange::new(&op, &Capabilities::default()).next_batch()[0]);
            _ = self.commands.set(self.operations(key, section.mode)?.map(encode));
        }
        let ([enter, leave], mut connection) =
            (self.commands.wait(), self.queue.connection.clone());
        let is_queued = |reply| matches!(reply, Value::Array(parts) if parts.len() == 4);
        let mut messages = self.queue.messages.lock().await;
        // A hint for the last call would cost this one a command.
        while messages.try_recv().is_ok() {}
        while is_queued(enter.query_async(&mut connection).await?) {
            messages.recv().await;
        }
        section.run().await?;
        let left: i64 = leave.query_async(&mut connection).await?;
        ensure!(left > 0, "the lock was lost");
        if left == RELEASED_WITH_GAP {
            leave.exec_async(&mut connection).await?;
        }
        Ok(())
    }
}
