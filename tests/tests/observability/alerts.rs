//! The shipped alert rules, as `promtool` evaluates them on the scrapes of real incidents.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    process::Command,
    time::Duration,
};

use serde_json::{Value, json};
use tairlock::{
    Client, Confirm, Error, LockGuard, LossReason, OnceAttempt, Operation,
    testing::{Fault, TestStore},
};
use tairlock_tests::{binaries::Binary, jobs::Jobs as _};

use crate::{recorder, scrape};

const RULES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../docs/reference/alerts.yml");

/// Each incident, and the alerts at the next scrape. The flag is whether those also fire if
/// Prometheus has never seen the instance before.
const INCIDENTS: [(&str, &[&str], bool); 10] = [
    ("bank times out", &["OutcomeUnknown"], true),
    ("retry after a crash", &["OutcomeUnknown"], true),
    ("key vanishes", &["LeaseLost"], true),
    ("outage of a lock", &["ServerFails"], true),
    ("outage of a run", &["ServerFails"], true),
    ("outage of an update", &["ServerFails"], true),
    ("replica is gone", &["ReplicasLag"], true),
    ("short outage", &["RenewalFails", "RenewalLate"], false),
    ("lock stays busy", &["LockContended"], true),
    ("conflicts", &["ValueContended"], false),
];

// The alerts whose incidents need real servers, and happen in other tests.
const DEGRADED: &str = "ConfirmationDegraded";
pub(crate) const PAUSE: &str = "ReplicaPause";
pub(crate) const UNHEALTHY: &str = "Unhealthy";
pub(crate) const LISTING_FAILS: &str = "ListingFails";
pub(crate) const MEMBER_FAILS: &str = "QuorumMemberFails";
const OVERDUE: &str = "PaymentOverdue";

/// The value of each series.
pub(crate) type Scrape = BTreeMap<String, String>;

/// A process of a service. All share one recorder, so each has its own name in the metrics.
#[derive(Clone)]
struct Instance {
    client: Client,
    name: &'static str,
}

impl Instance {
    fn new(store: &TestStore, name: &'static str) -> Self {
        Self { client: store.machine(name), name }
    }

    async fn lock(&self) -> Result<LockGuard, Error> {
        self.client.lock("order").name(self.name).acquire().await
    }

    async fn pay(&self, key: &str, times_out: bool) -> Result<(), Error> {
        let body = async |attempt: OnceAttempt| {
            attempt.mark_unknown();
            if times_out { Err(Error::NoDefaultClient) } else { self.restock().await }
        };
        self.client.job(key).name(self.name).run(body).await
    }

    async fn restock(&self) -> Result<(), Error> {
        let add = |left: &mut u32| {
            *left += 1;
            Ok(())
        };
        self.client.versioned("stock").name(self.name).update_or(0, add).await
    }

    /// Holds a lock through two renewals, and makes a payment and its replay.
    async fn serve(&self, store: &TestStore) {
        let guard = store.run(self.lock()).await.expect("a free lock");
        store.advance(Duration::from_secs(8)).await;
        assert!(store.run(guard.release()).await.expect("a reply").was_held());
        for _ in 0..2 {
            store.run(self.pay(self.name, false)).await.expect("a payment");
        }
    }

    /// Releases a lock in each of these `minutes`, and returns their scrapes.
    async fn serve_for(&self, store: &TestStore, minutes: usize) -> Vec<Scrape> {
        let mut scrapes = Vec::new();
        for _ in 0..minutes {
            drop(store.run(self.lock()).await.expect("a free lock"));
            store.advance(Duration::from_secs(60)).await;
            scrapes.push(self.scrape());
        }
        scrapes
    }

    async fn suffer(&self, store: &TestStore, incident: &str) {
        if incident.starts_with("outage") {
            store.inject(Fault::outage());
        }
        match incident {
            "bank times out" | "outage of a run" => _ = store.run(self.pay("k", true)).await,
            "retry after a crash" => {
                // Without a name, the run is in the metrics of no instance.
                let crashed = store.machine("never scraped").job::<()>("k");
                let body = async |attempt: OnceAttempt| {
                    attempt.mark_unknown();
                    Err(Error::NoDefaultClient)
                };
                _ = store.run(crashed.run(body)).await;
                _ = store.run(self.pay("k", false)).await;
            }
            "key vanishes" => {
                let _guard = store.run(self.lock()).await;
                store.lose("order", LossReason::KeyMissing);
                store.advance(Duration::from_secs(1)).await;
            }
            "outage of a lock" => _ = store.run(self.lock()).await,
            "outage of an update" => _ = store.run(self.restock()).await,
            "replica is gone" => {
                store.set_replicas(0);
                let lock = self.client.lock("order").name(self.name).confirm(Confirm::replicas(1));
                _ = store.run(lock.acquire()).await;
            }
            "short outage" => {
                let _guard = store.run(self.lock()).await;
                store.inject(Fault::outage());
                store.advance(Duration::from_secs(9)).await;
                store.heal();
                store.advance(Duration::from_secs(1)).await;
            }
            "lock stays busy" => {
                let _elsewhere = store.hold("order");
                _ = store.run(self.lock()).await;
            }
            "conflicts" => {
                store.inject(Fault::conflict().times(2));
                _ = store.run(self.restock()).await;
            }
            other => panic!("no such incident: {other}"),
        }
    }

