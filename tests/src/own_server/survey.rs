//! [`Survey`]: what a user's server is, and what it lacks.

use redis::InfoDict;
use tairlock::{CommandSet, Key, doctor::Severity};
use tairlock_core::{
    dialect::{
        Batch, Command, DetectionOptions, Detector, OpKind, Reply, SCAN_START, check_subscribed,
        check_tracking, enable_tracking, parse_scan, query_client_id, scan,
        subscribe_invalidations,
    },
    driver::redis::reply,
    key::slot::fence_key,
    sync::lock_ignoring_poison,
};

use super::{OwnServer, Result, nodes::Nodes};
use crate::{
    conformance::{self, Capability},
    driver::Driver,
};

/// The key of the trials, without the prefix.
const KEY: &[u8] = b"survey";

/// The pages of `SCAN`, of 1,000 keys each, from which a listing is too much load.
const MAX_PAGES: usize = 10;

/// Returns 0 if its key expires while it runs, which takes about two milliseconds.
const OUTLASTS: &str = "redis.call('SET', KEYS[1], '', 'PX', 1) \
    for _ = 1, 2000 do if redis.call('EXISTS', KEYS[1]) == 0 then return 0 end end return 1";

/// What a user's server is, and what it lacks.
#[derive(Debug)]
pub struct Survey {
    /// The versions that the server states.
    pub version: String,
    /// The commands that tairlock chooses for it.
    pub commands: String,
    /// The further connections that it admits, if it discloses its limit.
    pub free_connections: Option<usize>,
    lacks: Vec<Capability>,
    /// The doctor's finding on a feature that the server or the user's permissions rule out.
    missing_feature: Option<String>,
}

impl Survey {
    /// Examines `server`.
    ///
    /// # Errors
    /// If no case could pass on it, or if the cases could not read and delete their keys.
    pub fn of(server: &OwnServer, driver: &dyn Driver) -> Result<Self> {
        server.record(KEY);
        // `DEL` comes first, so that nothing is written that cannot be deleted.
        let needed: [(_, &[_]); 7] = [
            ("DEL", &[]),
            ("HSET", &["field", "value"]),
            ("SET", &["", "EX", "60"]),
            ("GET", &[]),
            ("PTTL", &[]),
            ("EXISTS", &[]),
            ("DEL", &[]),
        ];
        for (name, args) in needed {
            server.query(name, KEY, args).map_err(|error| {
                format!(
                    "the check cannot run {name} in a script: {error}; it needs a primary, `+eval \
                     +del +hset +set +get +pttl +exists`, and the keys `{}*`, whose beginning you \
                     can set by TAIRLOCK_PREFIX",
                    server.prefix
                )
            })?;
        }
        let report = driver.connect(&server.config)?.doctor()?;
        if let Some(it) = report.about("locks").find(|it| it.severity == Severity::Critical) {
            return Err(format!("{}; {}", it.reason, it.remedy).into());
        }
        let no_queue = report.about("waiting").filter(|it| it.reason.contains("in no queue"));
        // A wrong reply is not a missing feature, so its cases must run, and fail.
        let mut findings = report.about("features").chain(no_queue);
        let missing = findings.find(|it| !it.reason.contains("the server's response is wrong"));
        let mut nodes = lock_ignoring_poison(&server.nodes);
        let key = server.stored(KEY);
        let outlasts = Command::new("EVAL").arg(OUTLASTS).arg(1).arg(&key[..]);
        let has = [
            (
                Capability::NoExpiryInScripts,
                matches!(ask(&mut nodes, &key, vec![outlasts])[..], [Reply::Int(1)]),
            ),
            (Capability::PlainReadsOfPrimary, reads_primary(&mut nodes, &key)),
            (Capability::ClusterHashTags, has_cluster_hash_tags(&mut nodes, &key)?),
            (Capability::Scan, scans_quickly(&mut nodes, &key)),
            (Capability::Tracking, tracks(&mut nodes, &key)),
        ];
        Ok(Self {
            version: version(&info(&mut nodes, &key, "server")),
            free_connections: free_connections(&info(&mut nodes, &key, "clients")),
            commands: commands(&mut nodes, server)?,
            lacks: has.into_iter().filter(|(_, has)| !has).map(|(lacked, _)| lacked).collect(),
            missing_feature: missing.map(|it| format!("{}; {}", it.reason, it.remedy)),
        })
    }

    /// Returns why `case` cannot run on the server, if it cannot.
    #[must_use]
    pub fn obstacle(&self, case: &str) -> Option<String> {
        let feature = self.missing_feature.as_ref().filter(|_| !conformance::is_of_locks(case));
        let feature = feature.map(|finding| format!("only plain locks are checked: {finding}"));
        let lacked = self.lacks.iter().find(|capability| capability.is_needed_by(case));
        feature.or(lacked.map(|capability| match capability {
            Capability::Scan => format!("needs SCAN, and fewer than {MAX_PAGES},000 keys"),
            _ => format!("needs {capability}"),
        }))
    }
}

