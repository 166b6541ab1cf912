//! `cargo check-server` as its user runs it: on servers that it has not started, with other data.

use std::{
    collections::BTreeSet,
    fs, iter,
    process::{Command, Stdio},
    thread,
    time::Duration,
};

use redis::{Commands as _, InfoDict};
use tairlock_tests::{Server, server::Certificates};

const PROGRAM: &str = env!("CARGO_BIN_EXE_check-server");

/// The commands that affect other clients. `MONITOR` omits some of them, so `INFO` counts them.
const FORBIDDEN: [&str; 6] = ["flush", "config|set", "debug", "keys", "script", "client|kill"];

/// The commands without a key that the check, the servers and this test may send.
const KEYLESS: &str = "AUTH CLIENT CLUSTER COMMAND HELLO INFO PING PUBLISH ROLE SPUBLISH TIME WAIT";

fn command(arguments: &[&str], variables: &[(&str, &str)]) -> Command {
    let mut command = Command::new(PROGRAM);
    command.args(arguments).env_clear().envs(variables.iter().copied());
    command
}

/// Returns the exit code, and all that was printed.
fn run(mut command: Command) -> (Option<i32>, String) {
    let output = command.stdin(Stdio::null()).output().expect("the program");
    let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    assert!(!text.contains("secret"), "{text}");
    (output.status.code(), text)
}

fn info(cli: &mut redis::Connection, section: &str) -> String {
    redis::cmd("INFO").arg(section).query(cli).expect("INFO")
}

fn connections(cli: &mut redis::Connection) -> u32 {
    InfoDict::new(&info(cli, "clients")).get("connected_clients").expect("a number")
}

/// Watches one primary from before the check until after it.
struct Watch {
    cli: redis::Connection,
    foreign: BTreeSet<String>,
    monitor: thread::JoinHandle<Vec<String>>,
    /// The number of connections before the check, and the highest one since.
    connections: [u32; 2],
}

impl Watch {
    fn begin(server: &Server) -> Self {
        let mut cli = server.cli();
        // A node of a cluster accepts only the keys of its slots.
        let keys = (0..20).map(|nth| format!("shop:tairlock:check:{nth}"));
        let foreign = keys.filter(|key| cli.set::<_, _, ()>(key, "foreign").is_ok()).collect();
        redis::cmd("CONFIG").arg("RESETSTAT").exec(&mut cli).expect("CONFIG");
        let mut monitor = server.cli();
        redis::cmd("MONITOR").exec(&mut monitor).expect("MONITOR");
        let monitor = thread::spawn(move || {
            let next = || redis::from_redis_value(monitor.recv_response().expect("a line")).ok();
            iter::from_fn(next).take_while(|line: &String| !line.ends_with("\"the end\"")).collect()
        });
        let connections = [connections(&mut cli); 2];
        Self { cli, foreign, monitor, connections }
    }

    /// Asserts that the check has kept its rules, within the limits that its `output` names.
    #[expect(clippy::print_stdout, reason = "the figures of the manual come from here")]
    fn end(mut self, output: &str) {
        let prefix = word_after(output, "prefix ");
        redis::cmd("ECHO").arg("the end").exec(&mut self.cli).expect("ECHO");
        let lines = self.monitor.join().expect("no panic");
        let peak = self.connections[1] - self.connections[0];
        println!("{} commands, and at most {peak} connections", lines.len());
        assert!(peak <= word_after(output, "opens at most ").parse().expect("a number"));
        let is_keyless = |line: &str| {
            let name = line.split('"').nth(1).expect("a command").to_uppercase();
            // The stand-ins for Tair answer `INFO` by a script.
            KEYLESS.split(' ').any(|it| it == name)
                || name.ends_with("SUBSCRIBE")
                || line.contains("'INFO'")
        };
        let mut strays = lines.iter().filter(|it| !it.contains(prefix) && !is_keyless(it));
        assert_eq!(strays.next(), None);
        let stats = info(&mut self.cli, "commandstats");
        assert_eq!(FORBIDDEN.iter().find(|it| stats.contains(&format!("cmdstat_{it}"))), None);
        // Only what expires within seconds may be left, such as the record of a late release.
        let mut left: BTreeSet<String> = self.cli.keys("*").expect("KEYS");
        left.retain(|key| !matches!(self.cli.pttl(key), Ok(-2 | 0..2_000)));
        assert_eq!(left, self.foreign);
        for key in left {
            assert_eq!(self.cli.get(key), Ok("foreign".to_owned()));
        }
    }
}

