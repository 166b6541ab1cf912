//! The backends of the targets that a builder takes.

use std::sync::{Arc, Mutex};

use redis::Client;

use super::{
    Given,
    addresses::master_name,
    convert::{address, can_seed_cluster, check_distinct},
    endpoint::{QuorumSeat, Settings, Source},
    primary_check,
    sentinel_watch::SentinelWatch,
    server::Server,
};
use crate::{
    ConfigError,
    driver::{backend::Backend, quorum::QuorumBackend},
    proto::{MemberIds, Quorum, RedirectObstacle, Redirects},
};

type Built = Result<Arc<dyn Backend>, ConfigError>;

fn without_redirects(source: Source, obstacle: RedirectObstacle, settings: Settings) -> Built {
    let redirects = Some(Arc::new(Redirects::new(Some(obstacle))));
    Ok(Arc::new(Server::new(source, Settings { redirects, ..settings })))
}

/// Returns the backend of one server. It becomes a cluster at the first redirect, unless there is an `obstacle`.
///
/// # Errors
/// [`ConfigError::Builder`] for options that do not fit the address.
pub fn server(client: Client, obstacle: Option<RedirectObstacle>, settings: Settings) -> Built {
    settings.access.check([&client])?;
    let obstacle = match obstacle {
        Some(RedirectObstacle::CallersConnection) => RedirectObstacle::CallersConnection,
        _ if !can_seed_cluster(&client) => RedirectObstacle::Address,
        #[cfg(feature = "cluster")]
        None => return Ok(Arc::new(super::cluster::ServerOrCluster::new(client, settings))),
        _ => RedirectObstacle::Feature,
    };
    without_redirects(Source::Client(client), obstacle, settings)
}

/// Returns the backend of the caller's own connection or pool.
///
/// # Errors
/// [`ConfigError::Builder`] for options that need connections of the client's own.
pub fn given(given: Arc<dyn Given>, settings: Settings) -> Built {
    settings.access.check([])?;
    without_redirects(Source::Given(given), RedirectObstacle::CallersConnection, settings)
}

/// Returns the backend of the cluster that `seeds` belong to: one node or more, on TCP.
///
/// # Errors
/// [`ConfigError::Builder`] for options that do not fit the addresses.
#[cfg(feature = "cluster")]
pub fn cluster(seeds: &[Client], settings: Settings) -> Built {
    settings.access.check(seeds.first())?;
    Ok(Arc::new(super::cluster::ClusterBackend::new(seeds, settings)))
}

/// Returns the backend of the primary that `sentinels` know by the host of `primary`.
///
/// # Errors
/// [`ConfigError`] without a name, or for options that do not fit the addresses.
pub fn sentinels(primary: Client, sentinels: Vec<Client>, settings: Settings) -> Built {
    settings.access.check(sentinels.iter().chain([&primary]))?;
    let (name, timeout) = (master_name(&primary)?, settings.timeouts.connect);
    let watch = SentinelWatch::start(&settings.io, name, sentinels, &settings.access, timeout);
    let server = Arc::new(Server::new(Source::Sentinels(watch, primary), settings));
    primary_check::install(&server);
    Ok(server)
}

/// Returns the backend of independent servers, of which `needed` must agree.
///
/// # Errors
/// [`ConfigError`] for a server that is given twice, an impossible quorum, or options that do not fit the addresses.
pub fn quorum(clients: Vec<Client>, needed: Option<usize>, settings: Settings) -> Built {
    check_distinct(&clients)?;
    let quorum = Quorum::new(clients.len(), needed)?;
    settings.access.check(&clients)?;
    let ids = Arc::new(Mutex::new(MemberIds::new(quorum)));
    let addresses: Arc<[_]> = clients.iter().map(|it| address(it.get_connection_info())).collect();
    let server = |(index, client)| {
        let member =
            Some(QuorumSeat { index, ids: Arc::clone(&ids), addresses: Arc::clone(&addresses) });
        let settings = Settings { member, coalesces: false, ..settings.clone() };
        let server = Server::new(Source::Client(client), settings);
        Arc::new(server) as Arc<dyn Backend>
    };
    let members = clients.into_iter().enumerate().map(server).collect();
    Ok(Arc::new(QuorumBackend::new(members, quorum, settings.io)))
}
