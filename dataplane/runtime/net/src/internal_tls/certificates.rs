//! Loads a certificate, its key and the certificate authority (CA), and builds the rustls configuration for both ends
//! of a connection.
//!
//! **Invariant:** before a certificate is used, it passes the checks that other pods will apply: signed by the CA,
//! within its validity period, with the right name, usable for servers and clients.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use rustls::client::{Resumption, WebPkiServerVerifier};
use rustls::crypto::ring;
use rustls::pki_types::{CertificateDer, ServerName};
use rustls::server::{NoServerSessionStorage, ParsedCertificate, WebPkiClientVerifier};
use rustls::version::TLS13;
use rustls::{ClientConfig, RootCertStore, ServerConfig};

use crate::CertificateMetrics;
use crate::tls::{TlsError, TlsFiles, certificates_in};
use crate::watched_file::Source;

/// gRPC needs HTTP/2.
const ALPN: &[u8] = b"h2";

/// Why the certificate of this process cannot be used.
#[derive(Debug, thiserror::Error)]
pub(super) enum CertificatesError {
    #[error(transparent)]
    File(#[from] TlsError),
    #[error("{} has no certificate; it must hold the certificate (PEM) of the CA that signs the pods' certificates, and both CAs during a CA rotation", .0.display())]
    NoAuthority(PathBuf),
    #[error("use the authority in {}: {reason}", path.display())]
    Authority { path: PathBuf, reason: String },
    /// Other pods would reject the certificate.
    #[error(
        "other pods would refuse the certificate in {}: {reason}; it must be signed by a CA in {}, be within its validity period, have the DNS \
         name {name}, and be for servers and clients (where it has extended key usages, serverAuth and clientAuth)",
        certificate.display(), authority.display()
    )]
    Refused {
        certificate: PathBuf,
        authority: PathBuf,
        name: String,
        reason: Box<rustls::Error>,
    },
}

/// TLS configurations for accepting and for opening connections.
pub(super) struct Certificates {
    pub server: Arc<ServerConfig>,
    pub client: Arc<ClientConfig>,
}

pub(super) struct CertificateFiles {
    own: TlsFiles,
    authority: PathBuf,
    key: PathBuf,
    name: ServerName<'static>,
    pub(super) metrics: Option<CertificateMetrics>,
}

impl CertificateFiles {
    /// File names are those of a Secret of type `kubernetes.io/tls`.
    pub(super) fn new(directory: &Path, name: ServerName<'static>) -> Self {
        let certificate = directory.join("tls.crt");
        let key = directory.join("tls.key");
        Self {
            own: TlsFiles::new(certificate, &key),
            authority: directory.join("ca.crt"),
            key,
            name,
            metrics: None,
        }
    }

    fn authorities(&self) -> Result<Arc<RootCertStore>, CertificatesError> {
        let mut authorities = RootCertStore::empty();
        for authority in certificates_in(&self.authority)? {
            let added = authorities.add(authority);
            added.map_err(|error| self.authority_error(&error))?;
        }
        if authorities.is_empty() {
            return Err(CertificatesError::NoAuthority(self.authority.clone()));
        }
        Ok(Arc::new(authorities))
    }

    fn authority_error(&self, error: &impl ToString) -> CertificatesError {
        CertificatesError::Authority {
            path: self.authority.clone(),
            reason: error.to_string(),
        }
    }

    fn refused(&self, source: rustls::Error) -> CertificatesError {
        CertificatesError::Refused {
            certificate: self.own.certificate().to_owned(),
            authority: self.authority.clone(),
            name: self.name.to_str().into_owned(),
            reason: Box::new(source),
        }
    }
}

impl Source for CertificateFiles {
    type Value = Certificates;
    type Error = CertificatesError;

    fn files(&self) -> Vec<&Path> {
        vec![self.own.certificate(), &self.key, &self.authority]
    }

