//! The alerts of a pause, and of an instance that only checks its health or sweeps.

use std::time::Duration;

use metrics_exporter_prometheus::PrometheusBuilder;
use tairlock_sync::{Client, Confirm, Error};
use tairlock_tests::{HANG_TIMEOUT, Server, deployment::Replicated, real_time::wait_until};
use tracing::Level;

use crate::{
    alerts::{EVER, LISTING_FAILS, NOW, PAUSE, Scrape, UNHEALTHY, case, evaluate},
    recorder, scrape, server, skip_grace_period,
};

/// Runs `minute` for each of the `minutes`, and returns the scrape after each. These series have no
/// name by which tests could share a recorder.
fn scrapes(minutes: u32, mut minute: impl FnMut(u32)) -> Vec<Scrape> {
    let recorder = PrometheusBuilder::new().build_recorder();
    metrics::with_local_recorder(&recorder, tairlock_core::telemetry::describe);
    let scrape = |number| {
        metrics::with_local_recorder(&recorder, || minute(number));
        let text = recorder.handle().render();
        let samples = text
            .lines()
            .filter(|it| it.starts_with("tairlock"))
            .filter_map(|it| it.rsplit_once(' '));
        samples.map(|(series, value)| (series.into(), value.into())).collect()
    };
    (0..minutes).map(scrape).collect()
}

/// Checks that nothing fires up to the minute `quiet`, and `alert` alone in each of the minutes `firing`.
fn assert_lasts(scrapes: &[Scrape], alert: &str, quiet: u32, firing: std::ops::Range<u32>) {
    let (alerts, last) = ([alert], u32::try_from(scrapes.len()).expect("few") - 1);
    let mut checks = vec![(EVER, quiet, &[][..]), (NOW, last, &[])];
    checks.extend(firing.map(|minute| (NOW, minute, &alerts[..])));
    evaluate(&[case(alert, &Vec::from_iter(scrapes.iter().map(|it| (it, 1))), &checks)]);
}

fn connect(server: &Server, confirm: Confirm) -> Client {
    let builder = Client::builder().url(server.url()).confirm(confirm);
    builder.connect_timeout(HANG_TIMEOUT).response_timeout(HANG_TIMEOUT).build().expect("a client")
}

fn probe(client: &Client, is_healthy: bool) {
    if is_healthy {
        wait_until("the check passes", || client.check_health(HANG_TIMEOUT).is_ok());
    } else {
        client.check_health(Duration::from_millis(20)).expect_err("an outage");
    }
}

#[test]
fn dead_server_alerts_throughout_and_one_failed_probe_never() {
    let mut server = Server::redis7().config(["appendonly", "yes"]).start().expect("a server");
    let client = connect(&server, Confirm::none());
    let scrapes = scrapes(95, |minute| {
        match minute {
            3 | 15 => server.kill(),
            4 | 90 => {
                server.restart().expect("a restart");
                wait_until("it reconnects", || client.status("k").is_ok());
            }
            _ => {}
        }
        probe(&client, !matches!(minute, 3 | 15..90));
    });
    assert_lasts(&scrapes, UNHEALTHY, 14, 18..90);
}

#[test]
fn dead_replica_alerts_throughout_and_a_shutdown_never() {
    let mut servers = Replicated::start(Server::redis7, 1).expect("a replica");
    let [old, new] = [(); 2].map(|()| connect(servers.primary(), Confirm::replicas(1)));
    _ = old.shutdown(HANG_TIMEOUT);
    let scrapes = scrapes(35, |minute| match minute {
        0..10 => assert!(matches!(old.check_health(HANG_TIMEOUT), Err(Error::Closed))),
        10 => {
            probe(&new, true);
            servers.replica_mut(0).kill();
        }
        11..30 => probe(&new, false),
        _ => {}
    });
    assert_lasts(&scrapes, UNHEALTHY, 10, 14..30);
}

/// Returns the two gauges of the replicas.
fn gauges() -> Scrape {
    let text = scrape::text();
    let samples = text.lines().filter(|it| it.starts_with("tairlock_replica"));
    samples.filter_map(|it| it.split_once(' ')).map(|(it, n)| (it.into(), n.into())).collect()
}

