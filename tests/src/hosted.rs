//! [`Hosted`]: a stand-in for a hosted service, which is a real server behind a profile of the proxy.

use std::{sync::Mutex, time::Duration};

use tairlock_core::sync::lock_ignoring_poison;

use crate::{Proxy, Server, proxy::Profile, real_time::wait_until, server::Builder, targets::tair};

/// The time by which the replica of [`Hosted::tair_splitting`] lags. It is long, so that no stale read goes unnoticed.
const REPLICA_LAG: Duration = Duration::from_secs(1);

/// A stand-in for a hosted service. Its processes end with it.
#[derive(Debug)]
pub struct Hosted {
    proxy: Proxy,
    further_proxies: Mutex<Vec<Proxy>>,
    profile: Profile,
    primary: Server,
    /// A replica, and its link to the primary.
    replica: Option<(Server, Proxy)>,
}

impl Hosted {
    /// Starts `server` behind `profile`.
    ///
    /// # Panics
    /// If the server or the proxy does not start.
    #[must_use]
    pub fn start(server: Builder, profile: Profile) -> Self {
        let primary = started(server);
        let proxy = Proxy::standing_in(primary.addr(), profile).expect("a proxy");
        Self { proxy, further_proxies: Mutex::default(), profile, primary, replica: None }
    }

    /// Starts the TairString module behind Tair's proxy.
    #[must_use]
    pub fn tair() -> Self {
        Self::start(tair(Server::redis7()), Profile::Tair)
    }

    /// Starts the TairString module behind Tair's proxy, which sends reads to a replica that lags by a second.
    ///
    /// # Panics
    /// If a server or a proxy does not start.
    #[must_use]
    pub fn tair_splitting() -> Self {
        let hosted = Self::replicated(|replica| Profile::TairSplitting(replica.addr()));
        hosted.link().delay(REPLICA_LAG);
        hosted
    }

    /// Starts the TairString module with a replica, behind the `profile` for that replica.
    ///
    /// # Panics
    /// If a server or a proxy does not start.
    #[must_use]
    pub fn replicated(profile: impl FnOnce(&Server) -> Profile) -> Self {
        let primary = started(tair(Server::redis7()));
        let link = Proxy::start(primary.addr()).expect("a proxy");
        let replica =
            tair(Server::redis7()).config(["replicaof", "127.0.0.1", &link.port().to_string()]);
        let replica = started(replica);
        let mut cli = primary.cli();
        wait_until("a replica in sync", || {
            let mut write = redis::pipe();
            write.set("in sync", 1).ignore().del("in sync").ignore().cmd("WAIT").arg(1).arg(100);
            write.query(&mut cli).is_ok_and(|(acked,): (u32,)| acked == 1)
        });
        let profile = profile(&replica);
        let proxy = Proxy::standing_in(primary.addr(), profile).expect("a proxy");
        Self {
            proxy,
            further_proxies: Mutex::default(),
            profile,
            primary,
            replica: Some((replica, link)),
        }
    }

    /// The URL for clients.
    #[must_use]
    pub fn url(&self) -> String {
        self.proxy.url()
    }

    /// Starts a further proxy with the same profile, and returns its URL. The connections of one proxy share a lock, so on a
    /// busy machine the commands of one test would delay the renewals of another.
    ///
    /// # Panics
    /// If the proxy does not start.
    #[must_use]
    pub fn url_of_a_new_proxy(&self) -> String {
        let proxy = Proxy::standing_in(self.primary.addr(), self.profile).expect("a proxy");
        let url = proxy.url();
        lock_ignoring_poison(&self.further_proxies).push(proxy);
        url
    }

    /// The proxy, for its record and its faults.
    #[must_use]
    pub fn proxy(&self) -> &Proxy {
        &self.proxy
    }

    /// The link by which the replica follows.
    ///
    /// # Panics
    /// If there is no replica.
    #[must_use]
    pub fn link(&self) -> &Proxy {
        &self.replica.as_ref().expect("a replica").1
    }

    /// The server behind the proxy.
    #[must_use]
    pub fn primary(&self) -> &Server {
        &self.primary
    }
}

fn started(server: Builder) -> Server {
    server.start().unwrap_or_else(|error| panic!("{error}"))
}
