//! The validation of certificates and keys, before they replace those that work.

use redis::{Client, ClientTlsConfig, ConnectionInfo, IntoConnectionInfo as _, TlsCertificates};
use rustls::{
    RootCertStore,
    pki_types::{CertificateDer, PrivateKeyDer, pem::PemObject as _},
    sign::CertifiedKey,
};

use super::{
    NEEDS_PROVIDER,
    pem::{self, DAMAGED, Flaw},
    provider,
};
use crate::ConfigError;

/// The input that an error is about.
#[derive(Clone, Copy)]
pub(crate) enum Part {
    Authorities,
    Certificate,
    Key,
}

/// Returns `certificates` in strict PEM, if a connection can be opened with them.
///
/// redis-rs compares the key with its certificate only when it connects. A rotation replaces two files, one after the other. A pair
/// that was read in between would replace the last good one, and the next reconnect would fail with a lasting error.
pub(crate) fn validate(certificates: &TlsCertificates) -> Result<TlsCertificates, (Part, Flaw)> {
    let root_cert = certificates.root_cert.as_deref().map(authorities).transpose();
    Ok(TlsCertificates {
        root_cert: root_cert.map_err(|flaw| (Part::Authorities, flaw))?,
        client_tls: certificates.client_tls.as_ref().map(identity).transpose()?,
    })
}

fn authorities(input: &[u8]) -> Result<Vec<u8>, Flaw> {
    let pem = pem::certificates(input)?;
    let (_, invalid) = RootCertStore::empty().add_parsable_certificates(decode(&pem)?);
    if invalid == 0 { Ok(pem) } else { Err(DAMAGED) }
}

fn identity(input: &ClientTlsConfig) -> Result<ClientTlsConfig, (Part, Flaw)> {
    let client_cert =
        pem::certificates(&input.client_cert).map_err(|flaw| (Part::Certificate, flaw))?;
    let chain = decode(&client_cert).map_err(|flaw| (Part::Certificate, flaw))?;
    let client_key = pem::private_key(&input.client_key).map_err(|flaw| (Part::Key, flaw))?;
    let key = PrivateKeyDer::from_pem_slice(&client_key).map_err(|_| (Part::Key, DAMAGED))?;
    let provider = provider().ok_or((Part::Key, NEEDS_PROVIDER))?;
    match CertifiedKey::from_der(chain, key, provider) {
        Ok(_) => Ok(ClientTlsConfig { client_cert, client_key }),
        Err(rustls::Error::InconsistentKeys(_)) => Err((
            Part::Key,
            "does not match the client's certificate; pass the two that were issued together, with that certificate \
             first in its chain",
        )),
        Err(rustls::Error::InvalidCertificate(cause))
            if format!("{cause:?}").contains("UnsupportedCertVersion") =>
        {
            Err((
                Part::Certificate,
                "is not of X.509 version 3; issue it again with an extension, such as `extendedKeyUsage=clientAuth`",
            ))
        }
        Err(rustls::Error::InvalidCertificate(_)) => Err((Part::Certificate, DAMAGED)),
        Err(_) => Err((
            Part::Key,
            "is damaged or of an unsupported type; use RSA with 2048 to 4096 bits, P-256, P-384 or Ed25519",
        )),
    }
}

fn decode(pem: &[u8]) -> Result<Vec<CertificateDer<'static>>, Flaw> {
    CertificateDer::pem_slice_iter(pem).collect::<Result<_, _>>().map_err(|_| DAMAGED)
}

/// Returns the client of `info` with `certificates`, which [`validate`] has returned.
pub(crate) fn attach(
    info: ConnectionInfo,
    certificates: TlsCertificates,
) -> Result<Client, ConfigError> {
    // The error of redis-rs may quote the key.
    Client::build_with_tls(info, certificates).map_err(|_| refused())
}

fn refused() -> ConfigError {
    ConfigError::setting(
        "the TLS library does not accept the certificates; convert the key to PKCS #8 with `openssl pkey`",
    )
}

/// Validates the certificates of a callback, and returns them inside a client, which alone can carry parsed ones.
///
/// # Errors
/// [`ConfigError::Setting`] with the field and the cause, and without any of the content.
pub fn parse_certificates(certificates: &TlsCertificates) -> Result<Client, ConfigError> {
    let certificates = validate(certificates).map_err(|(part, flaw)| {
        let field = match part {
            Part::Authorities => "root_cert",
            Part::Certificate => "client_cert",
            Part::Key => "client_key",
        };
        ConfigError::setting(format!("`{field}` {flaw}"))
    })?;
    attach("rediss://localhost".into_connection_info().map_err(|_| refused())?, certificates)
}
