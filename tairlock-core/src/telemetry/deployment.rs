//! Events about the servers of a client.

use super::contained::emit;
use crate::BackendError;

/// Logs that the sentinels name `primary` in place of the server that the client was connected to.
pub fn log_primary_replaced(name: &str, primary: &str) {
    emit!(warn, name, primary, "the sentinels name another primary; all connections move");
}

/// Logs that the client stays on `primary`, although `sentinel` has `named` another server.
pub fn log_primary_disputed(name: &str, sentinel: &str, named: &str, primary: &str) {
    emit!(
        warn,
        name,
        sentinel,
        named,
        primary,
        "a sentinel disputes the primary; correct it, or restart this client if it is right"
    );
}

/// Logs that new connections to `server` reach another primary than the open ones.
pub fn log_endpoint_moved(server: &str) {
    emit!(warn, server, "the endpoint leads to another primary; all connections move");
}

/// Logs the first call that a limit on new calls has refused with `error`.
pub fn log_limit_refuses(error: &BackendError) {
    emit!(warn, %error, "new calls are refused until the server has caught up");
}

/// Logs that `server` is a node of a cluster, whose other nodes the client cannot reach.
pub fn log_cluster_node(server: &str, remedy: &str) {
    emit!(warn, server, remedy, "the server is a node of a cluster; keys of other nodes will fail");
}

/// Logs that `server` `evicts` some kind of keys when it is full, or does not tell.
pub fn log_server_can_evict(server: &str, evicts: &str, remedy: &str) {
    emit!(
        warn,
        server,
        evicts,
        remedy,
        "the server may evict keys, and with them locks and records"
    );
}

/// Logs that a callback gave no credentials or certificates for `server`.
pub fn log_callback_failed(server: &str, error: &BackendError) {
    emit!(warn, server, %error, "the login was not renewed; the last one is used");
}
