//! [`Node`]: one server process, which is or was a primary.

use std::{
    collections::{BTreeSet, HashMap},
    fmt::Write as _,
    time::Duration,
};

use tairlock_offline::world::now;

use super::{
    entry::{Entry, is_write},
    replica::Replica,
    resp::{Bytes, Resp},
};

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
    pub restarts: u32,
    pub(super) is_demoted: bool,
    pub(super) keys: HashMap<Bytes, Entry>,
    pub(super) offset: u64,
    /// The sockets that are told of the next change of a key.
    pub(super) trackers: HashMap<Bytes, BTreeSet<usize>>,
    pub busy_until: Duration,
    /// Its replication ID, and that of the primary which it has followed, or 0.
    term: usize,
    former_term: usize,
    syncs: u32,
}

impl Node {
    pub(super) fn new(term: usize) -> Self {
        // A replica at the offset 0 would look as if it still loaded its copy.
        Self { term, offset: 1, ..Self::default() }
    }

    /// Attaches replicas until there are `count`. They load their copies at once.
    pub fn attach_replicas(&mut self, count: u32) {
        while self.replicas.len() < count as usize {
            self.syncs += 1;
            self.replicas.push(Replica::new(self.syncs, self.keys.clone(), self.offset));
        }
    }

    /// Detaches all replicas, and returns the most advanced one as a primary.
    pub(super) fn promote_replica(&mut self, term: usize) -> Option<Self> {
        self.replicas.iter_mut().for_each(Replica::catch_up);
        let Replica { keys, offset, .. } = self.replicas.drain(..).max_by_key(|it| it.offset)?;
        Some(Self { keys, offset, former_term: self.term, ..Self::new(term) })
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

    const fn role_name(&self) -> &'static str {
        if self.is_demoted { "slave" } else { "master" }
    }

    pub(super) fn role(&mut self, hides_replicas: bool) -> Resp {
        self.replicas.iter_mut().for_each(Replica::catch_up);
        let listed = self.replicas.iter().filter(|_| !hides_replicas).map(|it| {
            Resp::List(vec![Resp::text("replica"), Resp::text(it.port), Resp::text(it.offset)])
        });
        let (role, offset) = (Resp::text(self.role_name()), Resp::Int(self.offset as i64));
        Resp::List(vec![role, offset, Resp::List(listed.collect())])
    }

    pub(super) fn info(&mut self, connections: usize, hides_replicas: bool) -> Resp {
        let Self { term, restarts, syncs, .. } = *self;
        let (uptime, role) = (now().as_secs() + 1_000, self.role_name());
        let replication = if hides_replicas { String::new() } else { self.replication() };
        Resp::text(format!(
            "# Server\r\nrun_id:{term}f{restarts}\r\nuptime_in_seconds:{uptime}\r\n\
             # Stats\r\ntotal_connections_received:{connections}\r\nsync_full:{syncs}\r\nsync_partial_ok:0\r\n\
             # Replication\r\nrole:{role}\r\n{replication}\
             # Cluster\r\ncluster_enabled:0\r\n"
        ))
    }

    /// Returns the lines of `INFO` on the replicas and the replication IDs.
    fn replication(&mut self) -> String {
        self.replicas.iter_mut().for_each(Replica::catch_up);
        let Self { term, former_term, .. } = *self;
        let mut text = format!("connected_slaves:{}\r\n", self.replicas.len());
        for (at, it) in self.replicas.iter().enumerate() {
            let (port, offset, lag) = (it.port, it.offset, it.silence().as_secs());
            _ = write!(
                text,
                "slave{at}:ip=replica,port={port},state=online,offset={offset},lag={lag}\r\n"
            );
        }
        _ = write!(text, "master_replid:{term:040}\r\nmaster_replid2:{former_term:040}\r\n");
        text
    }
}
