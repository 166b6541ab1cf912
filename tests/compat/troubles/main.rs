//! Plays the table of mild troubles on real servers, in real time. `tests/troubles` has the flags.
#![expect(clippy::print_stdout, reason = "the table is the result")]

#[path = "../tests/compat/released.rs"]
mod released;
mod servers;
mod table;

use std::{
    env,
    io::{self, BufRead as _, BufReader},
    path::{Path, PathBuf},
    process::{Command, Stdio},
    sync::Mutex,
    thread,
};

use anyhow::{Context as _, Result, bail, ensure};
use servers::{Servers, Shape};
use table::Trouble;
use tairlock_tests::{Server, server::Builder, targets::tair};

/// The deployments, each with its `TAIRLOCK_CONFIRM`: the defaults, and each stated form.
const SETTINGS: [(Shape, Option<&str>); 8] = [
    (Shape::Endpoint, None),
    (Shape::Sentinels, None),
    (Shape::Cluster, None),
    (Shape::Quorum, None),
    (Shape::Endpoint, Some("1")),
    (Shape::Endpoint, Some("degrading:1:60s")),
    (Shape::Sentinels, Some("connected-of:2")),
    (Shape::Cluster, Some("degrading:1")),
];

const MANUAL: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/reference/reliability.md");

/// One trouble on one deployment.
struct Case {
    name: String,
    trouble: Trouble,
    shape: Shape,
    confirm: Option<&'static str>,
    server: fn() -> Builder,
}

impl Case {
    fn all() -> Vec<Self> {
        let (redis, tair): (fn() -> Builder, fn() -> Builder) =
            (Server::redis7, || tair(Server::redis7()));
        let mut cases = Vec::new();
        for trouble in Trouble::ALL {
            for (shape, confirm) in SETTINGS.into_iter().filter(|it| it.0.has(trouble)) {
                for (family, server) in [("Redis", redis), ("Tair", tair)] {
                    let name = format!(
                        "{trouble:?} / {shape:?} / {} / {family}",
                        confirm.unwrap_or("defaults")
                    );
                    cases.push(Self { name, trouble, shape, confirm, server });
                }
            }
        }
        cases
    }

    /// Lets an async and a blocking `program` meet the trouble side by side. Returns whether both rows are clean.
    fn play(&self, program: &Path) -> Result<bool> {
        let (mut servers, mut workers) = (Servers::start(self.shape, self.server)?, Vec::new());
        let drivers: &[&str] = if self.trouble == Trouble::BlockedExecutor {
            &["async"]
        } else {
            &["async", "blocking"]
        };
        for driver in drivers {
            let mut command = Command::new(program);
            command.args([driver, &*format!("{:?}", self.trouble), MANUAL]);
            command.envs(servers.variables()).env("TAIRLOCK_PREFIX", format!("{driver}:"));
            // A backtrace for each error would block the executor.
            command.env("RUST_LIB_BACKTRACE", "0");
            if let Some(confirm) = self.confirm {
                command.env("TAIRLOCK_CONFIRM", confirm);
            }
            let mut worker = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn()?;
            let mut output = BufReader::new(worker.stdout.take().context("no pipe")?);
            ensure!(output.read_line(&mut String::new())? > 0, "the worker has not connected");
            workers.push((driver, worker, output));
        }
        workers.iter_mut().for_each(|(_, worker, _)| worker.stdin = None);
        servers.play(self.trouble)?;
        let mut are_clean = true;
        for (driver, mut worker, output) in workers {
            let (text, is_clean) = (io::read_to_string(output)?, worker.wait()?.success());
            println!(
                "{} {} / {driver}: {}",
                if is_clean { "clean " } else { "FAILED" },
                self.name,
                text.trim_end()
            );
            are_clean &= is_clean;
        }
        Ok(are_clean)
    }
}

/// Plays the `cases` on `jobs` threads, and returns how many are clean.
fn play_all(cases: Vec<Case>, jobs: usize, program: &Path) -> usize {
    let cases = Mutex::new(cases.into_iter());
    let is_clean = |case: &Case| {
        case.play(program)
            .inspect_err(|error| println!("FAILED {}: {error}", case.name))
            .unwrap_or(false)
    };
    let play = || std::iter::from_fn(|| cases.lock().ok()?.next()).filter(is_clean).count();
    thread::scope(|scope| {
        let threads: Vec<_> = (0..jobs).map(|_| scope.spawn(play)).collect();
        threads.into_iter().map(|thread| thread.join().unwrap_or(0)).sum()
    })
}

fn main() -> Result<()> {
    let mut program = PathBuf::from(env!("CARGO_BIN_EXE_trouble-worker"));
    let (mut cases, mut jobs) = (Case::all(), 3);
    let mut arguments = env::args().skip(1);
    while let Some(flag) = arguments.next() {
        match (flag.as_str(), arguments.next()) {
            ("--only", Some(text)) => cases.retain(|case| case.name.contains(&text)),
            ("--jobs", Some(count)) => jobs = count.parse()?,
            ("--revision", Some(revision)) => {
                program = released::build(&revision, "trouble-worker")
            }
            _ => bail!("the flags are --only TEXT, --jobs COUNT and --revision REVISION"),
        }
    }
    let count = cases.len();
    // With any release, five attempts suffice only if each takes far less time than the replica.
    let (alone, others) = cases.into_iter().partition(|it| it.trouble == Trouble::DistantReplica);
    let passed = play_all(others, jobs, &program) + play_all(alone, 1, &program);
    println!("{passed} passed, {} failed", count - passed);
    ensure!(passed == count && count > 0, "the table is not clean");
    Ok(())
}
