//! The floors of batching: the callers of one client share a pipeline or a write. No caller times out, fails or is cancelled.

use std::{
    sync::{Arc, Mutex},
    time::Duration,
};

use anyhow::{Context as _, Result, ensure};
use async_trait::async_trait;
use redis::{
    Cmd, Pipeline, Value,
    aio::{ConnectionLike as _, MultiplexedConnection},
    cmd,
};
use tokio::{
    sync::{mpsc, oneshot},
    task,
};

use super::{
    Client,
    bare::{RELEASE, Script, TOKEN, check, connect, set},
    counters::Excas,
};
use crate::section::{Mode, Section};

/// The bare commands. Those of the tasks that are ready share a pipeline.
pub(super) struct Pipelined {
    commands: mpsc::UnboundedSender<(Cmd, oneshot::Sender<Value>)>,
    release: Script,
    ttl: Duration,
}

impl Pipelined {
    pub(super) async fn connect(url: &str, ttl: Duration) -> Result<Self> {
        let (commands, mut queued) = mpsc::unbounded_channel();
        let connection = connect(url, true).await?;
        task::spawn(async move {
            while let Some(all) = gather(&mut queued).await {
                task::spawn(send_together(connection.clone(), all));
            }
        });
        Ok(Self { commands, release: Script::load(RELEASE, &[url]).await?, ttl })
    }

    async fn send(&self, command: Cmd) -> Result<()> {
        let (reply_to, reply) = oneshot::channel();
        self.commands.send((command, reply_to)).ok().context("the connection has ended")?;
        check(&reply.await?)
    }
}

/// Returns the next item, and those that follow before every other task had its turn.
async fn gather<T>(queued: &mut mpsc::UnboundedReceiver<T>) -> Option<Vec<T>> {
    let mut all = vec![queued.recv().await?];
    task::yield_now().await;
    all.extend(std::iter::from_fn(|| queued.try_recv().ok()));
    Some(all)
}

async fn send_together(
    mut connection: MultiplexedConnection,
    all: Vec<(Cmd, oneshot::Sender<Value>)>,
) -> Result<()> {
    let (commands, callers): (Vec<_>, Vec<_>) = all.into_iter().unzip();
    let mut pipeline = Pipeline::with_capacity(commands.len());
    commands.into_iter().for_each(|command| _ = pipeline.add_command(command));
    let replies = connection.req_packed_commands(&pipeline, 0, callers.len()).await?;
    callers.into_iter().zip(replies).for_each(|(caller, reply)| _ = caller.send(reply));
    Ok(())
}

#[async_trait]
impl Client for Pipelined {
    async fn call(&self, key: &str, section: &mut Section) -> Result<()> {
        self.send(set(key, self.ttl)).await?;
        section.run().await?;
        self.send(self.release.on(&[key]).arg(TOKEN).take()).await
    }
}

/// A counter whose callers share an `EXCAS`. The task that writes also adds, and nothing is decoded or encoded for a caller.
pub(super) struct SharedWrite {
    counter: Excas,
    callers: mpsc::UnboundedSender<oneshot::Sender<()>>,
    /// The other end of `callers`, until the key is known.
    queued: Mutex<Option<mpsc::UnboundedReceiver<oneshot::Sender<()>>>>,
}

impl SharedWrite {
    pub(super) async fn connect(url: &str) -> Result<Self> {
        let (callers, queued) = mpsc::unbounded_channel();
        Ok(Self { counter: Excas(connect(url, true).await?), callers, queued: Some(queued).into() })
    }
}

async fn write(
    mut connection: MultiplexedConnection,
    key: Arc<str>,
    mut queued: mpsc::UnboundedReceiver<oneshot::Sender<()>>,
) -> Result<()> {
    let (mut count, mut version) = (0, 1);
    while let Some(callers) = gather(&mut queued).await {
        count += callers.len();
        let swap = cmd("EXCAS").arg(&*key).arg(count).arg(version).take();
        let (status, _, next): (Value, Value, u64) = swap.query_async(&mut connection).await?;
        ensure!(status == Value::Okay, "another client has written the counter");
        version = next;
        callers.into_iter().for_each(|caller| _ = caller.send(()));
    }
    Ok(())
}

#[async_trait]
impl Client for SharedWrite {
    async fn prepare(&self, key: &str, mode: Mode) -> Result<()> {
        self.counter.prepare(key, mode).await?;
        let queued = self.queued.lock().expect("no panic").take().context("a second key")?;
        task::spawn(write(self.counter.0.clone(), key.into(), queued));
        Ok(())
    }

    async fn call(&self, _: &str, _: &mut Section) -> Result<()> {
        let (caller, committed) = oneshot::channel();
        self.callers.send(caller).ok().context("the writer has ended")?;
        Ok(committed.await?)
    }

    async fn count(&self, key: &str) -> Result<Option<u64>> {
        self.counter.count(key).await
    }
}
