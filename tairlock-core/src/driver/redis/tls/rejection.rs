//! The errors of TLS that show a running server.

use redis::RedisError;

/// Returns whether either side has rejected the other's certificate.
///
/// Other alerts may be those of a proxy whose server is dead. OpenSSL sends `decrypt_error` for a
/// certificate from a replaced CA.
pub(crate) fn is_rejected_certificate(error: &RedisError) -> bool {
    #[cfg(feature = "rustls")]
    if let Some(error) = rustls_error(error) {
        use rustls::{AlertDescription as Alert, Error};

        return matches!(
            error,
            Error::InvalidCertificate(_)
                | Error::NoCertificatesPresented
                | Error::AlertReceived(
                    Alert::NoCertificate
                        | Alert::BadCertificate
                        | Alert::UnsupportedCertificate
                        | Alert::CertificateRevoked
                        | Alert::CertificateExpired
                        | Alert::CertificateUnknown
                        | Alert::CertificateUnobtainable
                        | Alert::CertificateRequired
                        | Alert::BadCertificateStatusResponse
                        | Alert::BadCertificateHashValue
                        | Alert::UnknownCA
                        | Alert::DecryptError
                )
        );
    }
    // With native-tls, only the text tells a rejection from a connection that was closed.
    let text = error.to_string().to_ascii_lowercase().replace(' ', "");
    ["certificate", "unknownca", "decrypterror"].iter().any(|word| text.contains(word))
}

#[cfg(feature = "rustls")]
fn rustls_error(error: &RedisError) -> Option<&rustls::Error> {
    use std::{error::Error, io, sync::Arc};

    // The source is the `Arc` in which redis-rs keeps it.
    let source = error.source()?.downcast_ref::<Arc<dyn Error + Send + Sync>>()?;
    match source.downcast_ref::<io::Error>() {
        Some(error) => error.get_ref()?.downcast_ref(),
        None => source.downcast_ref(),
    }
}

#[cfg(test)]
mod tests {
    use std::io;

    use super::*;

    #[test]
    fn words_of_openssl_tell_a_rejection() {
        for (text, is_rejection) in [
            ("tlsv13 alert certificate required", true),
            ("tlsv1 alert unknown ca", true),
            ("tlsv1 alert decrypt error", true),
            ("tlsv1 alert internal error", false),
        ] {
            let error = RedisError::from(io::Error::other(text));
            assert_eq!(is_rejected_certificate(&error), is_rejection, "{text}");
        }
    }

    #[test]
    #[cfg(feature = "rustls")]
    fn type_of_rustls_tells_a_rejection() {
        use rustls::{AlertDescription as Alert, CertificateError, Error};

        for (error, is_rejection) in [
            (Error::InvalidCertificate(CertificateError::UnknownIssuer), true),
            (Error::AlertReceived(Alert::CertificateRequired), true),
            (Error::AlertReceived(Alert::DecryptError), true),
            (Error::AlertReceived(Alert::HandshakeFailure), false),
            (Error::General("certificate".to_owned()), false),
        ] {
            for wrapped in [io::Error::other(error.clone()).into(), RedisError::from(error.clone())]
            {
                assert_eq!(is_rejected_certificate(&wrapped), is_rejection, "{error}");
            }
        }
    }
}
