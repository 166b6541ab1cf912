//! `holder URL RUNTIME KIND END`: a program that ends without a `release`, a `close` or a `shutdown`.
//!
//! Several URLs with commas between them are a quorum. No key expires while a test runs.

use std::{
    any::Any,
    future::pending,
    io::{Read as _, Write as _},
    net::TcpStream,
    pin::Pin,
    process::{self, ExitCode},
    thread,
    time::Duration,
};

use tairlock::{Client, Error, distributed_lock, run_once};
use tokio::{
    runtime::Builder,
    sync::{Notify, oneshot},
};

const TTL: Duration = Duration::from_secs(3_600);
/// No test waits this long, so only its own limit can end the wait of an exit in an outage.
const LONG_TIMEOUT: Duration = Duration::from_secs(300);

static HOLDS: Notify = Notify::const_new();

type Task = Pin<Box<dyn Future<Output = ()> + Send>>;

#[derive(Clone)]
struct Job {
    client: Client,
    kind: String,
    end: String,
}

pub(super) fn run(url: &str, runtime: &str, kind: &str, end: &str) -> ExitCode {
    let main = |spawn| main(url, kind, end, spawn);
    let on_tokio = |builder: &mut Builder| {
        let runtime = builder.enable_all().build().expect("a runtime");
        runtime.block_on(main(|task| drop(tokio::spawn(task))))
    };
    let result = match runtime {
        "multi-thread" => on_tokio(Builder::new_multi_thread().worker_threads(2)),
        "current-thread" => on_tokio(&mut Builder::new_current_thread()),
        #[cfg(feature = "smol")]
        "smol" => smol::block_on(main(|task| smol::spawn(task).detach())),
        #[cfg(feature = "async-std")]
        "async-std" => async_std::task::block_on(main(|task| drop(async_std::task::spawn(task)))),
        "blocking" => drop_many_blocking_guards(url),
        _ => return ExitCode::from(2),
    };
    ExitCode::from(u8::from(result.is_err()))
}

/// Only the first hundred of these drops wait for their releases.
fn drop_many_blocking_guards(url: &str) -> Result<(), Error> {
    let builder = tairlock_sync::Client::builder().url(url);
    let client = builder.connect_timeout(LONG_TIMEOUT).response_timeout(LONG_TIMEOUT).build()?;
    let guards = (0..500).map(|n| client.lock(format!("k{n}")).ttl(TTL).acquire());
    let _guards = guards.collect::<Result<Vec<_>, _>>()?;
    crate::report("holds");
    Ok(())
}

async fn main(url: &str, kind: &str, end: &str, spawn: fn(Task)) -> Result<(), Error> {
    let builder = Client::builder().connect_timeout(LONG_TIMEOUT).response_timeout(LONG_TIMEOUT);
    let builder = if url.contains(',') { builder.quorum(url.split(',')) } else { builder.url(url) };
    let job = Job { client: builder.build().await?, kind: kind.to_owned(), end: end.to_owned() };
    match end {
        "cancel" | "exit" | "exit-elsewhere" => {
            tokio::select! {
                result = job.locked() => result?,
                () = HOLDS.notified() => {}
            }
            match end {
                "exit" => process::exit(0),
                "exit-elsewhere" => exit_on_another_thread(),
                _ => {}
            }
        }
        "outage" => {
            let guard = job.client.lock("k").ttl(TTL).acquire().await?;
            crate::report("holds");
            pause_writes(url).expect("the server answers");
            drop(guard);
            exit_on_another_thread();
        }
        "ended-task" => {
            let (done, is_done) = oneshot::channel();
            spawn(Box::pin(async move { _ = done.send(job.locked().await) }));
            is_done.await.expect("no panic")?;
        }
        "running-task" | "crowd" => {
            for job in vec![job; if end == "crowd" { 8 } else { 1 }] {
                spawn(Box::pin(async move { _ = job.locked().await }));
            }
            HOLDS.notified().await;
        }
        _ => job.locked().await?,
    }
    Ok(())
}

