//! The check of a primary that a single sentinel disputes without a higher epoch.

use std::{sync::Arc, time::Duration};

use super::{
    dial::ask_on_thread, endpoint::Source, login::has_tls, refusal::refusal, server::Server,
};
use crate::{
    BackendError, BackendErrorKind, dialect,
    driver::{
        backend::{Backend, ConnectionRole},
        io::timeout,
    },
    proto::Address,
};

/// Lets the sentinels' watch of `server` check the primary on the server's connections.
pub(super) fn install(server: &Arc<Server>) {
    let Source::Sentinels(watch, _) = &server.endpoint().source else { return };
    // The sentinels' threads end with the server, so they must not keep it.
    let server = Arc::downgrade(server);
    watch.set_check(move |primary| {
        if let Some(server) = server.upgrade() {
            server.endpoint().io().spawn_background(Box::pin(check(Arc::clone(&server), primary)));
        }
    });
}

async fn check(server: Arc<Server>, primary: Address) {
    let has_failed = has_failed(&server).await;
    if let Source::Sentinels(watch, _) = &server.endpoint().source {
        watch.on_checked(&primary, has_failed);
    }
}

async fn has_failed(server: &Server) -> bool {
    // A server that is busy or full, or that rejects the login, may still be the primary.
    let is_gone = |error: &BackendError| {
        error.is_silence()
            || error.is_readonly_replica()
            || error.kind() == BackendErrorKind::ReadOnly
    };
    // The first attempt may only find a connection that broke while it was idle.
    if !ask_role(server).await.is_err_and(|error| is_gone(&error)) {
        return false;
    }
    match ask_role(server).await {
        // If silence were proof: a full primary refuses both connections, redis-rs drops the
        // refusals, and the client follows a stray sentinel to a server that has none of the locks.
        Err(error) if error.is_silence() => !refuses_a_new_connection(server).await,
        role => role.is_err_and(|error| is_gone(&error)),
    }
}

/// Only a refusal counts, because a proxy may answer `PING` for a dead server. A server that has
/// room again passes the next check.
async fn refuses_a_new_connection(server: &Server) -> bool {
    let endpoint = server.endpoint();
    let client = timeout(endpoint.io(), endpoint.timeouts().connect, endpoint.client()).await;
    let Some(Ok(client)) = client else { return false };
    // A blocking connection goes to the `tls_name`, which may lead to a live node while the primary
    // is dead. And native-tls waits for ever for the handshake of a frozen server. A full server
    // sends no refusal over TLS anyway.
    if has_tls(&client) {
        return false;
    }
    // A question that got no thread proves nothing. The sentinel's next answer repeats the check.
    let Some(refusal) = ask_on_thread(endpoint, client, refusal).await else { return true };
    refusal.is_some_and(|it| !it.is_silence())
}

async fn ask_role(server: &Server) -> Result<(), BackendError> {
    let connection = server.connection(ConnectionRole::Background, Duration::MAX).await?;
    let replies = connection.send_batch(dialect::role(), server.endpoint().timeouts().response);
    dialect::parse_role(replies.await?.first())
}
