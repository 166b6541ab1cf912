//! `--payments`: HTTP services take payments from customers who retry, while deployments, networks and servers fail.

use std::{
    panic::{AssertUnwindSafe, catch_unwind, resume_unwind},
    path::Path,
    thread,
    time::{Duration, Instant},
};

use tairlock_offline::random::Random;
use tairlock_tests::{deployment::Error, server::Builder};

use super::{
    audit::Audit,
    customers::Customers,
    fleet::Fleet,
    log::{Entry, Log},
    pause,
    servers::{Outcome, primary::Primary},
    settings::{Mishaps, Settings, Times},
};
use crate::{
    plan::{SERVERS, shuffled},
    round::history_folder,
};

/// The most payments of one round. Each round has new servers, and every fault.
const ROUND: u64 = 2_000;

const TTL: Duration = Duration::from_secs(2);
const TIMES: Times = Times {
    ttl: Some(TTL),
    wait: None,
    connect: Some(Duration::from_secs(10)),
    bank_delay: Duration::from_millis(25),
};

#[derive(Clone, Copy, Debug)]
enum Fault {
    RollingRestart,
    Crash,
    ShortOutage,
    /// It outlasts the leases, and the time for which a call tries to store its result.
    LongOutage,
    /// Commands arrive long after their senders have given up.
    Stall,
    RestartInOutage,
    Failover,
}

const FAULTS: [Fault; 8] = [
    Fault::RollingRestart,
    Fault::Crash,
    Fault::ShortOutage,
    Fault::LongOutage,
    Fault::Stall,
    Fault::RestartInOutage,
    Fault::Failover,
    Fault::Failover,
];

/// Takes `payments` on the servers whose name contains `only`. Returns whether no promise was broken.
#[expect(clippy::print_stdout, reason = "the result")]
pub(crate) fn run(payments: u64, seed: u64, only: &str, is_planted: bool) -> bool {
    let (began, mut random) = (Instant::now(), Random::new(seed));
    let servers = shuffled(SERVERS, &mut random);
    let mut servers = servers.iter().filter(|(name, _)| name.contains(only)).cycle();
    for round in 0..payments.div_ceil(ROUND) {
        let Some((name, server)) = servers.next() else {
            println!("no server is called {only:?}; choose one of {:?}", SERVERS.map(|it| it.0));
            return false;
        };
        let folder = history_folder().expect("a folder");
        let (path, count) =
            (folder.path().join("ledger.jsonl"), ROUND.min(payments - round * ROUND));
        let audit =
            play(count, *server, &path, is_planted, &mut random).expect("the servers recover");
        println!("{:6.1} {name}: {audit}", began.elapsed().as_secs_f64());
        let violations = audit.violations();
        if !violations.is_empty() {
            println!("{}", violations.join("\n"));
            if !is_planted {
                println!("seed {seed}; the log is in {}", folder.keep().display());
            }
            return false;
        }
    }
    println!("{payments} payments, no violation");
    true
}

fn play(
    count: u64,
    server: fn() -> Builder,
    path: &Path,
    is_planted: bool,
    random: &mut Random,
) -> Outcome<Audit> {
    let (log, mut primary) = (Log::open(path), Primary::start(server)?);
    let settings = Settings {
        url: primary.url(),
        prefix: String::new(),
        form: "1".into(),
        log: path.into(),
        times: TIMES,
        mishaps: if is_planted { Mishaps::ForgottenRecords } else { Mishaps::FailingBodies },
    };
    let mut fleet = Fleet::start(settings.clone(), 3);
    let customers = Customers::new(count, fleet.addresses(), &log);
    let (faults, seed) = (shuffled(FAULTS, random), random.next());
    let mut make_trouble = || {
        // The planted fault needs no help.
        for (nth, fault) in (1..).zip(faults).filter(|_| !is_planted) {
            // By progress and not by time, so that each fault meets payments on a machine of any speed.
            let share = |nth: u64| count * nth / FAULTS.len() as u64;
            customers.admit(share(nth));
            while customers.begun() < share(nth - 1).midpoint(share(nth)) {
                pause(Duration::from_millis(20));
            }
            log.append(&Entry::Fault(format!("{fault:?}")));
            inject(fault, &mut primary, &mut fleet, &log)?;
        }
        Ok::<_, Error>(())
    };
    thread::scope(|scope| {
        scope.spawn(|| customers.pay(seed));
        // If a fixture fails, the customers would wait for the rest of their payments for ever.
        let trouble = catch_unwind(AssertUnwindSafe(&mut make_trouble));
        if matches!(trouble, Ok(Ok(()))) {
            customers.admit(count)
        } else {
            customers.dismiss()
        }
        trouble.unwrap_or_else(|panic| resume_unwind(panic))
    })?;
    // After a graceful shutdown, no result is waiting to be stored.
    fleet.restart_all();
    Audit::after_repeating(&Vec::from_iter(0..count), &fleet, &settings)
}

fn inject(fault: Fault, primary: &mut Primary, fleet: &mut Fleet, log: &Log) -> Result<(), Error> {
    let outage = |primary: &Primary, time| {
        primary.endpoint().cut();
        pause(time);
        primary.endpoint().mend();
    };
    match fault {
        Fault::RollingRestart => fleet.restart_all(),
        Fault::Crash => log.append(&Entry::Killed { process: fleet.crash() }),
        Fault::ShortOutage => outage(primary, TTL / 8),
        Fault::LongOutage => outage(primary, TTL * 3),
        Fault::Stall => {
            primary.endpoint().stall();
            pause(TTL);
            primary.endpoint().mend();
        }
        Fault::RestartInOutage => {
            primary.endpoint().cut();
            fleet.restart(|| outage(primary, TTL));
        }
        Fault::Failover => {
            for payment in primary.fail_over()? {
                log.append(&Entry::LostInFailover { payment });
            }
        }
    }
    Ok(())
}
