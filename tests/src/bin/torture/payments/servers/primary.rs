//! [`Primary`]: a primary with one replica behind a stable endpoint, as a hosted server has.

use std::time::Duration;

use redis::{Connection, RedisResult, cmd, pipe};
use tairlock_tests::{
    deployment::{Error, TcpLink, await_acks},
    server::{Builder, Server},
};

use crate::payments::{log::KEY_PREFIX, pause};

/// How far the replica is behind when the primary dies.
const LAG: Duration = Duration::from_millis(200);

pub(crate) struct Primary {
    kind: fn() -> Builder,
    endpoint: TcpLink,
    replica: Server,
    replication: TcpLink,
    server: Server,
}

impl Primary {
    pub(crate) fn start(kind: fn() -> Builder) -> Result<Self, Error> {
        let server = kind().start()?;
        let endpoint = TcpLink::to(server.addr())?.with_backoff();
        let replication = TcpLink::to(server.addr())?;
        let replica = follow(kind, &server, &replication)?;
        Ok(Self { kind, endpoint, replica, replication, server })
    }

    pub(crate) fn url(&self) -> String {
        format!("redis://{}", self.endpoint.addr())
    }

    pub(crate) const fn endpoint(&self) -> &TcpLink {
        &self.endpoint
    }

    /// Promotes the replica while it lags. Returns the payments whose completion or undo is lost by that.
    pub(crate) fn fail_over(&mut self) -> Result<Vec<u64>, Error> {
        self.replication.stall();
        pause(LAG);
        self.endpoint.cut();
        self.replication.cut();
        cmd("REPLICAOF").arg("NO").arg("ONE").exec(&mut self.replica.cli())?;
        let lost = outdated_records(&mut self.replica.cli(), &mut self.server.cli())?;
        self.server.kill();
        std::mem::swap(&mut self.server, &mut self.replica);
        self.replication = TcpLink::to(self.server.addr())?;
        self.replica = follow(self.kind, &self.server, &self.replication)?;
        self.endpoint.redirect(self.server.addr());
        self.endpoint.mend();
        Ok(lost)
    }
}

/// Starts a replica of `primary`, and waits until it acknowledges writes.
fn follow(kind: fn() -> Builder, primary: &Server, link: &TcpLink) -> Result<Server, Error> {
    let replica =
        kind().config(["replicaof", "127.0.0.1", &link.addr().port().to_string()]).start()?;
    let mut primary = primary.cli();
    await_acks(&mut primary, 1)?;
    cmd("PUBLISH").arg("in-sync").arg("").exec(&mut primary)?;
    await_acks(&mut primary, 1)?;
    Ok(replica)
}

/// Returns the payments whose record on the `replica` differs from that on the `primary`.
///
/// It reads in pipelines, because the endpoint is down meanwhile, and the customers give up after two minutes.
fn outdated_records(replica: &mut Connection, primary: &mut Connection) -> RedisResult<Vec<u64>> {
    let keys: Vec<String> = cmd("KEYS").arg(format!("*{KEY_PREFIX}*")).query(replica)?;
    // A pipeline must not be empty.
    let (mut looks, mut reads, mut records) = (pipe(), pipe(), Vec::new());
    looks.ping().ignore();
    reads.ping().ignore();
    keys.iter().for_each(|key| _ = looks.key_type(key).ttl(key));
    for (key, (kind, ttl)) in keys.iter().zip(looks.query::<Vec<(String, i64)>>(replica)?) {
        // Records are kept for a day. Locks and queues last for seconds.
        if ttl >= 3_600 {
            reads.cmd(if kind == "hash" { "HGETALL" } else { "EXGET" }).arg(key);
            records.push(key);
        }
    }
    // Two servers may list the fields of a hash in different orders.
    let content = |parts: &[redis::Value]| {
        let mut parts: Vec<_> = parts.iter().map(|part| format!("{part:?}")).collect();
        parts.sort_unstable();
        parts
    };
    let [on_replica, on_primary]: [Vec<Vec<redis::Value>>; 2] =
        [reads.query(replica)?, reads.query(primary)?];
    let mut outdated = Vec::new();
    for (at, key) in records.into_iter().enumerate() {
        if content(&on_replica[at]) != content(&on_primary[at]) {
            let (_, rest) = key.split_once(KEY_PREFIX).expect("the pattern has matched");
            let digits: String = rest.chars().take_while(char::is_ascii_digit).collect();
            outdated.push(digits.parse().expect("the number of a payment"));
        }
    }
    Ok(outdated)
}
