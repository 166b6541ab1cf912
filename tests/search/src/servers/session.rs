//! [`Session`]: the requests of one connection, which its server executes in their order.

use std::time::Duration;

use tairlock_core::dialect::{Batch, Reply};
use tairlock_offline::world::{now, sleep_until, spawn};
use tokio::sync::{mpsc, oneshot};

use super::{
    Front, lua,
    resp::{Bytes, Resp, number},
    with,
};
use crate::ms;

struct Request {
    /// The time at which the server gets to it.
    turn: Duration,
    commands: Vec<Vec<Bytes>>,
    /// Gets the replies, and the time of their arrival.
    reply_to: oneshot::Sender<(Duration, Vec<Reply>)>,
}

/// The client's end of a connection. The server executes what was sent, even after this is dropped.
pub struct Session {
    socket: usize,
    requests: mpsc::UnboundedSender<Request>,
}

impl Session {
    pub fn start(socket: usize) -> Self {
        let (requests, received) = mpsc::unbounded_channel();
        drop(spawn(serve(socket, received)));
        Self { socket, requests }
    }

    /// Returns the replies to `batch`; `None` if the server closes the connection first.
    pub async fn request(&self, batch: Batch) -> Option<Vec<Reply>> {
        if with(|it| it.sockets[self.socket].is_silent) {
            return std::future::pending().await;
        }
        let commands: Vec<Vec<Bytes>> =
            batch.iter().map(|it| it.args().map(Vec::from).collect()).collect();
        // The servers are scaled down, so the probes of an opening would weigh as much as thousands of real requests.
        let is_opening = commands.iter().any(|it| it[0] == b"COMMAND");
        // `EXISTS` is a part of the release before it.
        let requests = commands.iter().filter(|it| has_keys(it) && it[0] != b"EXISTS");
        // The read of the replicas' record weighs as little as the `INFO` that it follows.
        let requests = requests.filter(|it| it[0] != b"HMGET" || !it[1].ends_with(b":replicas"));
        let count = if is_opening { 1 } else { requests.count() };
        let turn = with(|it| {
            let (arrival, cost) = (now() + it.latency.one_way(), it.cost * count as u32);
            let is_open = it.sockets[self.socket].is_open;
            if is_open { it.node_of(self.socket).take_turn(arrival, cost) } else { arrival }
        });
        let (reply_to, replied) = oneshot::channel();
        self.requests.send(Request { turn, commands, reply_to }).ok()?;
        let (arrival, replies) = replied.await.ok()?;
        sleep_until(arrival).await;
        Some(replies)
    }
}

fn has_keys(words: &[Bytes]) -> bool {
    let others = ["PING", "INFO", "ROLE", "CLIENT", "COMMAND", "WAIT", "WAITAOF", "SUBSCRIBE"];
    !others.iter().any(|it| it.as_bytes() == words[0])
}

async fn serve(socket: usize, mut requests: mpsc::UnboundedReceiver<Request>) {
    let (is_open, mut arrival) = (|| with(|it| it.sockets[socket].is_open), Duration::ZERO);
    while let Some(Request { turn, commands, reply_to }) = requests.recv().await {
        sleep_until(turn).await;
        sleep_until(with(|it| it.node_of(socket).stalled_until)).await;
        let held_until = with(|it| it.sockets[socket].held_until);
        if held_until > now() {
            sleep_until(held_until).await;
        }
        let mut replies = Vec::new();
        for words in commands.iter().take_while(|_| is_open()) {
            let reply = execute(socket, words).await;
            if with(|it| it.is_traced) {
                trace(socket, words, &reply);
            }
            replies.push(reply.decode());
        }
        // A slow reply holds up those behind it.
        arrival = arrival.max(now() + with(|it| it.way_back(socket))) + Duration::from_nanos(1);
        if is_open() {
            _ = reply_to.send((arrival, replies));
        }
    }
    with(|it| it.sockets[socket].is_open = false);
}

fn trace(socket: usize, words: &[Bytes], reply: &Resp) {
    fn shown(reply: &Resp) -> String {
        match reply {
            Resp::Bulk(bytes) => format!("{:.20}", bytes.escape_ascii().to_string()),
            Resp::List(items) => items.iter().map(shown).collect::<Vec<_>>().join(" "),
            other => format!("{other:?}"),
        }
    }
    let (node, command) = (with(|it| it.sockets[socket].node), shown(&Resp::list(words)));
    println!("{:.3} node {node} #{socket} {command} => {}", now().as_secs_f64(), shown(reply));
}

async fn execute(socket: usize, words: &[Bytes]) -> Resp {
    if let Some((refusal, end)) = with(|it| it.node_of(socket).refusal)
        && now() < end
        && (refusal.is_total || has_keys(words))
    {
        return Resp::error(refusal.line);
    }
    let (node, awaited) = with(|it| (it.sockets[socket].node, it.sockets[socket].awaited));
    let reply = match &words[0][..] {
        b"WAIT" if with(|it| it.front) == Front::EchoingProxy => Some(Resp::Int(number(&words[1]))),
        b"WAIT" => None,
        b"EVAL" | b"EVALSHA" => Some(evaluate(socket, words)),
        _ => Some(with(|it| it.command(socket, words))),
    };
    with(|it| {
        if it.is_redis_70 {
            it.sockets[socket].awaited = it.nodes[node].offset;
        }
    });
    match reply {
        Some(reply) => reply,
        None => wait(socket, node, awaited, words).await,
    }
}

fn evaluate(socket: usize, words: &[Bytes]) -> Resp {
    let mut hash = words[1].clone();
    if words[0] == b"EVAL" {
        hash = lua::load(&hash);
        with(|it| it.node_of(socket).scripts.insert(hash.clone()));
    } else if !with(|it| it.node_of(socket).scripts.contains(&hash)) {
        return Resp::error("NOSCRIPT No matching script. Please use EVAL.");
    }
    let (keys, arguments) = words[3..].split_at(number(&words[2]) as usize);
    lua::run(socket, &hash, keys, arguments)
}

/// Executes a `WAIT`.
///
/// The manual requires of a proxy that neither a pending one nor the first one after a write reaches another server.
async fn wait(socket: usize, node: usize, awaited: u64, words: &[Bytes]) -> Resp {
    with(|it| it.waits += 1);
    if with(|it| it.sockets[socket].unawaited_on.take()).is_some_and(|it| it != node) {
        with(|it| it.sockets[socket].is_open = false);
    }
    let (wanted, end) = (number(&words[1]), now() + ms(number(&words[2]) as u64));
    loop {
        if with(|it| it.nodes[node].is_demoted) {
            return Resp::error("ERR WAIT cannot be used with replica instances.");
        }
        let (acked, pending): (Vec<_>, Vec<_>) = with(|it| {
            let times = it.nodes[node].replicas.iter().map(|it| it.acknowledges_at(awaited));
            times.partition(|&at| at <= now())
        });
        if acked.len() as i64 >= wanted || now() >= end || !with(|it| it.sockets[socket].is_open) {
            return Resp::Int(acked.len() as i64);
        }
        // A trouble may attach a replica or close the connection meanwhile.
        sleep_until(pending.into_iter().fold(end.min(now() + ms(50)), Duration::min)).await;
    }
}
