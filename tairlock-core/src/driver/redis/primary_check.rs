//! The check of a primary that a single sentinel disputes without a higher epoch.

use std::{sync::Arc, time::Duration};

use super::{endpoint::Source, server::Server};
use crate::{
    BackendError, BackendErrorKind, dialect,
    driver::backend::{Backend, ConnectionRole},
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
    // A server that is busy or full, or that rejects the login, may still be the primary.
    let is_gone = |error: BackendError| {
        error.is_silence()
            || error.is_readonly_replica()
            || error.kind() == BackendErrorKind::ReadOnly
    };
    // The first attempt may only find a connection that broke while it was idle.
    let has_failed =
        ask_role(&server).await.is_err_and(is_gone) && ask_role(&server).await.is_err_and(is_gone);
    if let Source::Sentinels(watch, _) = &server.endpoint().source {
        watch.on_checked(&primary, has_failed);
    }
}

async fn ask_role(server: &Server) -> Result<(), BackendError> {
    let connection = server.connection(ConnectionRole::Background, Duration::MAX).await?;
    let replies = connection.send_batch(dialect::role(), server.endpoint().timeouts().response);
    dialect::parse_role(replies.await?.first())
}