    fn scrape(&self) -> Scrape {
        let (text, own) = (scrape::text(), format!("name=\"{}\"", self.name));
        let samples =
            text.lines().filter(|it| it.contains(&own)).filter_map(|it| it.rsplit_once(' '));
        samples
            .map(|(series, value)| (series.replace(&own, "name=\"shop\""), value.into()))
            .collect()
    }
}

/// Returns a test for `promtool`. Each scrape is repeated for its number of minutes. Each check has
/// a query for alerts, its minute, and all that it must find.
pub(crate) fn case(
    name: &str,
    scrapes: &[(&Scrape, usize)],
    checks: &[(&str, u32, &[&str])],
) -> Value {
    let all: BTreeSet<_> = scrapes.iter().flat_map(|(scrape, _)| scrape.keys()).collect();
    let input = all.into_iter().map(|series| {
        let values = scrapes.iter().flat_map(|(scrape, minutes)| {
            vec![scrape.get(series).map_or("stale", String::as_str); *minutes]
        });
        json!({ "series": series, "values": Vec::from_iter(values).join(" ") })
    });
    let checks = checks.iter().map(|(query, minute, alerts)| {
        let sample =
            |it| json!({ "labels": format!("{{alertname=\"Tairlock{it}\"}}"), "value": 1 });
        json!({
            "expr": format!("group by (alertname) ({query}) # {name}"),
            "eval_time": format!("{minute}m"),
            "exp_samples": Vec::from_iter(alerts.iter().map(sample)),
        })
    });
    json!({
        "interval": "1m",
        "input_series": Vec::from_iter(input),
        "promql_expr_test": Vec::from_iter(checks),
    })
}

pub(crate) const NOW: &str = "ALERTS{alertstate='firing'}";
pub(crate) const EVER: &str = "last_over_time(ALERTS{alertstate='firing'}[1h])";

pub(crate) fn evaluate(cases: &[Value]) {
    let promtool = Binary::Promtool.find().unwrap_or_else(|error| panic!("{error}"));
    let file = tempfile::NamedTempFile::new().expect("a file");
    fs::write(&file, json!({ "rule_files": [RULES], "tests": cases }).to_string())
        .expect("a write");
    let ran = Command::new(promtool).args(["test", "rules"]).arg(file.path()).output();
    let ran = ran.expect("promtool runs");
    assert!(
        ran.status.success(),
        "{}",
        String::from_utf8_lossy(&[ran.stdout, ran.stderr].concat())
    );
}

#[tokio::test]
async fn each_rule_fires_at_the_first_incident_and_ends_after_it() {
    recorder::listen();
    let (mut cases, mut fired) = (
        Vec::new(),
        BTreeSet::from([
            "LockNotReleased",
            OVERDUE,
            DEGRADED,
            PAUSE,
            UNHEALTHY,
            LISTING_FAILS,
            MEMBER_FAILS,
        ]),
    );
    for (incident, alerts, fires_unseen) in INCIDENTS {
        let store = TestStore::new();
        let instance = Instance::new(&store, incident);
        instance.serve(&store).await;
        let before = instance.scrape();
        instance.suffer(&store, incident).await;
        let after = instance.scrape();
        let checks = [(EVER, 5, &[][..]), (NOW, 6, alerts), (NOW, 12, &[])];
        cases.push(case(incident, &[(&before, 6), (&after, 7)], &checks));
        if fires_unseen {
            cases.push(case(incident, &[(&Scrape::new(), 6), (&after, 7)], &checks));
        }
        fired.extend(alerts);
    }
    let store = TestStore::new();
    let stuck = Instance::new(&store, "stuck holder");
    let _guard = store.run(stuck.lock()).await;
    let checks = [(EVER, 14, &[][..]), (NOW, 15, &["LockNotReleased"])];
    cases.push(case(stuck.name, &[(&stuck.scrape(), 16)], &checks));
    evaluate(&cases);

    let rules = fs::read_to_string(RULES).expect("the rules");
    let shipped = rules.lines().filter_map(|line| line.trim().strip_prefix("- alert: Tairlock"));
    assert_eq!(BTreeSet::from_iter(shipped), fired, "each rule needs an incident");
}

