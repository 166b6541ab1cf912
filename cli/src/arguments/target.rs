//! The arguments that name the server, cluster or quorum.

use std::{env, path::PathBuf, time::Duration};

use clap::{Arg, Args, builder::FalseyValueParser};

use super::time::duration;

/// The server, and how to reach it.
#[derive(Args, Debug)]
#[command(next_help_heading = "Server", mut_args = without_empty_variable)]
pub(crate) struct TargetArguments {
    /// The server: `redis://user:password@host:port/database`, `rediss://…` for TLS, or `unix:///path`. Several URLs, by
    /// repetition or with spaces between, need one of the next three options. Other users of this machine see the
    /// arguments of processes, so keep a password in the variable.
    #[arg(long, global = true, env = "TAIRLOCK_URL", hide_env_values = true, value_name = "URL")]
    pub(crate) url: Vec<String>,

    /// The URLs are nodes of a cluster.
    #[arg(
        long,
        global = true,
        env = "TAIRLOCK_CLUSTER", hide_env_values = true,
        value_parser = FalseyValueParser::new(),
        conflicts_with_all = ["sentinel", "quorum"]
    )]
    pub(crate) cluster: bool,

    /// The URLs are sentinels, and this is the primary's name, or a URL with the name in place of the host.
    #[arg(
        long,
        global = true,
        env = "TAIRLOCK_SENTINEL",
        hide_env_values = true,
        value_name = "PRIMARY",
        conflicts_with = "quorum"
    )]
    pub(crate) sentinel: Option<String>,

    /// The URLs are independent servers, most of which must agree.
    #[arg(
        long,
        global = true,
        env = "TAIRLOCK_QUORUM", hide_env_values = true,
        value_parser = FalseyValueParser::new()
    )]
    pub(crate) quorum: bool,

    /// A file with the password, in place of the URL's. It is read again for each connection, as the certificates are.
    #[arg(
        long,
        global = true,
        env = "TAIRLOCK_PASSWORD_FILE",
        hide_env_values = true,
        value_name = "FILE"
    )]
    pub(crate) password_file: Option<PathBuf>,

    /// The certificate of the authority that signed the server's certificate, as PEM.
    #[arg(long, global = true, env = "TAIRLOCK_CA", hide_env_values = true, value_name = "FILE")]
    pub(crate) ca: Option<PathBuf>,

    /// The client's own certificate, as PEM.
    #[arg(
        long,
        global = true,
        env = "TAIRLOCK_CERT",
        hide_env_values = true,
        value_name = "FILE",
        requires = "cert_key"
    )]
    pub(crate) cert: Option<PathBuf>,

    /// The key of the client's own certificate, as PEM.
    #[arg(
        long,
        global = true,
        env = "TAIRLOCK_CERT_KEY",
        hide_env_values = true,
        value_name = "FILE",
        requires = "cert"
    )]
    pub(crate) cert_key: Option<PathBuf>,

    /// The prefix of every key.
    #[arg(
        long,
        global = true,
        env = "TAIRLOCK_PREFIX",
        hide_env_values = true,
        default_value = "",
        hide_default_value = true
    )]
    pub(crate) prefix: String,

    /// The name under which others see this client, in place of `host:pid`.
    #[arg(
        long,
        global = true,
        env = "TAIRLOCK_LABEL",
        hide_env_values = true,
        value_name = "NAME"
    )]
    pub(crate) label: Option<String>,

    /// How long to wait for a connection, and for each reply.
    #[arg(
        long,
        global = true,
        env = "TAIRLOCK_TIMEOUT", hide_env_values = true,
        value_name = "TIME",
        default_value = "1s",
        value_parser = duration
    )]
    pub(crate) timeout: Duration,
}

/// Takes an empty variable for an unset one, as in `TAIRLOCK_CA=${CA}` from a template.
fn without_empty_variable(argument: Arg) -> Arg {
    match argument.get_env().and_then(env::var_os) {
        Some(value) if value.is_empty() => argument.env(None),
        _ => argument,
    }
}

/// The environment variables that a command under a lock does not receive. It keeps the label, so that a job's locks have one name.
pub(crate) const VARIABLES: [&str; 10] = [
    "TAIRLOCK_URL",
    "TAIRLOCK_CLUSTER",
    "TAIRLOCK_SENTINEL",
    "TAIRLOCK_QUORUM",
    "TAIRLOCK_PASSWORD_FILE",
    "TAIRLOCK_CA",
    "TAIRLOCK_CERT",
    "TAIRLOCK_CERT_KEY",
    "TAIRLOCK_PREFIX",
    "TAIRLOCK_TIMEOUT",
];