#[test]
fn pause_has_one_warning_two_gauges_and_an_alert() {
    recorder::listen();
    let mut servers = Replicated::start(Server::redis7, 1).expect("a replica");
    let builder = Client::builder().url(servers.primary().url()).connect_timeout(HANG_TIMEOUT);
    let client = builder.response_timeout(HANG_TIMEOUT).build().expect("a client");
    let lock = |wait| client.lock("paused").wait(wait).acquire().map(drop);
    let expect = |needed: &str, pauses: &str| {
        let gauges = gauges();
        let found = ["tairlock_replicas_needed", "tairlock_replica_pauses"].map(|it| &gauges[it]);
        assert_eq!(found, [needed, pauses]);
        gauges
    };
    // A busy machine can delay the replica, which is a pause of its own.
    lock(HANG_TIMEOUT).expect("a lock");
    let held = client.lock("held").ttl(HANG_TIMEOUT).wait(HANG_TIMEOUT).acquire().expect("a lock");
    let before = expect("1", "0");
    let earlier = recorder::store().events.len();

    servers.replica_mut(0).kill();
    let replica = format!("the replica {} is missing", servers.replica(0).addr());
    let assert_explains = |text: &str| {
        let left = text.split_once("pause for up to ").and_then(|(_, it)| it.split_once(" s more"));
        let left: u32 = left.expect(text).0.parse().expect(text);
        assert!(
            left <= 60 && text.contains(&replica) && text.contains("Confirm::none()"),
            "{text}"
        );
    };
    for _ in 0..2 {
        assert_explains(&lock(Duration::ZERO).expect_err("a pause").to_string());
    }
    let renewal = std::thread::spawn(move || held.extend(HANG_TIMEOUT * 2));
    let value = client.versioned::<u8>("paused:value").timeout(Duration::from_secs(2));
    assert_explains(&value.overwrite(&1).expect_err("a pause").to_string());
    client.check_health(HANG_TIMEOUT).expect("the instance stays ready");
    let during = expect("1", "1");
    let mut warnings = recorder::store().events[earlier..].to_vec();
    // A call that waits for a second has a warning of its own, whatever it waits for.
    warnings.retain(|it| it.level <= Level::WARN && it.fields["message"] != "slow wait");
    let [warning] = &warnings[..] else { panic!("{warnings:#?}") };
    assert_explains(&format!("{}; {}", warning.fields["cause"], warning.fields["remedy"]));

    skip_grace_period(servers.primary(), "needed");
    renewal.join().expect("no panic").expect("a renewal that has waited without a warning");
    lock(HANG_TIMEOUT).expect("a lock");
    // The background task that has lowered the number may report it after the grant.
    wait_until("a lower number", || gauges()["tairlock_replicas_needed"] == "0");
    let after = expect("0", "0");
    assert_eq!(recorder::store().with_message("the grace period has ended").len(), 1);
    assert_lasts(&[before, during, after], PAUSE, 0, 1..2);
}

/// The watch of this user cannot write its barrier, so its `WAIT` counts even a frozen replica.
#[test]
fn pause_of_a_restricted_user_is_not_reported_as_ended() {
    recorder::listen();
    let user = "app on >secret ~order:1 &* +@all";
    let servers = Replicated::start(|| Server::valkey9().user(user), 1).expect("a replica");
    let url = servers.primary().url().replace("://", "://app:secret@");
    let builder = Client::builder().url(url).connect_timeout(HANG_TIMEOUT);
    let client = builder.response_timeout(HANG_TIMEOUT).build().expect("a client");
    let lock = |wait| client.lock("order:1").wait(wait).acquire().map(drop);
    let ends = || recorder::store().with_message("all replicas confirm writes again").len();
    lock(HANG_TIMEOUT).expect("a lock");
    let earlier = ends();

    servers.link(0).stall();
    for _ in 0..3 {
        lock(Duration::ZERO).expect_err("a pause");
    }
    assert_eq!(ends(), earlier);
    servers.link(0).mend();
    lock(HANG_TIMEOUT).expect("a lock");
    assert_eq!(ends(), earlier + 1);

    servers.link(0).cut();
    lock(Duration::ZERO).expect_err("a pause");
    assert_eq!(gauges()["tairlock_replica_pauses"], "1");
    servers.link(0).mend();
    wait_until("the alert ends without a call", || gauges()["tairlock_replica_pauses"] == "0");
}

#[test]
fn checks_that_the_platform_gives_up_alert_too() {
    let runtime =
        tokio::runtime::Builder::new_current_thread().enable_all().build().expect("tokio");
    let server = server();
    let builder = tairlock::Client::builder().url(server.url()).connect_timeout(HANG_TIMEOUT);
    let client =
        runtime.block_on(builder.response_timeout(HANG_TIMEOUT).build()).expect("a client");
    server.pause();
    let scrapes = scrapes(15, |minute| {
        if minute < 10 {
            let check = client.check_health(HANG_TIMEOUT);
            let impatient = async { tokio::time::timeout(Duration::ZERO, check).await };
            runtime.block_on(impatient).expect_err("the server is silent");
        }
    });
    server.resume();
    assert_lasts(&scrapes, UNHEALTHY, 1, 4..10);
}

#[test]
fn listing_alerts_while_it_keeps_failing() {
    let server = server();
    let client = connect(&server, Confirm::none());
    let scrapes = scrapes(122, |minute| {
        if minute % 5 == 0 {
            let is_denied = matches!(minute, 5 | 20..120);
            let rule = ["SETUSER", "default", if is_denied { "-scan" } else { "+scan" }];
            redis::cmd("ACL").arg(&rule).exec(&mut server.cli()).expect("ACL");
            assert_eq!(client.unknown_runs::<u32>("*").next_page().is_err(), is_denied);
        }
    });
    assert_lasts(&scrapes, LISTING_FAILS, 19, 45..120);
}
