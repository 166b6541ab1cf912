//! [`Node`]: one server process, which is or was a primary.

use std::{
    collections::{BTreeSet, HashMap},
    fmt::Write as _,
    time::Duration,
};

use tairlock_offline::world::now;

use super::{
    entry::{Entry, is_write},
    memory::Memory,
    replica::Replica,
    resp::{Bytes, Resp},
};
use crate::ms;

/// An error reply in place of the execution of commands.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Refusal {
    pub line: &'static str,
    /// Whether `PING`, `INFO` and the other commands without keys get it too.
    pub is_total: bool,
}

#[derive(Default)]
pub struct Node {
    pub replicas: Vec<Replica>,
    pub scripts: BTreeSet<Bytes>,
    pub stalled_until: Duration,
    /// Until then, it accepts no new connection.
    pub closed_until: Duration,
    /// A refusal, and its end.
    pub refusal: Option<(Refusal, Duration)>,
    /// `None` is a server that shows no policy.
    pub memory: Option<Memory>,
    restarts: u32,
    /// The start of its process; `None` if that was long before the run.
    started: Option<Duration>,
    pub(super) is_demoted: bool,
    pub(super) keys: HashMap<Bytes, Entry>,
    pub(super) offset: u64,
    /// The sockets that are told of the next change of a key.
    pub(super) trackers: HashMap<Bytes, BTreeSet<usize>>,
    pub busy_until: Duration,
    /// Its replication ID, and that of the primary which it has followed, or 0.
    term: usize,
    former_term: usize,
    /// The replicas that have connected since its start, and in all.
    syncs: u32,
    ports: u32,
}

impl Node {
    fn new(term: usize) -> Self {
        // A replica at the offset 0 would look as if it still loaded its copy.
        Self { term, offset: 1, ..Self::default() }
    }

    /// Returns a primary that has had its `replicas` since long before the run.
    pub(super) fn established(term: usize, replicas: u32) -> Self {
        let mut node = Self::new(term);
        (0..replicas).for_each(|_| _ = node.attach());
        node
    }

    fn attach(&mut self) -> &mut Replica {
        self.syncs += 1;
        self.ports += 1;
        self.replicas.push(Replica::new(self.ports, self.keys.clone(), self.offset));
        self.replicas.last_mut().expect("the new replica")
    }

    /// Attaches a replica that has just started, and that `loads` its copy for this time.
    pub fn attach_replica(&mut self, loads: Duration) {
        let replica = self.attach();
        replica.started = Some(now());
        replica.loads_until = now() + loads;
    }

    /// Attaches replicas until there are `count`. They load their copies at once.
    pub fn attach_replicas(&mut self, count: u32) {
        while self.replicas.len() < count as usize {
            self.attach_replica(Duration::ZERO);
        }
    }

    /// Keeps the data and the replicas, but neither the scripts nor the counters.
    pub fn restart(&mut self, back_at: Duration) {
        self.closed_until = self.closed_until.max(back_at);
        self.restarts += 1;
        self.started = Some(back_at);
        self.syncs = self.replicas.len() as u32;
        self.scripts.clear();
        self.memory = self.memory.map(Memory::restarted);
    }

    /// Loses the data without a notification, as a restart without persistence does.
    #[cfg(test)]
    pub fn lose_keys(&mut self) {
        self.keys.clear();
    }

    /// Evicts all keys with an expiry, and returns them.
    pub(super) fn evict(&mut self) -> Vec<Bytes> {
        let expiring = self.keys.iter().filter(|(_, it)| it.expires());
        let mut evicted: Vec<_> = expiring.map(|(key, _)| key.clone()).collect();
        evicted.sort_unstable();
        for key in &evicted {
            self.on_key("DEL", std::slice::from_ref(key), 0);
        }
        self.memory.as_mut().expect("a limit").evicted += 1 + evicted.len() as u64;
        evicted
    }

    /// Detaches all replicas but the most advanced one.
    pub fn keep_best_replica(&mut self) {
        self.replicas.iter_mut().for_each(Replica::catch_up);
        self.replicas = self.replicas.drain(..).max_by_key(|it| it.offset).into_iter().collect();
    }

    /// Detaches the newest replica, and returns it as a primary.
    pub(super) fn promote_replica(&mut self, term: usize) -> Option<Self> {
        let mut replica = self.replicas.pop()?;
        replica.catch_up();
        let Replica { keys, offset, started, .. } = replica;
        let (memory, former_term) = (self.memory.map(Memory::restarted), self.term);
        Some(Self { keys, offset, started, memory, former_term, ..Self::new(term) })
    }

