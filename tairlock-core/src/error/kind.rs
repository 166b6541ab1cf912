//! [`BackendErrorKind`]: the causes of errors of servers and of the network.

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
    /// The server is full (`maxmemory`) and rejects writes that need memory. One that could evict
    /// what a call creates counts as full too, unless the client has `accept_eviction`.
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