/// Exits as a handler of signals does, on a thread that has never used the client.
fn exit_on_another_thread() {
    _ = thread::spawn(|| process::exit(0)).join();
}

fn pause_writes(url: &str) -> std::io::Result<()> {
    let mut server = TcpStream::connect(url.split('/').nth(2).expect("a host and a port"))?;
    server.write_all(b"CLIENT PAUSE 3600000 WRITE\r\n")?;
    server.read_exact(&mut [0; b"+OK\r\n".len()])
}

impl Job {
    async fn locked(self) -> Result<(), Error> {
        let client = &self.client;
        let lock = client.lock("k").ttl(TTL).wait(TTL);
        let _guard: Box<dyn Any + Send> = match &*self.kind {
            "plain" => Box::new(lock.acquire().await?),
            "min-hold" => Box::new(lock.min_hold(TTL / 2).acquire().await?),
            "forgotten" => Box::new(std::mem::ManuallyDrop::new(lock.acquire().await?)),
            "reader" => Box::new(client.rw_lock("k").ttl(TTL).read().await?),
            "writer" => Box::new(client.rw_lock("k").ttl(TTL).write().await?),
            "permit" => Box::new(client.semaphore("k", 2).ttl(TTL).acquire().await?),
            "several" => Box::new(client.lock_all(["k", "k2"]).ttl(TTL).acquire().await?),
            "leader" => Box::new(client.election("k").ttl(TTL).campaign().await?),
            "blocking-task" => {
                hold_beyond_the_tasks(lock.acquire().await?).await;
                return self.work().await;
            }
            "attribute" => return self.under_attribute().await,
            "lingering" => return self.lingering().await,
            "once" => return self.once().await,
            "finish" => return self.finishing().await,
            "finish-once" => return self.finishing_once().await,
            other => panic!("no such kind: {other}"),
        };
        self.work().await
    }

    #[distributed_lock(key = "k", using = self.client, ttl = TTL)]
    async fn lingering(self) -> Result<(), Error> {
        self.work().await
    }

    #[distributed_lock(key = "k", using = self.client, ttl = TTL, on_cancel = drop)]
    async fn under_attribute(self) -> Result<(), Error> {
        self.work().await
    }

    #[run_once(key = "k", keep = "24h", on_error = retry, using = self.client, ttl = TTL, on_cancel = drop)]
    async fn once(self) -> Result<(), Error> {
        self.work().await
    }

    #[distributed_lock(key = "k", using = self.client, ttl = TTL, on_cancel = finish)]
    async fn finishing(self) -> Result<(), Error> {
        let _nested = self.client.lock("k2").ttl(TTL).acquire().await?;
        self.work().await
    }

    #[run_once(
        key = "k",
        keep = "24h",
        on_error = retry,
        using = self.client,
        ttl = TTL
    )]
    #[distributed_lock(key = "k2", using = self.client, ttl = TTL)]
    async fn finishing_once(self) -> Result<(), Error> {
        self.work().await
    }

    async fn work(&self) -> Result<(), Error> {
        crate::report("holds");
        HOLDS.notify_one();
        match &*self.end {
            "return" | "ended-task" => Ok(()),
            "error" => Err(Error::Closed),
            // It unwinds like any panic, and prints nothing.
            "panic" => std::panic::resume_unwind(Box::new("the job has a bug")),
            _ => pending().await,
        }
    }
}

/// Moves `guard` to a blocking thread, which drops it only when the runtime drops its tasks.
async fn hold_beyond_the_tasks(guard: tairlock::LockGuard) {
    let ((alive, ended), (begun, has_begun)) = (oneshot::channel::<()>(), oneshot::channel());
    tokio::task::spawn_blocking(move || {
        let _guard = guard;
        _ = begun.send(());
        _ = ended.blocking_recv();
    });
    has_begun.await.expect("a thread");
    tokio::spawn(async move {
        let _alive = alive;
        pending::<()>().await;
    });
}
