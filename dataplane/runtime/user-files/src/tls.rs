//! Builds the TLS configuration of connections to outside servers: buckets, targets of pipes, Prometheus and Kinesis endpoints.
//!
//! The cryptography, the protocol versions and the source of the system's authorities are chosen here. Each caller decides which
//! authorities it trusts.

use std::sync::{Arc, LazyLock};

use rustls::crypto::CryptoProvider;
use rustls::pki_types::CertificateDer;
use rustls::{ClientConfig, ConfigBuilder, RootCertStore, WantsVerifier};

static PROVIDER: LazyLock<Arc<CryptoProvider>> =
    LazyLock::new(|| Arc::new(rustls::crypto::ring::default_provider()));

/// The cryptography of all outgoing connections.
pub fn provider() -> Arc<CryptoProvider> {
    Arc::clone(&PROVIDER)
}

/// Starts a configuration, for a caller that has its own verifier or a client certificate.
pub fn client_builder() -> ConfigBuilder<ClientConfig, WantsVerifier> {
    ClientConfig::builder_with_provider(provider())
        .with_safe_default_protocol_versions()
        .expect("ring has the default versions")
}

/// A configuration that trusts `roots`, and presents no client certificate.
pub fn client_trusting(roots: RootCertStore) -> ClientConfig {
    client_builder()
        .with_root_certificates(roots)
        .with_no_client_auth()
}

/// Reads the certificate authorities of the system. `SSL_CERT_FILE` and `SSL_CERT_DIR` override their location.
pub fn system_authorities() -> Vec<CertificateDer<'static>> {
    rustls_native_certs::load_native_certs().certs
}
