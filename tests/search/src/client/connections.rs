//! The connections for commands and for the background, as each of the two drivers keeps them.

use std::{
    sync::{Arc, Mutex},
    time::Duration,
};

use tairlock::BackendError;
use tairlock_core::{
    driver::{
        BoxFuture,
        attempt::SharedAttempt,
        backend::{ConnectionRole, SharedConnection},
        finished,
        redis::{Connections, Endpoint, Pool, RedisConnection},
    },
    sync::lock_ignoring_poison as lock,
};
use tairlock_offline::world::{spawn, timeout};

type Connecting<'a> = BoxFuture<'a, Result<SharedConnection, BackendError>>;

/// Those of the blocking driver.
pub struct Pools([Arc<Pool>; 2]);

impl Pools {
    pub fn new(endpoint: &Arc<Endpoint>) -> Self {
        Self([10, 1].map(|size| Pool::new(endpoint, size, None)))
    }
}

impl Connections for Pools {
    fn open(&self, role: ConnectionRole) -> Option<SharedConnection> {
        self.0[role as usize].if_open()
    }

    fn connect(&self, role: ConnectionRole, limit: Duration) -> Connecting<'_> {
        Box::pin(self.0[role as usize].connect(limit))
    }
}

/// Those of the async driver.
pub struct Multiplexed {
    endpoint: Arc<Endpoint>,
    open: [Arc<Mutex<Option<SharedConnection>>>; 2],
    attempts: [Arc<SharedAttempt<SharedConnection>>; 2],
}

impl Multiplexed {
    pub fn new(endpoint: &Arc<Endpoint>) -> Self {
        let (open, attempts) = Default::default();
        Self { endpoint: endpoint.clone(), open, attempts }
    }
}

impl Connections for Multiplexed {
    fn open(&self, role: ConnectionRole) -> Option<SharedConnection> {
        let open = lock(&self.open[role as usize]).clone();
        open.filter(|it| !(it.is_broken() || role == ConnectionRole::Background && it.is_suspect()))
    }

    fn connect(&self, role: ConnectionRole, limit: Duration) -> Connecting<'_> {
        let (slot, endpoint) = (self.open[role as usize].clone(), self.endpoint.clone());
        let (outcome, lead) = self.attempts[role as usize].join();
        if let Some(lead) = lead {
            drop(spawn(async move {
                let opened = RedisConnection::open(&endpoint, false).await;
                lead.finish(opened.map(|it| lock(&slot).insert(Arc::new(it)).clone()));
            }));
        }
        Box::pin(async move {
            let connected = timeout(limit, finished(&outcome)).await;
            connected.unwrap_or_else(|| Err(self.endpoint.no_connection(limit)))
        })
    }
}
