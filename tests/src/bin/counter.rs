//! A program that counts: tasks or threads that each add one, so many times, under `#[optimistic_retry]`.

use std::env;

/// `counter <url> <tasks|threads> <programs> <how many> <how often>` prints how often it added one, after all
/// `programs` were there. With `ticks` or `failing-ticks`, it runs a job so often, begins `how many` milliseconds late, and
/// prints how often its body ran.
fn main() {
    let arguments: Vec<String> = env::args().skip(1).collect();
    let [url, kind, programs, many, often] = &arguments[..] else { panic!("{arguments:?}") };
    let number = |text: &str| text.parse::<u64>().expect("a number");
    let (programs, many, often) = (number(programs), number(many), number(often));
    let added = match kind.as_str() {
        "tasks" => in_tasks::run(url, programs, many, often),
        "ticks" | "failing-ticks" => in_ticks::run(url, programs, many, often, kind != "ticks"),
        _ => in_threads::run(url, programs, many, often),
    };
    #[expect(clippy::print_stdout, reason = "it is what the program is for")]
    {
        println!("{added}");
    }
}

mod in_tasks {
    use tairlock::{Client, Error, optimistic_retry};

    #[optimistic_retry(key = "{key}", max_attempts = 100_000, timeout = 60)]
    async fn add(#[value] n: &mut u64, key: &str) -> Result<u64, Error> {
        *n += 1;
        Ok(*n)
    }

    #[tokio::main]
    pub(super) async fn run(url: &str, programs: u64, many: u64, often: u64) -> u64 {
        let client = Client::connect(url).await.expect("a server");
        tairlock::set_default(client.clone()).expect("the first");
        add("programs").await.expect("there is one");
        let there = client.versioned::<u64>("programs");
        while there.read().await.expect("read").expect("a number").value < programs {}
        let task = move || async move {
            for _ in 0..often {
                add("n").await.expect("added");
            }
            often
        };
        let tasks: Vec<_> = (0..many).map(|_| tokio::spawn(task())).collect();
        let mut added = 0;
        for task in tasks {
            added += task.await.expect("a task");
        }
        added
    }
}

mod in_threads {
    use std::thread;

    use tairlock_sync::{Client, Error, optimistic_retry};

    #[optimistic_retry(key = "{key}", max_attempts = 100_000, timeout = 60)]
    fn add(#[value] n: &mut u64, key: &str) -> Result<u64, Error> {
        *n += 1;
        Ok(*n)
    }

    pub(super) fn run(url: &str, programs: u64, many: u64, often: u64) -> u64 {
        let client = Client::connect(url).expect("a server");
        tairlock_sync::set_default(client.clone()).expect("the first");
        add("programs").expect("there is one");
        let there = client.versioned::<u64>("programs");
        while there.read().expect("read").expect("a number").value < programs {}
        let thread = move || {
            for _ in 0..often {
                add("n").expect("added");
            }
            often
        };
        let threads: Vec<_> = (0..many).map(|_| thread::spawn(thread)).collect();
        threads.into_iter().map(|thread| thread.join().expect("a thread")).sum()
    }
}

mod in_ticks {
    use std::{cell::Cell, thread, time::Duration};

    use tairlock_sync::{Client, Error, run_once};

    const PERIOD: Duration = Duration::from_millis(10);

    fn add(client: &Client, key: &str) -> Result<u64, Error> {
        client.versioned::<u64>(key).timeout(PERIOD * 6_000).update_or(0, |n| {
            *n += 1;
            Ok(*n)
        })
    }

    #[run_once(key = "job:{tick}", keep = "24h", on_error = retry, wait = 60, using = client)]
    fn job(client: &Client, tick: u64, fails: bool, runs: &Cell<u64>) -> Result<u64, Error> {
        runs.set(runs.get() + 1);
        thread::park_timeout(PERIOD / 2);
        if fails { Err(Error::NoDefaultClient) } else { add(client, &format!("runs:{tick}")) }
    }

    pub(super) fn run(url: &str, programs: u64, late: u64, ticks: u64, fails: bool) -> u64 {
        let client = Client::builder().url(url).response_timeout(PERIOD * 6_000).build();
        let (client, runs) = (client.expect("a server"), Cell::new(0));
        add(&client, "programs").expect("added");
        let there = client.versioned::<u64>("programs");
        while there.read().expect("read").expect("a number").value < programs {}
        // The one that fails is the first at a tick, unless it has fallen behind.
        if !fails {
            while client.versioned::<u64>("failed").read().expect("read").is_none() {}
        }
        thread::park_timeout(Duration::from_millis(late));
        for tick in 0..ticks {
            match job(&client, tick, fails, &runs) {
                Err(Error::NoDefaultClient) => _ = add(&client, "failed").expect("added"),
                result => assert_eq!(result.expect("a result"), 1, "tick {tick}"),
            }
            thread::park_timeout(PERIOD);
        }
        runs.get()
    }
}