    fn load(&self) -> Result<Certificates, CertificatesError> {
        let authorities = self.authorities()?;
        let chain = self.own.certificates()?;
        let key = self.own.private_key()?;
        let provider = Arc::new(ring::default_provider());
        let server_verifier = WebPkiServerVerifier::builder_with_provider(
            Arc::clone(&authorities),
            Arc::clone(&provider),
        )
        .build()
        .map_err(|error| self.authority_error(&error))?;
        let client_verifier =
            WebPkiClientVerifier::builder_with_provider(authorities, Arc::clone(&provider))
                .build()
                .map_err(|error| self.authority_error(&error))?;

        let mut client = ClientConfig::builder_with_provider(Arc::clone(&provider))
            .with_protocol_versions(&[&TLS13])
            .map_err(|error| self.own.pair(error))?
            .with_webpki_verifier(Arc::clone(&server_verifier))
            .with_client_auth_cert(chain.clone(), key.clone_key())
            .map_err(|error| self.own.pair(error))?;
        client.alpn_protocols = vec![ALPN.to_vec()];
        // Connections are long-lived, so resumption gains nothing. Every connection checks the certificate again.
        client.resumption = Resumption::disabled();

        let now = client
            .time_provider
            .current_time()
            .ok_or_else(|| self.refused(rustls::Error::FailedToGetCurrentTime))?;
        verify_as_server(&*server_verifier, &chain, &self.name, now)
            .and_then(|()| verify_as_client(&*client_verifier, &chain, now))
            .map_err(|error| self.refused(error))?;

        let mut server = ServerConfig::builder_with_provider(provider)
            .with_protocol_versions(&[&TLS13])
            .map_err(|error| self.own.pair(error))?
            .with_client_cert_verifier(client_verifier)
            .with_single_cert(chain.clone(), key)
            .map_err(|error| self.own.pair(error))?;
        server.alpn_protocols = vec![ALPN.to_vec()];
        server.session_storage = Arc::new(NoServerSessionStorage {});
        server.send_tls13_tickets = 0;
        if let Some(metrics) = &self.metrics {
            metrics.set("internal", &chain[..1]);
            metrics.set(
                "internal-ca",
                &certificates_in(&self.authority).unwrap_or_default(),
            );
        }
        Ok(Certificates {
            server: Arc::new(server),
            client: Arc::new(client),
        })
    }
}

fn verify_as_server(
    verifier: &dyn rustls::client::danger::ServerCertVerifier,
    chain: &[CertificateDer<'_>],
    name: &ServerName<'_>,
    now: rustls::pki_types::UnixTime,
) -> Result<(), rustls::Error> {
    let (own, others) = split(chain)?;
    let outcome = verifier.verify_server_cert(own, others, name, &[], now);
    outcome.map(drop)
}

fn verify_as_client(
    verifier: &dyn rustls::server::danger::ClientCertVerifier,
    chain: &[CertificateDer<'_>],
    now: rustls::pki_types::UnixTime,
) -> Result<(), rustls::Error> {
    let (own, others) = split(chain)?;
    verifier.verify_client_cert(own, others, now).map(drop)
}

/// Separates the certificate of the process itself from the intermediate certificates.
fn split<'a, 'b>(
    chain: &'a [CertificateDer<'b>],
) -> Result<(&'a CertificateDer<'b>, &'a [CertificateDer<'b>]), rustls::Error> {
    chain
        .split_first()
        .ok_or(rustls::Error::NoCertificatesPresented)
}

/// Verifies the client's DNS name. The CA may also sign certificates for processes outside the cluster.
pub(super) fn has_name(
    chain: Option<&[CertificateDer<'_>]>,
    name: &ServerName<'_>,
) -> Result<(), rustls::Error> {
    let (own, _) = split(chain.unwrap_or_default())?;
    rustls::client::verify_server_name(&ParsedCertificate::try_from(own)?, name)
}
