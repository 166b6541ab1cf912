//! [`Transport`]: the failures of a connection, and their remedies.

/// What has failed on the way to a server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Transport {
    UnreadableRoots,
    NoAltName,
    WrongName,
    CertificateRequired,
    UnknownClientCa,
    CaAsEndEntity,
    Expired,
    Untrusted,
    NoTls,
    Closed,
    NoAnswer,
    NotADirectory,
}

/// The words of rustls, of OpenSSL and of the operating system, in lower case. The first row that
/// matches applies. They choose only a remedy.
const WORDS: [(Transport, &[&str]); 12] = [
    (Transport::UnreadableRoots, &["failed to read pem"]),
    (Transport::NoAltName, &["not valid for any names", "unsupportedcertversion"]),
    (
        Transport::WrongName,
        &["notvalidforname", "not valid for name", "hostname mismatch", "address mismatch"],
    ),
    (Transport::CertificateRequired, &["certificaterequired", "certificate required"]),
    (Transport::UnknownClientCa, &["unknownca", "unknown ca"]),
    (Transport::CaAsEndEntity, &["causedasendentity"]),
    (Transport::Expired, &["expired", "not valid yet", "not yet valid"]),
    (Transport::Untrusted, &["certificate"]),
    (Transport::NoTls, &["corrupt message", "wrong version number", "packet length too long"]),
    (Transport::Closed, &["reset by peer", "broken pipe", "end of file", "forcibly closed"]),
    (Transport::NoAnswer, &["timed out"]),
    (Transport::NotADirectory, &["not a directory"]),
];

impl Transport {
    /// Reads the `text` of another library's error.
    pub(super) fn of(text: &str) -> Option<Self> {
        let text = text.to_ascii_lowercase();
        let row = WORDS.iter().find(|(_, words)| words.iter().any(|it| text.contains(it)));
        row.map(|(transport, _)| *transport)
    }

    /// Returns whether the client has rejected the server's certificate.
    pub(crate) const fn is_of_servers_certificate(self) -> bool {
        matches!(
            self,
            Self::NoAltName
                | Self::WrongName
                | Self::CaAsEndEntity
                | Self::Expired
                | Self::Untrusted
        )
    }

    pub(super) const fn remedy(self) -> &'static str {
        match self {
            Self::UnreadableRoots => {
                "redis-rs reads every file of the system's CA certificates, even if you pass your \
                 own: make that file readable, or name a readable one in `SSL_CERT_FILE`"
            }
            Self::NoAltName => {
                "rustls ignores a certificate's common name: issue the server's certificate again \
                 with a `subjectAltName`"
            }
            Self::WrongName => "connect by a name that the server's certificate has",
            Self::CertificateRequired | Self::UnknownClientCa => {
                "the server requires a client certificate from a CA that it trusts: pass one by \
                 `certificates` or in a `redis::Client`, by `--cert` and `--cert-key`, or by \
                 `TAIRLOCK_CERT` and `TAIRLOCK_CERT_KEY`"
            }
            Self::CaAsEndEntity => {
                "the server's certificate is a CA certificate, as a self-signed one often is: \
                 create it with `-addext basicConstraints=CA:FALSE`, or end the URL with \
                 `#insecure`, which checks no certificate, and for which a program needs the \
                 feature `tls-rustls-insecure` of redis-rs"
            }
            Self::Expired => "renew the certificate, or correct the clock",
            Self::Untrusted => {
                "the server's certificate is not trusted: install the package `ca-certificates`, \
                 which slim images lack, or pass the CA certificate that signed it by \
                 `certificates` or in a `redis::Client`, or by `--ca` or `TAIRLOCK_CA`"
            }
            Self::NoTls => "this port does not speak TLS: write `redis://`, or correct the port",
            Self::Closed => {
                "the server closed the connection without a reply: write `rediss://` if this port \
                 expects TLS, and pass a client certificate if it requires one; otherwise check \
                 that the server is up"
            }
            // With a wrong scheme, each side waits for the other to go on.
            Self::NoAnswer => {
                "check that the server is up and can be reached, and the scheme: a port without \
                 TLS does not answer `rediss://`, nor one with TLS `redis://`. For a distant \
                 server, raise `connect_timeout` or `TAIRLOCK_TIMEOUT`"
            }
            Self::NotADirectory => "check the socket's path; its database is written `?db=3`",
        }
    }
}