    /// Queues work that takes `cost`, and returns its end. It is done even if its caller gives up.
    pub(super) fn take_turn(&mut self, arrival: Duration, cost: Duration) -> Duration {
        self.busy_until = self.busy_until.max(arrival).max(self.stalled_until) + cost;
        self.busy_until
    }

    /// Executes a command on one key. Returns its reply, and whether it has written.
    pub(super) fn on_key(&mut self, name: &str, words: &[Bytes], time: i64) -> (Resp, bool) {
        let entry = self.keys.entry(words[0].clone()).or_default();
        entry.expire(time);
        let before = is_write(name).then(|| entry.clone());
        let reply = entry.execute(name, &words[1..], time);
        let has_written =
            before.is_some_and(|it| it != *entry) || name == "PEXPIRE" && reply == Resp::Int(1);
        if has_written {
            self.offset += 1;
            self.replicas.iter_mut().for_each(|it| it.send(&words[0], entry));
        }
        (reply, has_written)
    }

    #[cfg(test)]
    pub fn key_count(&self) -> usize {
        self.keys.values().filter(|it| **it != Entry::default()).count()
    }

    const fn role_name(&self) -> &'static str {
        if self.is_demoted { "slave" } else { "master" }
    }

    pub(super) fn role(&mut self, hides_replicas: bool) -> Resp {
        self.replicas.iter_mut().for_each(Replica::catch_up);
        let listed =
            self.replicas.iter().filter(|it| !hides_replicas && !it.is_loading()).map(|it| {
                Resp::List(vec![Resp::text("replica"), Resp::text(it.port), Resp::text(it.offset)])
            });
        let (role, offset) = (Resp::text(self.role_name()), Resp::Int(self.offset as i64));
        Resp::List(vec![role, offset, Resp::List(listed.collect())])
    }

    /// Returns the sections of `INFO` with these `names`, or the default ones.
    pub(super) fn info(&mut self, names: &[Bytes], accepted: usize, hides_replicas: bool) -> Resp {
        let Self { term, restarts, syncs, .. } = *self;
        let is_named = |name: &str| names.iter().any(|it| it.eq_ignore_ascii_case(name.as_bytes()));
        let is_wanted = |name| names.is_empty() || is_named(name);
        let mut text = String::new();
        if is_wanted("server") {
            let uptime = self.started.map_or(now() + ms(1_000_000), |it| now().saturating_sub(it));
            _ = write!(text, "# Server\r\nrun_id:{term}f{restarts}\r\n");
            _ = write!(text, "uptime_in_seconds:{}\r\n", uptime.as_secs());
        }
        if is_wanted("stats") {
            _ = write!(text, "# Stats\r\ntotal_connections_received:{accepted}\r\n");
            _ = write!(text, "sync_full:{syncs}\r\nsync_partial_ok:0\r\n");
            _ = write!(text, "evicted_keys:{}\r\n", self.memory.map_or(0, |it| it.evicted));
        }
        if let Some(memory) = self.memory.filter(|_| is_wanted("memory")) {
            text += &memory.info();
        }
        if is_wanted("replication") {
            _ = write!(text, "# Replication\r\nrole:{}\r\n", self.role_name());
            if !hides_replicas {
                text += &self.replication();
            }
        }
        if is_named("commandstats") {
            text += "# Commandstats\r\ncmdstat_info:calls=1,usec=1,usec_per_call=1.00\r\n";
            if syncs > 0 && !hides_replicas {
                _ = write!(text, "cmdstat_psync:calls={syncs},usec=1,usec_per_call=1.00\r\n");
            }
        }
        if is_wanted("cluster") {
            text += "# Cluster\r\ncluster_enabled:0\r\n";
        }
        Resp::text(text)
    }

    /// Returns the lines of `INFO` on the replicas, the replication IDs and the backlog.
    fn replication(&mut self) -> String {
        self.replicas.iter_mut().for_each(Replica::catch_up);
        let Self { term, former_term, offset, .. } = *self;
        let mut text = format!("connected_slaves:{}\r\n", self.replicas.len());
        for (at, it) in self.replicas.iter().enumerate() {
            _ = write!(text, "slave{at}:ip=replica,port={},", it.port);
            _ = match it.is_loading() {
                true => write!(text, "state=wait_bgsave,offset=0"),
                false => write!(text, "state=online,offset={}", it.offset),
            };
            _ = write!(text, ",lag={}\r\n", it.silence().as_secs());
        }
        // No run lasts for the hour after which a server frees its backlog.
        let has_backlog = u8::from(self.ports > 0 || former_term > 0);
        _ = write!(text, "master_replid:{term:040}\r\nmaster_replid2:{former_term:040}\r\n");
        _ = write!(text, "master_repl_offset:{offset}\r\nrepl_backlog_active:{has_backlog}\r\n");
        text
    }
}