/// Runs `command`, and asserts that it keeps its rules on `primaries`, and ends with `code`.
#[expect(clippy::print_stdout, reason = "the figures of the manual come from here")]
fn run_watched(command: Command, primaries: &[&Server], code: i32) -> String {
    let mut watches: Vec<_> = primaries.iter().map(|server| Watch::begin(server)).collect();
    let running = thread::spawn(|| run(command));
    while !running.is_finished() {
        for Watch { cli, connections: [_, peak], .. } in &mut watches {
            *peak = connections(cli).max(*peak);
        }
        thread::park_timeout(Duration::from_millis(20));
    }
    let (ended, text) = running.join().expect("no panic");
    println!("{text}");
    assert_eq!(ended, Some(code));
    watches.into_iter().for_each(|watch| watch.end(&text));
    text
}

fn word_after<'a>(text: &'a str, words: &str) -> &'a str {
    text.split_once(words).and_then(|(_, rest)| rest.split_whitespace().next()).expect(words)
}

/// Checks a server with TLS as the manual's user, who has only the keys of the prefix `shop:`.
fn check_with_tls(filter: &str, further_rules: &str, max_clients: &str) -> String {
    let certificates = Certificates::create().expect("certificates");
    let user = format!(
        "app on >secret ~shop:tairlock:* ~{{*}}:tairlock:* resetchannels &__redis__:invalidate \
         &*tairlock:client:* +@all -@dangerous +info +role {further_rules}"
    );
    let server = Server::redis7().tls(&certificates).config(["maxclients", max_clients]);
    let server = server.user(&user).start().expect("a server");
    let [(_, authority), ..] = certificates.settings();
    let ca = ("TAIRLOCK_CA", authority.to_str().expect("UTF-8"));
    let url = server.tls_url().replace("//", "//app:secret@");
    let wrong = url.replace("secret", "secret2");
    for (arguments, variables, cause) in [
        (&[][..], &[ca, ("TAIRLOCK_URL", &url)][..], "pass the server's address"),
        (&[&*wrong], &[ca], "password"),
        (&[&*url], &[], "certificate is not trusted"),
        (&[&*url], &[ca], "TAIRLOCK_PREFIX"),
    ] {
        let (code, text) = run(command(arguments, variables));
        assert!(code == Some(2) && text.contains(cause) && !text.contains("running"), "{text}");
    }
    run_watched(command(&[&url, filter], &[ca, ("TAIRLOCK_PREFIX", "shop:")]), &[&server], 0)
}

#[test]
fn check_passes_with_tls_and_a_user_without_scan() {
    let text = check_with_tls("once", "-scan", "40");
    assert!(text.contains("at most 32 connections"));
    assert!(text.contains(" 0 failed, 2 skipped\nskipped (needs SCAN"));
    assert!(text.contains("redis_version:7.0") && text.contains("Acquire: SET NX GET"));
}

/// Runs the alias on a package of the same name, because the real one builds for minutes.
#[test]
fn alias_shows_the_build_and_never_the_password() {
    let manifest = "package = { name = 'tairlock-tests', edition = '2024' }\n\
                    features = { tokio = [], tls = [] }\n[workspace]";
    let lock = "version = 4\n[[package]]\nname = 'tairlock-tests'\nversion = '0.0.0'";
    // No event can be awaited: cargo shows its progress only after half a second.
    let build = "fn main() { std::thread::sleep(std::time::Duration::from_secs(1)) }";
    // Cargo must not print the command of a failed check either.
    let program = "fn main() { std::process::exit(std::env::args().count() as i32) }";
    let folder = tempfile::tempdir().expect("a folder");
    for (name, text) in [
        (".cargo/config.toml", include_str!("../../../.cargo/config.toml")),
        ("Cargo.toml", manifest),
        ("Cargo.lock", lock),
        ("build.rs", build),
        ("src/bin/check-server.rs", program),
    ] {
        let path = folder.path().join(name);
        fs::create_dir_all(path.parent().expect("a parent")).expect("a folder");
        fs::write(path, text).expect("a file");
    }
    let mut cargo = Command::new(env!("CARGO"));
    cargo.args(["check-server", "redis://app:secret@127.0.0.1"]).current_dir(&folder);
    cargo.env("CARGO_TARGET_DIR", folder.path().join("target"));
    let (code, text) = run(cargo);
    assert!(code == Some(2) && text.contains("tairlock-tests(build"), "{code:?}: {text}");
}

mod slow {
    use tairlock_tests::{
        deployment::{Cluster, Sentinels},
        hosted::Hosted,
        program::Program,
        proxy::Profile,
        tair_instance::{Architecture, TairInstance},
        targets::ROUND_TRIPS,
    };

    use super::*;

    #[test]
    fn check_passes_with_tls_and_a_restricted_user() {
        assert!(check_with_tls("", "", "256").contains(" 0 skipped"));
    }

