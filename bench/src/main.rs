//! The benchmark of tairlock beside the bare commands and other lock libraries.

mod arrivals;
mod held;
mod instructions;
mod placement;
mod process;
mod relay;
mod report;
mod round;
mod scenario;
mod section;
mod servers;
mod subjects;

use std::{env, path::PathBuf, process::Command, time::Duration};

use anyhow::{Context as _, Result, ensure};
use clap::Parser;
use placement::Placement;
use process::{Build, Process};
use report::{Comparison, Measured, Report};
use scenario::Scenario;
use servers::Servers;

/// Measures tairlock beside the bare commands and other lock libraries, and prints Markdown.
#[derive(Parser)]
#[command(bin_name = "bench/run")]
struct Arguments {
    /// Runs only the scenarios whose title contains this text. Can be repeated.
    #[arg(long, value_name = "TEXT")]
    only: Vec<String>,
    /// Runs only the subjects whose name contains this text, as for a profile. Can be repeated.
    #[arg(long, value_name = "TEXT")]
    subject: Vec<String>,
    /// The number of rounds. The subjects take turns in each.
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u8).range(1..))]
    rounds: u8,
    /// The time of one subject in one round. It is five times as long where calls arrive at random
    /// or clients compete, and ten times for a crowd.
    #[arg(long, default_value_t = 400, value_parser = clap::value_parser!(u64).range(10..))]
    millis: u64,
    /// Writes the Markdown, the same figures as JSON, and charts into this folder.
    #[arg(long, value_name = "FOLDER")]
    save: Option<PathBuf>,
    /// Replaces the measured scenarios among the results in this folder, and keeps the others.
    #[arg(long, value_name = "FOLDER", requires = "only")]
    #[arg(conflicts_with_all = ["save", "instructions"])]
    amend: Option<PathBuf>,
    /// Also measures this git revision of tairlock, such as the last release.
    #[arg(long, value_name = "REVISION", conflicts_with = "instructions")]
    beside: Option<String>,
    /// Counts the instructions of a call with valgrind, and measures no time.
    #[arg(long, conflicts_with = "save")]
    instructions: bool,
    /// The job of a process that valgrind runs.
    #[arg(long, hide = true)]
    call: Option<String>,
    /// The job of a process that this program has started.
    #[arg(long, hide = true)]
    hold: Option<String>,
    /// The job of a process that runs the rounds of one subject.
    #[arg(long, hide = true)]
    serve: Option<String>,
    /// The job of a process that runs one round of random arrivals.
    #[arg(long, hide = true)]
    arrive: Option<String>,
    /// The job of a process between clients and a server.
    #[arg(long, hide = true)]
    relay: Option<String>,
}

fn main() -> Result<()> {
    let arguments = Arguments::parse();
    if let Some(job) = &arguments.hold {
        return placement::runtime()?.block_on(held::hold(serde_json::from_str(job)?));
    }
    if let Some(job) = &arguments.relay {
        return relay::run(serde_json::from_str(job)?);
    }
    if let Some(job) = &arguments.call {
        return instructions::call(serde_json::from_str(job)?);
    }
    if let Some(job) = &arguments.serve {
        return process::serve(&serde_json::from_str(job)?);
    }
    if let Some(job) = &arguments.arrive {
        return arrivals::round::run(&serde_json::from_str(job)?);
    }
    let beside = arguments.beside.is_some().then(Build::from_env).transpose()?;
    let beside = beside.as_ref();
    let matches = |name: &str, texts: &[String]| {
        texts.is_empty() || texts.iter().any(|text| name.contains(text))
    };
    let mut scenarios = scenario::all();
    scenarios.retain_mut(|scenario| {
        scenario.subjects.retain(|subject| matches(&subject.name(), &arguments.subject));
        let can_run = !scenario.subjects.is_empty() && scenario.placement.is_possible();
        can_run && matches(&scenario.title, &arguments.only)
    });
    if arguments.instructions {
        return instructions::print(&scenarios);
    }
    let mut report = Report::new()?;
    for mut service in arrivals::service::all() {
        service.subjects.retain(|subject| matches(&subject.name(), &arguments.subject));
        if service.subjects.is_empty() || !matches(&service.title, &arguments.only) {
            continue;
        }
        eprintln!("{}", service.title);
        let time = Duration::from_millis(arguments.millis) * scenario::CONTENDED_STRETCH;
        let measure = || arrivals::measure(&service, arguments.rounds, time, beside);
        report.arrivals.push(Placement::TwoCores.enter(measure)?);
    }
    for scenario in &scenarios {
        eprintln!("{}", scenario.title);
        let servers = scenario.placement.enter(|| scenario.start_servers())?;
        report.comparisons.push(compare(scenario, &servers, &arguments, beside)?);
    }
    if matches(held::TITLE, &arguments.only) {
        let measure =
            || held::measure(|subject| matches(&subject.name(), &arguments.subject), beside);
        report.held = Placement::TwoCores.enter(measure)?;
    }
    let is_empty =
        report.arrivals.is_empty() && report.comparisons.is_empty() && report.held.is_empty();
    ensure!(!is_empty, "no scenario matches; BENCHMARKS.md leads to their titles and subjects");
    print!("{report}");
    if let Some(folder) = &arguments.amend {
        return report.amend(folder)?.save(folder);
    }
    arguments.save.map_or(Ok(()), |folder| report.save(&folder))
}

fn compare(
    scenario: &Scenario,
    servers: &Servers,
    arguments: &Arguments,
    beside: Option<&Build>,
) -> Result<Comparison> {
    let (time, urls) =
        (Duration::from_millis(arguments.millis) * scenario.stretch(), &servers.urls);
    let mut subjects = Vec::new();
    for &subject in &scenario.subjects {
        let job = process::Job { title: scenario.title.clone(), subject, urls: urls.clone() };
        let start = |program: Command| {
            let mut process = Process::start(program, &job)?;
            process.run(scenario.warm_up(time)).context(subject.name()).map(|_| process)
        };
        let callers = start(Command::new(env::current_exe()?))?;
        let other =
            beside.filter(|_| subject.is_own()).map(Build::command).map(start).transpose()?;
        subjects.push((
            callers,
            other,
            Measured { subject, rounds: Vec::new(), beside: Vec::new() },
        ));
    }
    for round in 0..arguments.rounds {
        for (callers, other, Measured { subject, rounds, beside }) in &mut subjects {
            let mut builds = vec![(callers, rounds)];
            builds.extend(other.as_mut().map(|other| (other, beside)));
            // The first one finds the server as another library has left it, so the builds alternate in that place.
            if round % 2 == 1 {
                builds.reverse();
            }
            for (process, rounds) in builds {
                rounds.push(process.run(time).context(subject.name())?);
            }
        }
    }
    let measured: Vec<_> = subjects.into_iter().map(|(.., measured)| measured).collect();
    Ok(Comparison::new(scenario, servers.version()?, &measured, beside))
}
