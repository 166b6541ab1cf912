//! Several real servers as one deployment: replicas, sentinels, a cluster, and five independent ones.

mod cluster;
mod five_nodes;
mod replicated;
mod sentinels;
mod tcp_link;
mod wait_until;

use std::{io, thread};

pub use self::{
    cluster::Cluster,
    five_nodes::FiveNodes,
    replicated::{Replicated, await_acks},
    sentinels::Sentinels,
    tcp_link::TcpLink,
};
use crate::server::{self, Builder, Server};

/// A deployment that could not be started or changed.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// A server did not start.
    #[error(transparent)]
    Server(#[from] server::Error),
    /// The system gave no port for a link or a proxy.
    #[error("a link between servers: {0}")]
    Io(#[from] io::Error),
    /// A server refused what the others need of it.
    #[error("a server refused a command of the fixture: {0}")]
    Refused(#[from] redis::RedisError),
    /// A server has ended, although no test has ended it.
    #[error("the server on port {port} has died; its log:\n{log}")]
    Died {
        /// The server's port.
        port: u16,
        /// The server's log.
        log: String,
    },
    /// The deployment did not reach the expected state in time.
    #[error("not within {bound:?}: {what}; last seen: {seen}")]
    NotReady {
        /// The expected state.
        what: String,
        /// For how long.
        bound: std::time::Duration,
        /// The last observed state.
        seen: String,
    },
}

/// Starts all at once, as each takes its time.
fn start_all(builders: Vec<Builder>) -> Result<Vec<Server>, server::Error> {
    thread::scope(|scope| {
        let starting: Vec<_> =
            builders.into_iter().map(|builder| scope.spawn(|| builder.start())).collect();
        let started = starting.into_iter().map(|one| one.join().expect("starting never panics"));
        started.collect()
    })
}
