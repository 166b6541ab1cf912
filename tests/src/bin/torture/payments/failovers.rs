//! `--failovers`: services with and without `confirm` go through the same fault of a deployment.

use std::{
    sync::atomic::{AtomicBool, Ordering::Relaxed},
    thread,
    time::{Duration, Instant},
};

use tairlock_offline::random::Random;

use super::{
    audit::Audit,
    fleet::Fleet,
    holders::Holders,
    log::{DebitResult, Entry, Log, Route},
    servers::{
        Fault, Outcome, Servers, TAG, cluster::InCluster, endpoint::BehindEndpoint,
        sentinels::UnderSentinels,
    },
    settings::{DEFAULT, Mishaps, Settings, Times},
    traffic::Traffic,
};
use crate::{
    plan::{Kind, SERVERS, shuffled},
    round::history_folder,
};

/// With this TTL, a running payment outlasts a failover. Most faults begin in the bank's delay.
const TIMES: Times = Times {
    ttl: Some(Duration::from_secs(30)),
    wait: Some(Duration::from_secs(15)),
    connect: None,
    bank_delay: Duration::from_millis(250),
};

/// The service with the default sets no option either.
const DEFAULT_TIMES: Times = Times { ttl: None, wait: None, ..TIMES };

/// The TTL with `--duplicates`. No lock expires during a round, so only a release can free it.
const LONG_TTL: Duration = Duration::from_secs(130);

struct Deployment {
    name: &'static str,
    start: fn(Kind, Fault) -> Outcome<Box<dyn Servers>>,
    /// The first form is the control: it shows how soon any client can go on, and that the faults
    /// can double a payment. The others must lose nothing.
    forms: &'static [&'static str],
    /// The faults that it has besides [`FAULTS`].
    more_faults: &'static [(&'static str, Fault)],
}

const DEPLOYMENTS: [Deployment; 3] = [
    Deployment {
        name: "sentinels",
        start: UnderSentinels::start,
        forms: &["none", "connected-of:2", DEFAULT],
        more_faults: &[(
            "partition, clients with the old primary",
            Fault::Partition { clients_reach_both: false },
        )],
    },
    Deployment {
        name: "cluster",
        start: InCluster::start,
        forms: &["none", "degrading:1", DEFAULT],
        more_faults: &[],
    },
    Deployment {
        name: "endpoint",
        start: BehindEndpoint::start,
        forms: &["none", "degrading:1:8s", DEFAULT],
        more_faults: &[],
    },
];

const FAULTS: [(&str, Fault); 7] = [
    ("planned failover", Fault::Planned),
    ("crash", Fault::Crash),
    ("silent machine", Fault::SilentMachine),
    ("partition, clients on both sides", Fault::Partition { clients_reach_both: true }),
    ("killed replica", Fault::KilledReplica),
    ("silent replica", Fault::SilentReplica),
    ("loading replica", Fault::LoadingReplica),
];

/// The time for which payments go on before a fault, and after it.
const CALM: Duration = Duration::from_secs(2);

/// Plays `rounds` rounds of each fault whose name, such as `cluster: crash`, contains `only`.
/// Returns whether all forms but the control have lost nothing, and have always resumed.
#[expect(clippy::print_stdout, reason = "the result")]
pub(crate) fn run(rounds: usize, seed: u64, only: &str, duplicates: bool) -> bool {
    let names: Vec<_> = DEPLOYMENTS.iter().flat_map(Deployment::faults).map(|it| it.0).collect();
    if !names.iter().any(|name| name.contains(only)) {
        println!("no fault is called {only:?}; choose one of {names:?}");
        return false;
    }
    let (kinds, mut is_clean) = (shuffled(SERVERS, &mut Random::new(seed)), true);
    for mut deployment in DEPLOYMENTS {
        if duplicates {
            // The control promises neither a single payment nor free keys.
            deployment.forms = &deployment.forms[deployment.forms.len() - 1..];
        }
        let faults: Vec<_> = deployment.faults().filter(|it| it.0.contains(only)).collect();
        let mut totals: Vec<Option<Audit>> = deployment.forms.iter().map(|_| None).collect();
        for kind in kinds.iter().cycle().take(rounds) {
            for (name, fault) in &faults {
                let audits = deployment.play(*kind, *fault, duplicates).unwrap_or_else(|error| {
                    println!("{name}; {}; FAILED: {error}", kind.0);
                    is_clean = false;
                    Vec::new()
                });
                for (at, (audit, service)) in audits.into_iter().enumerate() {
                    println!("{name}; {}; {}: {audit}; {service}", kind.0, deployment.forms[at]);
                    totals[at].get_or_insert_default().add(audit);
                }
            }
        }
        for (form, total) in deployment.forms.iter().zip(&totals) {
            let Some(total) = total else { continue };
            let verdict = if total.losses.is_empty() { "lost nothing" } else { "lost writes" };
            println!("{}: `{form}` {verdict}: {total}", deployment.name);
            is_clean &= *form == "none" || total.losses.is_empty();
        }
    }
    is_clean
}