    fn check_tair(architecture: Architecture, variables: &[(&str, &str)], skipped: &str) {
        let tair = TairInstance::start(architecture, 1);
        let primaries: Vec<_> = tair.shards.iter().map(|shard| shard.servers.primary()).collect();
        let text = run_watched(command(&[&tair.url()], variables), &primaries, 0);
        assert!(text.contains("Value: EXCAS") && text.contains(skipped));
    }

    #[test]
    fn check_passes_on_a_standard_tair() {
        check_tair(Architecture::Standard, &[("TAIRLOCK_CONFIRM", "1")], " 0 skipped");
    }

    #[test]
    fn check_passes_on_tair_in_direct_mode() {
        check_tair(Architecture::Direct, &[], " 0 skipped");
    }

    #[test]
    fn check_passes_behind_the_proxy_of_tair() {
        check_tair(Architecture::Proxy, &[], " 2 skipped\nskipped (needs CLIENT TRACKING)");
    }

    /// The check stopped at a key with a stray `}`, and reported that the server deletes no keys.
    #[test]
    fn check_passes_under_the_hash_tags_of_redis_enterprise() {
        let hosted = Hosted::start(Server::redis7(), Profile::LastHashTag);
        let text = run_watched(command(&[&hosted.url()], &[]), &[hosted.primary()], 0);
        assert!(
            text.contains(" 0 failed, 4 skipped\nskipped (needs the hash tags of Redis Cluster)")
        );
    }

    #[test]
    fn check_passes_on_a_distant_cluster() {
        let node = || Server::redis7().config(["cluster-replica-no-failover", "yes"]);
        let cluster = Cluster::proxied(node).expect("a cluster");
        cluster.proxies().iter().for_each(|proxy| proxy.delay(ROUND_TRIPS[0]));
        let is_primary =
            |node: &&Server| info(&mut node.cli(), "replication").contains("role:master");
        let primaries: Vec<_> = cluster.nodes().iter().filter(is_primary).collect();
        let command = command(&[&cluster.urls().join(" ")], &[("TAIRLOCK_CLUSTER", "true")]);
        assert!(run_watched(command, &primaries, 0).contains(" 0 skipped"));
    }

    #[test]
    fn check_passes_under_sentinels() {
        let sentinels = Sentinels::in_production(Server::redis7, 1).expect("sentinels");
        let variables = [
            ("TAIRLOCK_SENTINEL", sentinels.name()),
            ("TAIRLOCK_CONFIRM", "connected-of:1"),
            ("TAIRLOCK_CONFIRM_WRITES", "1"),
        ];
        let command = command(&[&sentinels.urls().join(" ")], &variables);
        assert!(run_watched(command, &[&sentinels.servers()[0]], 0).contains(" 0 skipped"));
    }

    #[test]
    fn check_fails_if_scripts_are_not_atomic_and_still_deletes_its_keys() {
        let broken = Hosted::start(Server::redis7(), Profile::NotAtomic);
        broken.proxy().delay(Duration::from_millis(5));
        let text = run_watched(command(&[&broken.url(), "increment"], &[]), &[broken.primary()], 1);
        assert!(text.contains("\n    tokio / no increment is lost\n"));
    }

    #[test]
    fn check_outlasts_closed_idle_connections_and_fails_if_all_is_skipped() {
        let server =
            Server::redis7().config(["timeout", "1"]).user("app on nopass ~* &* +@all -time");
        let server = server.start().expect("a server");
        let (code, text) = run(command(&[&server.url(), "blocking / detached lease ends"], &[]));
        assert_eq!(code, Some(0), "{text}");
        let url = server.url().replace("//", "//app:any@");
        let (code, text) = run(command(&[&url, "fences increase"], &[]));
        assert!(code == Some(2) && text.contains("nothing was checked"), "{text}");
    }

    #[test]
    fn check_refuses_a_server_with_few_free_connections() {
        let server = Server::redis7().config(["maxclients", "20"]).start().expect("a server");
        let (code, text) = run(command(&[&server.url()], &[]));
        assert!(code == Some(2) && text.contains("maxclients"), "{text}");
    }

    #[test]
    fn interrupted_check_names_its_prefix() {
        let server = Server::redis7().start().expect("a server");
        let mut program = Program::start(PROGRAM, &[&server.url()]).expect("the program");
        let first = program.line();
        program.interrupt();
        let mut rest = iter::from_fn(|| program.next_line());
        assert!(
            rest.any(
                |it| it.starts_with("interrupted") && it.ends_with(word_after(&first, "prefix "))
            )
        );
        assert_eq!(program.exit_code(), Some(130));
    }
}
