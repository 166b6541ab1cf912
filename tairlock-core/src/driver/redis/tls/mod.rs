//! TLS by rustls: its cryptography provider, and the certificates of a client.

#[cfg(feature = "rustls")]
pub(super) mod certificates;
#[cfg(feature = "rustls")]
mod pem;
pub(super) mod rejection;

#[cfg(feature = "rustls")]
pub use certificates::parse_certificates;

/// Installs *ring* as the default provider, unless the program has installed one.
///
/// Call it before the first TLS connection. redis-rs leaves the choice to the program, and panics without one.
pub fn choose_cryptography() {
    #[cfg(feature = "ring")]
    install_ring();
}

#[cfg(feature = "ring")]
// rustls deprecates this provider because it lacks post-quantum key exchange. Its other one needs a larger C toolchain.
#[allow(deprecated)]
fn install_ring() {
    use rustls::crypto::{CryptoProvider, ring};

    if CryptoProvider::get_default().is_none() {
        // This fails if another thread has installed a provider meanwhile, which then remains.
        _ = ring::default_provider().install_default();
    }
}

/// Returns the provider that TLS connections will use; `None` if the program has to choose one.
#[cfg(feature = "rustls")]
pub(super) fn provider() -> Option<&'static rustls::crypto::CryptoProvider> {
    choose_cryptography();
    // Only this call, which redis-rs makes for each connection, selects a provider by the features
    // of rustls. It panics unless there is exactly one, and would then end a task of the client.
    #[allow(deprecated)]
    let _ = std::panic::catch_unwind(rustls::ClientConfig::builder);
    rustls::crypto::CryptoProvider::get_default().map(AsRef::as_ref)
}

/// The cause and the remedy, as the rest of a sentence about something that needs TLS.
#[cfg(feature = "rustls")]
pub(super) const NEEDS_PROVIDER: &str = "needs a cryptography provider, and rustls has none; call \
    `CryptoProvider::install_default` before the client is built, or enable tairlock's feature `rustls`";

#[cfg(test)]
#[cfg(feature = "ring")]
mod tests {
    #[test]
    fn program_without_a_provider_gets_one() {
        super::choose_cryptography();
        assert!(rustls::crypto::CryptoProvider::get_default().is_some());
    }
}
