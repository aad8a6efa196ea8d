//! TLS for clients, from a certificate and a key in PEM files: rustls with ring, and ALPN for HTTP/2 and HTTP/1.1.
//!
//! A renewed certificate applies to new connections. Open connections keep the old one. Invariant: a certificate is
//! never served with a key that does not match it.

#[cfg(test)]
mod tls_test;

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use anabranch_user_files::read_pem;
use rustls::ServerConfig;
use rustls::crypto::ring;
use rustls::pki_types::pem::{self, PemObject};
use rustls::pki_types::{CertificateDer, PrivateKeyDer};

use crate::CertificateMetrics;
use crate::watched_file::Source;

/// Protocols offered to clients, the preferred one first. `SubscribeToShard` needs `h2` in several SDKs.
const ALPN: [&[u8]; 2] = [b"h2", b"http/1.1"];

/// Why the TLS files cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum TlsError {
    #[error("read the TLS file {}: {reason}", path.display())]
    Io { path: PathBuf, reason: io::Error },
    #[error("{} is not valid PEM: {reason}", path.display())]
    Pem { path: PathBuf, reason: String },
    #[error("{} has no certificate; it must hold the chain in PEM ('-----BEGIN CERTIFICATE-----'), the server's own first", path.display())]
    NoCertificate { path: PathBuf },
    #[error("{} has no private key; it must hold one in PEM ('-----BEGIN PRIVATE KEY-----')", path.display())]
    NoKey { path: PathBuf },
    #[error("the private key in {0} is encrypted; write it without a passphrase: openssl pkey -in {0} -out NEW_FILE", path.display())]
    EncryptedKey { path: PathBuf },
    /// Certificate and key do not match, or rustls does not support them.
    #[error("use the certificate in {} with the key in {}: {reason}", certificate.display(), key.display())]
    Pair {
        certificate: PathBuf,
        key: PathBuf,
        reason: rustls::Error,
    },
}

/// The files of a certificate chain and of its private key.
#[derive(Debug, Clone)]
pub struct TlsFiles {
    certificate: PathBuf,
    key: PathBuf,
    metrics: Option<CertificateMetrics>,
}

impl TlsFiles {
    pub fn new(certificate: impl Into<PathBuf>, key: impl Into<PathBuf>) -> Self {
        Self {
            certificate: certificate.into(),
            key: key.into(),
            metrics: None,
        }
    }

    /// Reports the validity of each certificate that is loaded.
    #[must_use]
    pub fn with_metrics(self, metrics: CertificateMetrics) -> Self {
        let metrics = Some(metrics);
        Self { metrics, ..self }
    }

    /// Path of the certificate file.
    pub fn certificate(&self) -> &Path {
        &self.certificate
    }

    /// Loads the certificate chain.
    pub fn certificates(&self) -> Result<Vec<CertificateDer<'static>>, TlsError> {
        let certificates = certificates_in(&self.certificate)?;
        if certificates.is_empty() {
            return Err(TlsError::NoCertificate {
                path: self.certificate.clone(),
            });
        }
        Ok(certificates)
    }

    /// Wraps an error of rustls about the two files.
    pub fn pair(&self, reason: rustls::Error) -> TlsError {
        TlsError::Pair {
            certificate: self.certificate.clone(),
            key: self.key.clone(),
            reason,
        }
    }

    /// Loads the private key.
    pub fn private_key(&self) -> Result<PrivateKeyDer<'static>, TlsError> {
        let path = || self.key.clone();
        let pem = read(&self.key)?;
        match PrivateKeyDer::from_pem_slice(&pem) {
            Ok(key) => Ok(key),
            Err(pem::Error::NoItemsFound) if is_encrypted(&pem) => {
                Err(TlsError::EncryptedKey { path: path() })
            }
            Err(pem::Error::NoItemsFound) => Err(TlsError::NoKey { path: path() }),
            Err(error) => Err(malformed(&self.key, &error)),
        }
    }
}

impl Source for TlsFiles {
    type Value = ServerConfig;
    type Error = TlsError;

    fn files(&self) -> Vec<&Path> {
        vec![&self.certificate, &self.key]
    }

    fn load(&self) -> Result<ServerConfig, TlsError> {
        let certificates = self.certificates()?;
        let key = self.private_key()?;
        let pair = |source| self.pair(source);
        let mut config = ServerConfig::builder_with_provider(Arc::new(ring::default_provider()))
            .with_safe_default_protocol_versions()
            .map_err(pair)?
            .with_no_client_auth()
            .with_single_cert(certificates.clone(), key)
            .map_err(pair)?;
        config.alpn_protocols = ALPN.map(<[u8]>::to_vec).to_vec();
        if let Some(metrics) = &self.metrics {
            metrics.set("api", &certificates[..1]);
        }
        Ok(config)
    }
}

/// Loads all certificates of a PEM file. May return none.
pub(crate) fn certificates_in(path: &Path) -> Result<Vec<CertificateDer<'static>>, TlsError> {
    CertificateDer::pem_slice_iter(&read(path)?)
        .collect::<Result<_, _>>()
        .map_err(|error| malformed(path, &error))
}

fn read(path: &Path) -> Result<Vec<u8>, TlsError> {
    let text = read_pem(path).map_err(|reason| TlsError::Io {
        path: path.to_owned(),
        reason,
    })?;
    Ok(text.into_bytes())
}

fn malformed(path: &Path, error: &pem::Error) -> TlsError {
    TlsError::Pem {
        path: path.to_owned(),
        reason: error.to_string(),
    }
}

fn is_encrypted(pem: &[u8]) -> bool {
    String::from_utf8_lossy(pem).contains("ENCRYPTED")
}
