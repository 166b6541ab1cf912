//! An operator who does what a remedy says, in its order, and nothing else.

use std::fs;

use tairlock_tests::{Server, real_time::wait_until};

use super::site::{Site, append, config_set, edit, erase, lines_of};
use crate::send;

#[derive(Clone, Copy)]
enum Step {
    MoveCache,
    Command,
    AwaitRewrite,
    File,
}

/// Returns the steps in the order of their words. A remedy that names no way gets both.
fn steps(remedy: &str) -> Vec<Step> {
    let words = [
        ("delete its keys", Step::MoveCache),
        ("`CONFIG SET`", Step::Command),
        ("`ACL SETUSER", Step::Command),
        ("finished rewrite", Step::AwaitRewrite),
        ("configuration file", Step::File),
    ];
    let mut steps: Vec<_> =
        words.iter().filter_map(|(words, step)| Some((remedy.find(words)?, *step))).collect();
    if steps.is_empty() {
        return vec![Step::Command, Step::File];
    }
    steps.sort_by_key(|(at, _)| *at);
    steps.into_iter().map(|(_, step)| step).collect()
}

fn quoted(remedy: &str) -> impl Iterator<Item = &str> {
    remedy.split('`').skip(1).step_by(2)
}

/// Returns each setting with its value. To raise one is to double it.
fn settings(remedy: &str, server: &Server) -> Vec<String> {
    let with_value = |setting: &str| {
        if remedy.contains(&format!("raise `{setting}`")) {
            let (_, value): (String, u64) = send(server, &format!("CONFIG GET {setting}"));
            return Some(format!("{setting} {}", 2 * value));
        }
        (setting.starts_with(char::is_lowercase) && setting.contains(' ')).then(|| setting.into())
    };
    quoted(remedy).filter_map(with_value).collect()
}

/// Returns the ACL rules in backticks, and one for each command in a list.
fn rules(remedy: &str) -> String {
    let is_rule = |it: &&str| it.starts_with(['+', '~']) && it.len() > 1 && it.is_ascii();
    let prose = remedy.split('`').step_by(2).flat_map(|it| it.split([' ', ',']));
    let is_command = |it: &&str| it.len() > 2 && *it != "ACL" && it.chars().all(char::is_uppercase);
    let commands = prose.filter(is_command).map(|it| format!("+{it}"));
    quoted(remedy).filter(is_rule).map(str::to_owned).chain(commands).collect::<Vec<_>>().join(" ")
}

/// Follows a remedy that states its settings, rules or command.
pub(super) fn follow(site: &mut Site, remedy: &str) {
    if let Some(command) = quoted(remedy).find(|it| it.starts_with("SENTINEL ")) {
        for sentinel in site.watchers() {
            send::<()>(sentinel, &command.replace("NAME", "main"));
            await_discovery(sentinel);
        }
        return;
    }
    for server in site.servers() {
        let has_aof = send::<String>(server, "INFO persistence").contains("aof_enabled:1");
        if has_aof && remedy.contains("each such server") {
            continue;
        }
        let logged = server.log().len();
        let settings = settings(remedy, server);
        let rules = if remedy.contains("grant the") { rules(remedy) } else { String::new() };
        assert!(!settings.is_empty() || !rules.is_empty(), "nothing to apply: {remedy}");
        for step in steps(remedy) {
            match step {
                Step::MoveCache => send(server, "DEL cache"),
                Step::Command if rules.is_empty() => {
                    settings.iter().for_each(|it| config_set(server, it))
                }
                Step::Command => send(server, &format!("ACL SETUSER app {rules}")),
                Step::AwaitRewrite => wait_until("the rewrite has finished", || {
                    server.log()[logged..].contains("AOF rewrite finished successfully")
                }),
                Step::File if rules.is_empty() => settings.iter().for_each(|it| append(server, it)),
                Step::File => edit(server, "user", |line| format!("{line} {rules}")),
            }
        }
    }
}

/// Stands for the pause between two sentinels.
fn await_discovery(sentinel: &Server) {
    wait_until("the sentinel knows all others", || {
        send::<String>(sentinel, "INFO sentinel").contains("slaves=2,sentinels=3")
    });
}

