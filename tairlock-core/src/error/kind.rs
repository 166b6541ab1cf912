//! What an error of a server or of the network says as data: its [`BackendErrorKind`] and its [`Cause`].

use std::time::Duration;

/// The kind of a [`BackendError`](crate::BackendError).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum BackendErrorKind {
    /// The server could not be reached, or the connection broke.
    Unreachable,
    /// No reply came within the response timeout.
    Timeout,
    /// The user name or the password is wrong or missing.
    Auth,
    /// The user lacks the permission for a command or a key.
    Permission,
    /// The server is a replica, or rejects writes for now.
    ReadOnly,
    /// The server is up but not ready: it loads its data, runs a long script, waits for its primary, or throttles logins.
    /// A proxy that gets no reply from its upstream server reports this too, and so does a lock
    /// for up to 10 s after the server has restarted without `appendonly`.
    NotReady,
    /// The server is full (`maxmemory`) and rejects writes that need memory. One that has just
    /// evicted keys counts as full too, unless the client has `accept_eviction`.
    OutOfMemory,
    /// The key holds a value of another type.
    WrongType,
    /// The cluster is down, is moving slots, or received the command at the wrong node.
    Cluster,
    /// Too few servers of a quorum replied.
    NoQuorum,
    /// The server lacks a command that the operation requires.
    Unsupported,
    /// The server's configuration, the connection settings or an ended runtime prevent the call. Or
    /// a write without `expire` has met a value that has an expiry.
    Config,
    /// The server's reply does not fit the operation.
    UnexpectedReply,
    /// Any other error of the server; the text names it. An error that tairlock does not know is ambiguous.
    Server,
}

/// The cause of an error, where the kind is too coarse for a decision or a remedy.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Cause {
    /// The server is a replica, or is disabled, as Tair is in a switchover.
    Replica,
    /// The server is a primary that a failover has replaced.
    Replaced,
    /// A replica has refused to wait for replicas.
    WaitOnReplica,
    /// The server has fewer replicas than `min-replicas-to-write`.
    TooFewReplicas,
    /// The server refuses writes, because it cannot save its data.
    CannotSave,
    /// A grant has found a lock free that the server may have evicted or lost in a restart, and that
    /// doubt has this time `left`. With `is_watch`, it is only that of a new client.
    MayBeHeld { left: Duration, is_watch: bool },
    /// The server has no append-only file to wait for.
    NoAppendOnly,
    /// The node `to` serves the slot, or will do so when it has moved.
    Redirect { slot: u16, to: String, is_moving: bool },
    /// The slot is moving, so the node refuses a command on several keys.
    TryAgain,
    /// The cluster does not serve the slot.
    ClusterDown,
    /// The keys are in different slots.
    CrossSlot,
    /// The server is no node of a cluster.
    NoCluster,
    /// The user lacks a permission. A script may have written before that.
    Denied { what: Denied, is_in_script: bool },
    /// The server asks for a password.
    PasswordMissing,
    /// The server has no password, and has got one.
    PasswordUnwanted,
    /// The server is at its limit of clients.
    TooManyClients,
    /// The server has no password, so it admits only local clients.
    ProtectedMode,
    /// Tair does not admit the client's IP address.
    NotWhitelisted,
    /// The server has fewer databases.
    NoDatabase,
    /// The server lacks the script that was called by its digest.
    NoScript,
    /// Tair's proxy has refused a script for its text.
    ScriptCheck,
    /// The server has scripts switched off.
    ScriptingOff,
    /// The server runs scripts, but forbids a command that this one calls.
    ForbiddenInScript,
    /// The server runs scripts, but lacks a command that this one calls.
    UnknownInScript,
    /// The server lacks the command with this name.
    UnknownCommand(String),
    /// The server does not know an option of the command.
    Syntax,
    /// The command does not apply to the type of its key.
    WrongType,
    /// The key holds something that is no versioned value under any command set.
    ForeignType,
    /// A TairString has another version.
    StaleVersion,
    /// A host has reported its limit on sizes.
    TooLarge,
}

/// What a user may not use.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Denied {
    Command,
    Key,
    Other,
}
