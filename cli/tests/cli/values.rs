//! `ls --values`, and the expiry that `get` shows.

use std::time::Duration;

use serde_json::Value;
use tairlock_sync::{After, Client, OnError};
use tairlock_tests::{
    HANG_TIMEOUT, Server, deployment::Cluster, targets::tair, test_server::Endpoint,
};

use crate::fixtures::Cli;

const HOUR: Duration = Duration::from_secs(3_600);

fn connect(url: &str) -> Client {
    let builder = Client::builder().url(url).prefix("shop:");
    builder.connect_timeout(HANG_TIMEOUT).response_timeout(HANG_TIMEOUT).build().expect("a client")
}

/// Stores two seats among keys of all other kinds, and returns the version of the one that is held.
fn open_shop(client: &Client) -> u64 {
    client.versioned::<u32>("seat:sold").create(&1_001).expect("a write");
    client.fenced::<u32>("seat:fenced").set(&1, 1).expect("a write");
    std::mem::forget(client.lock("seat:locked").ttl(HOUR).acquire().expect("a lock"));
    std::mem::forget(client.semaphore("seat:permits", 2).acquire().expect("a permit"));
    let once = client.once::<()>("seat:once").keep(HOUR).on_error(OnError::Retry);
    once.run(|_| Ok::<_, tairlock_sync::Error>(())).expect("a run");
    client.versioned::<u32>("seat:held").expire(After::Change(HOUR)).create(&7).expect("a write")
}

fn is_about_an_hour(remaining_ms: &Value) -> bool {
    remaining_ms.as_u64().is_some_and(|it| (1_800_000..=3_600_000).contains(&it))
}

#[test]
fn values_are_listed_with_their_version_size_and_expiry() {
    for server in [Server::redis7(), tair(Server::redis7())] {
        let server = server.start().expect("a server");
        let version = open_shop(&connect(&server.url()));
        let cli = Cli::new(&server.url()).with("TAIRLOCK_PREFIX", "shop:");
        let listed = cli.output(&["ls", "--values", "--json"]).json();
        let [held, sold] = &listed[..] else { panic!("{listed:?}") };
        assert!(held["key"] == "seat:held" && held["version"] == version && held["bytes"] == 1);
        assert!(is_about_an_hour(&held["remaining_ms"]), "{held}");
        assert!(sold["bytes"] == 4 && sold["remaining_ms"].is_null(), "{sold}");
        let table = cli.output(&["ls", "--values", "seat:s*"]).stdout;
        assert!(table.lines().count() == 2 && table.ends_with("never\n"), "{table}");

        let shown = cli.output(&["get", "seat:held"]);
        assert!(shown.stdout == "7\n" && shown.stderr.contains("expires in"), "{shown:?}");
        assert_eq!(cli.output(&["get", "seat:sold"]).stderr, "");
        assert!(is_about_an_hour(
            &cli.output(&["get", "seat:held", "--json"]).json()[0]["remaining_ms"]
        ));
        assert!(cli.output(&["get", "seat:*"]).stderr.contains("`tairlock ls --values PATTERN`"));
    }
}

#[test]
fn values_of_all_nodes_of_a_cluster_are_listed() {
    let cluster = Cluster::start(Server::redis7).expect("a cluster");
    let client = connect(&cluster.urls()[0]);
    for seat in 0..30 {
        client.versioned::<u32>(format!("seat:{seat}")).create(&seat).expect("a write");
    }
    for cli in [Cli::of(&Endpoint::Cluster(cluster.urls())), Cli::new(&cluster.urls()[0])] {
        assert_eq!(cli.output(&["ls", "--values", "shop:seat:*", "--json"]).json().len(), 30);
    }
}

#[test]
fn user_without_pttl_still_reads_and_gets_no_false_listing() {
    for server in [Server::redis7(), tair(Server::redis7())] {
        let server = server.user("reader on >secret ~* +@all -pttl").start().expect("a server");
        open_shop(&connect(&server.url()));
        let url = server.url().replace("redis://", "redis://reader:secret@");
        let held = connect(&url).versioned::<u32>("seat:held");
        assert_eq!(held.read().expect("a read").map(|it| it.remaining), Some(None));
        let together = tairlock_sync::Values::new(held).read().expect("a read");
        assert_eq!(together.map(|it| it.value), Some(7));
        let listing = Cli::new(&url).output(&["ls", "--values"]);
        assert!(listing.code == Some(125) && listing.stderr.contains("+pttl"), "{listing:?}");
    }
}

#[test]
fn user_without_scripts_sees_the_expiry_of_a_tair_string() {
    let server = tair(Server::redis7()).user("reader on >secret ~* +@all -@scripting");
    let server = server.start().expect("a server");
    open_shop(&connect(&server.url()));
    let cli = Cli::new(&server.url().replace("redis://", "redis://reader:secret@"));
    let listed = cli.output(&["ls", "--values", "shop:seat:held", "--json"]).json();
    assert!(is_about_an_hour(&listed[0]["remaining_ms"]), "{listed:?}");
}