/// Returns the replies to `batch`; none if a proxy closes the connection at an unknown command.
fn ask(nodes: &mut Nodes, key: &[u8], batch: Batch) -> Vec<Reply> {
    nodes.send(key, &batch).unwrap_or_default().into_iter().map(reply).collect()
}

/// Returns a section of `INFO`, which is empty if the server refuses that command.
fn info(nodes: &mut Nodes, key: &[u8], section: &str) -> String {
    match ask(nodes, key, vec![Command::new("INFO").arg(section)]).pop() {
        Some(Reply::Bytes(info)) => String::from_utf8_lossy(&info).into_owned(),
        _ => String::new(),
    }
}

fn version(info: &str) -> String {
    let is_wanted = |line: &&str| line.contains("_version:") && !line.starts_with("gcc");
    let lines: Vec<_> = info.lines().filter(is_wanted).collect();
    if lines.is_empty() { "does not disclose its version".to_owned() } else { lines.join(", ") }
}

fn free_connections(info: &str) -> Option<usize> {
    let number = |name| InfoDict::new(info).get::<usize>(name);
    Some(number("maxclients")?.saturating_sub(number("connected_clients")?))
}

/// Runs the detection of a client's connection, and names its choices.
fn commands(nodes: &mut Nodes, server: &OwnServer) -> Result<String> {
    let prefix = server.prefix.as_bytes();
    let command_set = server.config.command_set;
    let detector = Detector::new(DetectionOptions { prefix: prefix.into(), command_set });
    let key = Key::new(server.stored(b"unused"))?;
    let mut detection = detector.start(Some(key.clone()));
    loop {
        let replies: Vec<_> = match nodes.send(key.as_bytes(), &detection.next_batch()) {
            Err(_) if detection.on_closed() => {
                detection = detector.start(Some(key.clone()));
                continue;
            }
            values => values?.into_iter().map(reply).collect(),
        };
        if let Some(found) = detection.on_replies(&replies)? {
            let kinds =
                [OpKind::Acquire, OpKind::Renew, OpKind::Release, OpKind::Enter, OpKind::Value];
            let chosen =
                kinds.map(|it| format!("{it:?}: {}", found.encoding(it).name())).join(", ");
            return Ok(match command_set {
                CommandSet::Detect => chosen,
                _ => format!("{chosen} (as stated; scripts replace those that the server lacks)"),
            });
        }
    }
}

/// A replica misses some of the writes that a read follows at once.
fn reads_primary(nodes: &mut Nodes, key: &[u8]) -> bool {
    let write_and_read = |number: u64| {
        [Command::new("SET").arg(key).arg(number).arg("EX").arg(60), Command::new("GET").arg(key)]
    };
    let replies = ask(nodes, key, (0..50).flat_map(write_and_read).collect());
    replies.chunks(2).enumerate().all(|(number, pair)| {
        matches!(pair, [_, Reply::Bytes(read)] if *read == number.to_string().as_bytes())
    })
}

/// Returns `false` if a `}` at the end of `key` makes the server refuse a script on its fence.
fn has_cluster_hash_tags(nodes: &mut Nodes, key: &[u8]) -> Result<bool> {
    let mut accepts = |lock: Key| {
        let fence = fence_key(&lock);
        let script = Command::new("EVAL").arg("return 1").arg(2);
        let script = script.arg(lock.as_bytes()).arg(fence.as_bytes());
        matches!(ask(nodes, lock.as_bytes(), vec![script])[..], [Reply::Int(1)])
    };
    // A user without the right to companion keys is refused both.
    Ok(accepts(Key::new([key, b"}"].concat())?) || !accepts(Key::new(key)?))
}

fn scans_quickly(nodes: &mut Nodes, key: &[u8]) -> bool {
    let mut cursor = SCAN_START;
    for _ in 0..MAX_PAGES {
        match parse_scan(ask(nodes, key, scan(cursor, key)).pop()) {
            Ok((SCAN_START, _)) => return true,
            Ok((next, _)) => cursor = next,
            Err(_) => break,
        }
    }
    false
}

fn tracks(nodes: &mut Nodes, key: &[u8]) -> bool {
    let [Reply::Int(id)] = ask(nodes, key, vec![query_client_id()])[..] else { return false };
    let tracking = ask(nodes, key, enable_tracking(Some(id.unsigned_abs()), None));
    let subscribed = ask(nodes, key, subscribe_invalidations(None));
    // A subscribed connection accepts no other commands.
    nodes.close();
    check_tracking(tracking.first()).and(check_subscribed(subscribed.last())).is_ok()
}