#[track_caller]
fn assert_says(text: &str, steps: &[&str]) {
    let places: Option<Vec<_>> = steps.iter().map(|it| text.find(it)).collect();
    assert!(places.is_some_and(|it| it.is_sorted()), "{steps:?}: {text}");
}

pub(super) fn repair_login(site: &mut Site, remedy: &str) {
    assert_says(remedy, &["`auth-pass`"]);
    for sentinel in site.watchers() {
        send::<()>(sentinel, "SENTINEL SET main auth-pass pw");
    }
}

pub(super) fn repair_link(site: &mut Site, remedy: &str) {
    assert_says(remedy, &["log", "`masterauth`", "`CONFIG SET`", "configuration file"]);
    let replica = site.replica();
    wait_until("its log has the cause", || replica.log().contains("Unable to AUTH"));
    config_set(replica, "masterauth pw");
    append(replica, "masterauth pw");
}

pub(super) fn start_replica(site: &mut Site, remedy: &str) {
    assert_says(remedy, &["let a replica that is loading finish", "start one that is down"]);
    site.replica().restart().expect("a restart");
}

pub(super) fn grant_on_sentinels(site: &mut Site, remedy: &str) {
    assert_says(remedy, &["each sentinel", "`ACL SETUSER`", "`SENTINEL FLUSHCONFIG`"]);
    for sentinel in site.watchers() {
        send::<()>(sentinel, &format!("ACL SETUSER default {}", rules(remedy)));
        send::<()>(sentinel, "SENTINEL FLUSHCONFIG");
        sentinel.restart().expect("a restart");
        await_discovery(sentinel);
    }
}

pub(super) fn copy_user(site: &mut Site, remedy: &str) {
    assert_says(remedy, &["the primary's users", "configuration file"]);
    let user = lines_of(site.servers()[0], "user").replace('"', "");
    send::<()>(site.replica(), &format!("ACL SET{user}"));
    append(site.replica(), &user);
}

pub(super) fn add_module(site: &mut Site, remedy: &str) {
    assert_says(remedy, &["the primary's modules", "restart"]);
    let modules = lines_of(site.servers()[0], "loadmodule");
    let replica = site.replica();
    append(replica, &modules);
    replica.stop();
    if remedy.contains("without its snapshot and append-only files") {
        erase(replica);
    }
    replica.restart().expect("a restart");
}

pub(super) fn announce_addresses(site: &mut Site, remedy: &str) {
    assert_says(remedy, &["`replica-announce-ip`", "`replica-announce-port`", "file", "restart"]);
    for node in site.servers() {
        append(node, "replica-announce-ip 127.0.0.1");
        append(node, &format!("replica-announce-port {}", node.port()));
    }
    site.replica().restart().expect("a restart");
}

/// Follows the section of the manual that the remedy names.
pub(super) fn align_addresses(site: &mut Site, remedy: &str) {
    let page = tairlock_tidy::files::root().join("docs/reference/addresses.md");
    let page = fs::read_to_string(page).expect("the page");
    let heading = remedy.split('"').nth(1).expect("a heading");
    let section = page.split("\n## ").find(|it| it.starts_with(heading)).expect(heading);
    assert_says(section, &["`replica-announce-ip`", "`monitor`", "`known-replica`"]);
    for server in site.servers() {
        config_set(server, "replica-announce-ip localhost");
        append(server, "replica-announce-ip localhost");
    }
    assert_says(section, &["`CLIENT KILL TYPE replica`"]);
    send::<()>(site.servers()[0], "CLIENT KILL TYPE replica");
    site.await_copies();
    for sentinel in site.watchers() {
        sentinel.stop();
        edit(sentinel, "sentinel monitor", |it| it.replace("127.0.0.1", "localhost"));
        edit(sentinel, "sentinel known-replica", |_| String::new());
        quoted(section)
            .filter(|it| it.starts_with("sentinel "))
            .for_each(|it| append(sentinel, it));
        sentinel.restart().expect("a restart");
        await_discovery(sentinel);
    }
}