impl Deployment {
    fn faults(&self) -> impl Iterator<Item = (String, Fault)> {
        let all = FAULTS.iter().chain(self.more_faults);
        all.map(|(name, fault)| (format!("{}: {name}", self.name), *fault))
    }

    /// Returns the audit of each form, and what its customers have noticed.
    fn play(&self, kind: Kind, fault: Fault, duplicates: bool) -> Outcome<Vec<(Audit, String)>> {
        let (mut servers, folder) = ((self.start)(kind, fault)?, history_folder()?);
        let (mishaps, instances) =
            if duplicates { (Mishaps::Duplicates, 2) } else { (Mishaps::None, 1) };
        let times_of = |form: &str| match form {
            _ if duplicates => Times { ttl: Some(LONG_TTL), ..TIMES },
            DEFAULT => DEFAULT_TIMES,
            _ => TIMES,
        };
        let open = |form: &&str| {
            let settings = Settings {
                url: servers.url(),
                prefix: format!("{TAG}{form}:"),
                form: (*form).into(),
                log: folder.path().join(form),
                times: times_of(form),
                mishaps,
            };
            (Traffic::default(), Fleet::start(settings.clone(), instances), settings)
        };
        let shops: Vec<_> = self.forms.iter().map(open).collect();
        let await_service = |since| {
            shops.iter().try_for_each(|(traffic, _, it)| traffic.await_service(&it.form, since))
        };
        let is_over = AtomicBool::new(false);
        let holders = duplicates.then(|| Holders::new(&shops[0].2));
        let (began, freed) = thread::scope(|scope| -> Outcome<_> {
            let _stop = Stop(&is_over);
            shops.iter().for_each(|(traffic, fleet, _)| traffic.spawn(scope, fleet, &is_over));
            holders.iter().for_each(|it| it.spawn(scope, &is_over));
            await_service(Instant::now() + CALM)?;
            let began = Instant::now();
            servers.inject(fault)?;
            let ended = Instant::now();
            await_service(ended + CALM)?;
            let resumed = shops[0].0.resumed_at(ended).unwrap_or(ended);
            Ok((began, holders.as_ref().map(|it| it.await_free_keys(resumed)).transpose()?))
        })?;
        let freed = freed.map(|it| format!(", keys free within {it:.1?}")).unwrap_or_default();
        let results = shops.iter().map(|(traffic, _, settings)| {
            let (failed, pause) = (traffic.failures(), traffic.longest_pause(began).as_secs_f64());
            Ok((audit(settings)?, format!("{failed} failed, longest pause {pause:.1} s{freed}")))
        });
        results.collect()
    }
}

/// Repeats every payment that may have had an effect, at a new instance that never knew the old primary.
///
/// Unknown outcomes are only counted, because a dead primary cannot tell which records it took along.
fn audit(settings: &Settings) -> Outcome<Audit> {
    let debited = Log::read(&settings.log).into_iter().filter_map(|entry| match entry {
        Entry::DebitEnded { result: DebitResult::Refused, .. } => None,
        Entry::DebitEnded { payment, .. } if Route::of(payment).runs_once() => Some(payment),
        Entry::Charged { payment, .. } if settings.mishaps == Mishaps::Duplicates => Some(payment),
        _ => None,
    });
    let fleet = Fleet::start(Settings { form: "none".into(), ..settings.clone() }, 1);
    let audit = Audit::after_repeating(&Vec::from_iter(debited), &fleet, settings)?;
    if audit.failures.is_empty() { Ok(audit) } else { Err(audit.failures.join("\n").into()) }
}

/// Ends the payments, even if a fixture panics.
struct Stop<'a>(&'a AtomicBool);

impl Drop for Stop<'_> {
    fn drop(&mut self) {
        self.0.store(true, Relaxed);
    }
}