#[tokio::test]
async fn no_rule_fires_in_a_rolling_restart() {
    recorder::listen();
    let (store, mut scrapes) = (TestStore::new(), Vec::new());
    let [old, new] = ["old instance", "new instance"].map(|name| Instance::new(&store, name));
    // Each scrape finds a lock held, but never the same one.
    for _ in 0..10 {
        old.serve(&store).await;
        let _guard = store.run(old.lock()).await;
        scrapes.push(old.scrape());
    }
    // The shutdown meets a payment in progress, a waiter, and a new caller.
    let elsewhere = store.hold("order");
    store.inject(Fault::slow(Duration::from_millis(900)).on("stock").during(Operation::Write));
    let busy = old.clone();
    let calls = tokio::spawn(async move { tokio::join!(busy.pay("last", false), busy.lock()) });
    store.advance(Duration::from_millis(100)).await;
    let stop = async {
        tokio::join!(old.client.shutdown(Duration::from_secs(15)), old.pay("late", false))
    };
    let ends = (store.run(stop).await, calls.await.expect("no panic"));
    assert!(matches!(ends, ((true, Err(Error::Closed)), (Ok(()), Err(Error::Closed)))), "{ends:?}");
    drop(elsewhere);
    new.serve(&store).await;
    scrapes.extend([old.scrape(), Scrape::new(), new.scrape()]);
    let scrapes: Vec<_> = scrapes.iter().map(|scrape| (scrape, 2)).collect();
    evaluate(&[case("a rolling restart", &scrapes, &[(EVER, 30, &[])])]);
}

#[tokio::test]
async fn hung_lock_alerts_while_others_of_its_name_are_released() {
    recorder::listen();
    let store = TestStore::new();
    let instance = Instance::new(&store, "one hung order");
    let hung = store.run(instance.client.lock("hung").name(instance.name).acquire()).await;
    let mut scrapes = instance.serve_for(&store, 32).await;
    drop(hung);
    let _young = store.run(instance.client.lock("young").name(instance.name).acquire()).await;
    scrapes.extend(instance.serve_for(&store, 2).await);
    let checks = [(EVER, 28, &[][..]), (NOW, 31, &["LockNotReleased"]), (NOW, 33, &[])];
    evaluate(&[case(instance.name, &each_minute(&scrapes), &checks)]);
}

/// An election and a lock share their name in the metrics if neither has been given one.
#[tokio::test]
async fn leader_beside_locks_of_its_name_raises_no_alert() {
    recorder::listen();
    let store = TestStore::new();
    let instance = Instance::new(&store, "healthy leader");
    let election = instance.client.election("leader").name(instance.name);
    let _term = store.run(election.campaign()).await.expect("no rival");
    let scrapes = instance.serve_for(&store, 40).await;
    evaluate(&[case(instance.name, &each_minute(&scrapes), &[(EVER, 39, &[])])]);
}

/// Returns a scrape for each minute of a counter that grows in the minutes for which `grows` holds.
fn counter(series: &str, grows: impl Fn(usize) -> bool) -> Vec<Scrape> {
    let count = |minute| (0..=minute).filter(|it| grows(*it)).count().to_string();
    (0..60).map(|minute| Scrape::from([(series.into(), count(minute))])).collect()
}

fn each_minute(scrapes: &[Scrape]) -> Vec<(&Scrape, usize)> {
    scrapes.iter().map(|scrape| (scrape, 1)).collect()
}

#[test]
fn restart_of_the_servers_is_quiet_and_a_dead_replica_alerts() {
    let [restart, death] = [6..11, 6..30]
        .map(|away| counter("tairlock_degraded_confirmations_total", |it| away.contains(&it)));
    let checks = [(EVER, 15, &[][..]), (NOW, 16, &[DEGRADED]), (NOW, 36, &[])];
    evaluate(&[
        case("a restart", &each_minute(&restart), &[(EVER, 59, &[])]),
        case("a dead replica", &each_minute(&death), &checks),
    ]);
}

#[test]
fn only_the_unknown_outcome_of_the_recipes_payment_is_quiet() {
    let rows = [
        ("shop", "pay", "unknown", &[][..]),
        ("shop", "pay", "overtaken", &["OutcomeUnknown"]),
        ("shop", "pay", "blocked", &["OutcomeUnknown"]),
        ("shop", "refund", "unknown", &["OutcomeUnknown"]),
        ("without the recipe", "pay", "unknown", &["OutcomeUnknown"]),
    ];
    evaluate(&rows.map(|(job, name, outcome, alerts)| {
        let series =
            format!("tairlock_runs_total{{job='{job}',name='{name}',outcome='{outcome}'}}");
        let mut scrapes = counter(&series, |minute| minute == 6);
        for scrape in &mut scrapes {
            scrape.insert("payments_overdue_total{job='shop'}".into(), "0".into());
        }
        // The instance ends while its count is still in the window.
        scrapes[8..].fill(Scrape::new());
        case(&series, &each_minute(&scrapes), &[(EVER, 30, alerts)])
    }));
}

#[test]
fn overdue_payment_pages_from_sweep_to_sweep_until_it_is_closed() {
    let seen = counter("payments_overdue_total", |minute| [6, 12, 18].contains(&minute));
    let mut unseen = seen.clone();
    unseen[..6].fill(Scrape::new());
    let pages = "ALERTS{alertstate='firing',severity='critical'}";
    let mut checks = vec![(EVER, 5, &[][..]), (NOW, 35, &[])];
    checks.extend((6..=24).map(|minute| (pages, minute, &[OVERDUE][..])));
    evaluate(&[seen, unseen].map(|it| case(OVERDUE, &each_minute(&it), &checks)));
}
