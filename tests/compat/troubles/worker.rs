//! `trouble-worker async|blocking TROUBLE MANUAL` makes the calls of one row, and judges them.
//!
//! Its clients take their settings from the environment. It prints a line when they are connected, and begins when its input
//! ends. The same source is built against earlier releases.
#![expect(clippy::print_stdout, reason = "the runner reads the results")]
#![expect(clippy::disallowed_methods, reason = "it plays arrivals, work and a blocked executor")]

mod asynchronous;
mod blocking;
mod table;

use std::{
    env, fs, io,
    pin::pin,
    process::ExitCode,
    task::{Context, Poll, Waker},
    thread,
    time::{Duration, Instant},
};

use anyhow::{Context as _, Result, bail};
use table::{CLIENTS, END, ONSET, Row, Trouble, Work, ms};
use tokio::time::{sleep, sleep_until};

type Calls = Vec<(Duration, Work, u32)>;

fn main() -> Result<ExitCode> {
    let arguments: Vec<_> = env::args().skip(1).collect();
    let [driver, trouble, manual] = &arguments[..] else { bail!("expected three arguments") };
    let trouble = Trouble::ALL.into_iter().find(|it| format!("{it:?}") == *trouble);
    let trouble = trouble.context("no such trouble")?;
    let calls = trouble.calls(env::var_os("TAIRLOCK_QUORUM").is_some());
    let row =
        if driver == "async" { in_tasks(trouble, calls) } else { on_threads(trouble, calls) }?;
    let verdict = row.judge(trouble, &fs::read_to_string(manual)?);
    let (Ok(text) | Err(text)) = &verdict;
    println!("{text}");
    Ok(if verdict.is_ok() { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

/// Leads the address that sentinels or a cluster announce through the runner's relay.
fn relayed(host: &str, port: u16) -> (String, u16) {
    let relay = env::var(format!("RELAY_{port}")).ok().and_then(|it| it.parse().ok());
    (host.to_owned(), relay.unwrap_or(port))
}

fn await_start() -> Result<Instant> {
    println!("connected");
    io::read_to_string(io::stdin())?;
    // A campaign has no deadline.
    thread::spawn(|| {
        thread::sleep(END * 4);
        println!("some calls have not ended");
        std::process::exit(1);
    });
    Ok(Instant::now())
}

#[tokio::main(flavor = "current_thread")]
async fn in_tasks(trouble: Trouble, calls: Calls) -> Result<Row> {
    let (mut clients, mut tasks, mut row) = (Vec::new(), Vec::new(), Row::default());
    for _ in 0..CLIENTS {
        clients.push(tairlock::Client::builder().env().address_map(relayed).build().await?);
    }
    let began = await_start()?;
    if trouble == Trouble::BlockedExecutor {
        tokio::spawn(async move {
            sleep(ONSET).await;
            while began.elapsed() < END {
                thread::sleep(trouble.time());
                // All tasks that are ready get their turn, so none is polled later than that.
                sleep(ms(50)).await;
            }
        });
    }
    for (at, work, number) in calls {
        let client = clients[(number % CLIENTS) as usize].clone();
        let call = async move {
            sleep_until((began + at).into()).await;
            asynchronous::calls::make(client, work, number, trouble.wait()).await
        };
        tasks.push((work, tokio::spawn(call)));
    }
    for (work, task) in tasks {
        row.record(work, task.await?);
    }
    Ok(row)
}

fn on_threads(trouble: Trouble, calls: Calls) -> Result<Row> {
    let connect = |_| tairlock_sync::Client::builder().env().address_map(relayed).build();
    let clients = (0..CLIENTS).map(connect).collect::<Result<Vec<_>, _>>()?;
    let (began, mut threads, mut row) = (await_start()?, Vec::new(), Row::default());
    for (at, work, number) in calls.into_iter().filter(|(_, work, _)| *work != Work::Request) {
        thread::sleep(at.saturating_sub(began.elapsed()));
        let client = clients[(number % CLIENTS) as usize].clone();
        let call = move || {
            let call = pin!(blocking::calls::make(client, work, number, trouble.wait()));
            call.poll(&mut Context::from_waker(Waker::noop()))
        };
        threads.push((work, thread::spawn(call)));
    }
    for (work, thread) in threads {
        let Ok(Poll::Ready(end)) = thread.join() else { bail!("a call of {work:?} has not ended") };
        row.record(work, end);
    }
    Ok(row)
}
