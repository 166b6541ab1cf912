//! The arguments that name the server, cluster or quorum.

use std::{env, path::PathBuf, time::Duration};

use clap::{Arg, Args};
use tairlock_core::driver::redis::deployment::{Naming, TargetSettings, parse_switch, unquoted};

use super::time;

/// The server, and how to reach it.
#[derive(Args, Debug)]
#[command(next_help_heading = "Server", mut_args = without_empty_variable)]
pub(crate) struct TargetArguments {
    /// The server: `redis://user:password@host:port/database`, `rediss://…` for TLS, `unix:///path`,
    /// `redis-cluster://host1,host2` or `redis-sentinel://host1,host2#name`. Several URLs, by
    /// repetition or with spaces between, need one of the next three options. Other users of this machine see the
    /// arguments of processes, so keep a password in the variable.
    #[arg(
        short,
        long,
        global = true,
        env = "TAIRLOCK_URL",
        hide_env_values = true,
        value_name = "URL"
    )]
    pub(crate) url: Vec<String>,

    /// The URLs are nodes of a cluster.
    #[arg(
        long,
        global = true,
        env = "TAIRLOCK_CLUSTER", hide_env_values = true,
        value_parser = switch
    )]
    pub(crate) cluster: bool,

    /// The URLs are sentinels, and this is the primary's name, or a URL with the name in place of the host.
    #[arg(
        long,
        global = true,
        env = "TAIRLOCK_SENTINEL",
        hide_env_values = true,
        value_name = "PRIMARY"
    )]
    pub(crate) sentinel: Option<String>,

    /// The URLs are independent servers, most of which must agree.
    #[arg(
        long,
        global = true,
        env = "TAIRLOCK_QUORUM", hide_env_values = true,
        value_parser = switch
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

    /// A file with the password of the sentinels. It may be the same file as that of the primary.
    #[arg(
        long,
        global = true,
        env = "TAIRLOCK_SENTINEL_PASSWORD_FILE",
        hide_env_values = true,
        value_name = "FILE"
    )]
    pub(crate) sentinel_password_file: Option<PathBuf>,

    /// The CA certificate that signed the server's certificate, as PEM.
    ///
    /// You can pass a self-signed server certificate as `--ca` if it has the constraint `CA:FALSE`.
    /// Otherwise, end the URL with `#insecure`: the connection is then encrypted, but the certificate is not
    /// verified.
    #[arg(long, global = true, env = "TAIRLOCK_CA", hide_env_values = true, value_name = "FILE")]
    pub(crate) ca: Option<PathBuf>,

    /// The client's own certificate, as PEM.
    #[arg(
        long,
        global = true,
        env = "TAIRLOCK_CERT",
        hide_env_values = true,
        value_name = "FILE",
        requires = "cert_key",
        allow_hyphen_values = true
    )]
    pub(crate) cert: Option<PathBuf>,

    /// The key of the client's own certificate, as PEM.
    // A key that is passed in place of its path begins with hyphens, and the usage error would print it.
    #[arg(
        long,
        global = true,
        env = "TAIRLOCK_CERT_KEY",
        hide_env_values = true,
        value_name = "FILE",
        requires = "cert",
        allow_hyphen_values = true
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
        value_parser = |text: &str| time::duration(unquoted(text))
    )]
    pub(crate) timeout: Duration,
}

impl TargetArguments {
    /// Returns the settings that the library interprets, as it does those of `Client::from_env`.
    pub(crate) fn settings(&self) -> TargetSettings {
        TargetSettings {
            naming: Naming::Flags,
            urls: self.url.clone(),
            cluster: self.cluster,
            sentinel: self.sentinel.clone(),
            quorum: self.quorum,
            password_file: self.password_file.clone(),
            sentinel_password_file: self.sentinel_password_file.clone(),
            ca: self.ca.clone(),
            cert: self.cert.clone(),
            cert_key: self.cert_key.clone(),
        }
    }
}

fn switch(value: &str) -> Result<bool, String> {
    parse_switch(value).map(Option::unwrap_or_default).map_err(|flaw| format!("it {flaw}"))
}

/// Takes an empty variable for an unset one, as in `TAIRLOCK_CA=${CA}` from a template.
pub(super) fn without_empty_variable(argument: Arg) -> Arg {
    match argument.get_env().and_then(env::var_os) {
        Some(value) if value.is_empty() => argument.env(None),
        _ => argument,
    }
}

/// The environment variables that a command under a lock does not receive. It keeps the label, so that a job's locks have one name.
pub(crate) const VARIABLES: [&str; 15] = [
    "TAIRLOCK_URL",
    "TAIRLOCK_CLUSTER",
    "TAIRLOCK_SENTINEL",
    "TAIRLOCK_QUORUM",
    "TAIRLOCK_PASSWORD_FILE",
    "TAIRLOCK_SENTINEL_PASSWORD_FILE",
    "TAIRLOCK_CA",
    "TAIRLOCK_CERT",
    "TAIRLOCK_CERT_KEY",
    "TAIRLOCK_PREFIX",
    "TAIRLOCK_TIMEOUT",
    "TAIRLOCK_CONFIRM",
    "TAIRLOCK_TTL",
    "TAIRLOCK_COMMAND_SET",
    "TAIRLOCK_ACCEPT_EVICTION",
];
