//! The password and the certificates in files, which may be replaced while a command runs.

use std::{
    collections::BTreeMap,
    fs,
    path::{Path, PathBuf},
    sync::{Mutex, PoisonError},
};

use anyhow::{Context as _, bail};
use redis::{ClientTlsConfig, ConnectionAddr, TlsCertificates};
use tairlock::{ClientBuilder, Credentials};

use crate::arguments::TargetArguments;

/// The files that the arguments name. Each call reads them again.
#[derive(Clone)]
pub(super) struct Secrets {
    password: Option<PathBuf>,
    ca: Option<PathBuf>,
    cert_and_key: Option<(PathBuf, PathBuf)>,
}

impl Secrets {
    /// Takes the paths from the arguments.
    pub(super) fn new(arguments: &TargetArguments) -> Self {
        Self {
            password: arguments.password_file.clone(),
            ca: arguments.ca.clone(),
            cert_and_key: arguments.cert.clone().zip(arguments.cert_key.clone()),
        }
    }

    /// Makes the client read the files for each new connection.
    pub(super) fn renew_in(self, mut builder: ClientBuilder) -> ClientBuilder {
        if let Some(file) = self.password.clone() {
            let read = move || password(&file).map(Credentials::new);
            builder = builder.credentials(move |_| read().map_err(|error| format!("{error:#}")));
        }
        if self.has_certificates() {
            builder = builder
                .certificates(move |_| self.certificates().map_err(|error| format!("{error:#}")));
        }
        builder
    }

    /// Returns `client` with the present password and certificates.
    pub(super) fn apply(&self, client: redis::Client) -> anyhow::Result<redis::Client> {
        let Some(file) = &self.password else { return self.apply_certificates(client) };
        let info = client.get_connection_info().clone();
        let settings = info.redis_settings().clone().set_password(password(file)?);
        self.apply_certificates(redis::Client::open(info.set_redis_settings(settings))?)
    }

    /// Returns the client of a sentinel, which has a password of its own, and may lack TLS although its primary has it.
    pub(super) fn apply_to_sentinel(&self, client: redis::Client) -> anyhow::Result<redis::Client> {
        match client.get_connection_info().addr() {
            ConnectionAddr::TcpTls { .. } => self.apply_certificates(client),
            _ => Ok(client),
        }
    }

    fn apply_certificates(&self, client: redis::Client) -> anyhow::Result<redis::Client> {
        if !self.has_certificates() {
            return Ok(client);
        }
        let info = client.get_connection_info();
        let ConnectionAddr::TcpTls { insecure, .. } = *info.addr() else {
            bail!("certificates need TLS; write rediss:// in place of redis://");
        };
        if insecure && self.ca.is_some() {
            bail!(
                "`#insecure` checks no certificate, so --ca would have no effect; remove one of them"
            );
        }
        // The error of redis-rs is about the certificates, and names neither user nor password.
        redis::Client::build_with_tls(info.clone(), self.certificates()?)
            .context("the certificates cannot be used")
    }

    const fn has_certificates(&self) -> bool {
        self.ca.is_some() || self.cert_and_key.is_some()
    }

    fn certificates(&self) -> anyhow::Result<TlsCertificates> {
        let root_cert = self.ca.as_deref().map(|file| pem("--ca", file)).transpose()?;
        let client_tls = match &self.cert_and_key {
            Some((cert, key)) => Some(ClientTlsConfig {
                client_cert: pem("--cert", cert)?,
                client_key: pem("--cert-key", key)?,
            }),
            None => None,
        };
        Ok(TlsCertificates { client_tls, root_cert })
    }
}

/// Reads a password: the file's only line. Its spaces belong to it.
fn password(file: &Path) -> anyhow::Result<String> {
    let cause = match String::from_utf8(read("--password-file", file)?) {
        Ok(text) => match text.trim_matches(['\r', '\n']) {
            "" => "is empty",
            line if line.contains(['\r', '\n']) => "has several lines",
            line if line.contains('\0') => "is not UTF-8",
            line => return Ok(line.to_owned()),
        },
        Err(_) => "is not UTF-8",
    };
    bail!("--password-file {} {cause}; save the password alone in it, as UTF-8", file.display())
}

fn pem(flag: &str, file: &Path) -> anyhow::Result<Vec<u8>> {
    let bytes = read(flag, file)?;
    // redis-rs would take such a file, or one that is being written, for "trust nobody".
    if !String::from_utf8_lossy(&bytes).contains("-----END ") {
        bail!(
            "{flag} {} is not PEM; pass a file of UTF-8 with `-----BEGIN` and `-----END`",
            file.display()
        );
    }
    Ok(bytes)
}

/// Reads a file, without the byte order mark that editors on Windows add.
fn read(flag: &str, file: &Path) -> anyhow::Result<Vec<u8>> {
    // A pipe, as in `--password-file <(vault read …)`, has its content only once.
    static PIPES: Mutex<BTreeMap<PathBuf, Vec<u8>>> = Mutex::new(BTreeMap::new());
    let mut pipes = PIPES.lock().unwrap_or_else(PoisonError::into_inner);
    if let Some(bytes) = pipes.get(file) {
        return Ok(bytes.clone());
    }
    let bytes = fs::read(file).with_context(|| format!("cannot read {flag} {}", file.display()))?;
    let bytes = bytes.strip_prefix("\u{feff}".as_bytes()).unwrap_or(&bytes).to_vec();
    if fs::metadata(file).is_ok_and(|it| !it.is_file()) {
        pipes.insert(file.to_owned(), bytes.clone());
    }
    Ok(bytes)
}
