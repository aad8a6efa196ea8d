//! Trusted certificate authorities: from the user's PEM file, else from the system.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use anabranch_user_files::{read_pem, tls};
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{WebPkiServerVerifier, verify_server_name};
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::{
    CertificateError, ClientConfig, DigitallySignedStruct, RootCertStore, SignatureScheme,
};

/// Locations of the system bundle on Debian, Fedora, openSUSE, Alpine and macOS.
const SYSTEM_BUNDLES: [&str; 4] = [
    "/etc/ssl/certs/ca-certificates.crt",
    "/etc/pki/tls/certs/ca-bundle.crt",
    "/etc/ssl/ca-bundle.pem",
    "/etc/ssl/cert.pem",
];

/// Why no certificate authority can be trusted.
#[derive(Debug, thiserror::Error)]
pub enum TrustError {
    #[error("no system certificate authorities found: set --ca-cert FILE")]
    NoSystemBundle,
    #[error("{}: {reason}", path.display())]
    File { path: PathBuf, reason: String },
}

/// Creates a TLS configuration that trusts the authorities in `bundle`, or in the system's bundle.
pub fn tls_config(bundle: Option<&Path>) -> Result<Arc<ClientConfig>, TrustError> {
    let path = match bundle {
        Some(path) => path.to_owned(),
        None => system_bundle().ok_or(TrustError::NoSystemBundle)?,
    };
    let in_file = |reason: &dyn std::fmt::Display| TrustError::File {
        path: path.clone(),
        reason: reason.to_string(),
    };
    let pem = read_pem(&path).map_err(|error| in_file(&error))?;
    let trusted = CertificateDer::pem_slice_iter(pem.as_bytes())
        .collect::<Result<Vec<_>, _>>()
        .map_err(|error| in_file(&error))?;
    let verifier =
        server_verifier(trusted).ok_or_else(|| in_file(&"no certificate in this file"))?;
    let config = tls::client_builder()
        .dangerous()
        .with_custom_certificate_verifier(verifier)
        .with_no_client_auth();
    Ok(Arc::new(config))
}

/// Checks the chain and the name of a server against these authorities. `None` if none of them is valid.
pub fn server_verifier(
    trusted: Vec<CertificateDer<'static>>,
) -> Option<Arc<dyn ServerCertVerifier>> {
    let mut roots = RootCertStore::empty();
    // A system bundle may contain outdated certificates that rustls refuses. The others are enough.
    roots.add_parsable_certificates(trusted.iter().cloned());
    let chains = WebPkiServerVerifier::builder_with_provider(Arc::new(roots), tls::provider())
        .build()
        .ok()?;
    Some(Arc::new(Verifier { chains, trusted }))
}

/// The verifier of rustls, with one exception that OpenSSL makes too: a server may present a trusted certificate that is marked
/// as an authority. `openssl req -x509` creates such certificates.
#[derive(Debug)]
struct Verifier {
    chains: Arc<WebPkiServerVerifier>,
    trusted: Vec<CertificateDer<'static>>,
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        own: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        match self
            .chains
            .verify_server_cert(own, intermediates, name, ocsp_response, now)
        {
            // webpki has checked the validity period before it returns this error, but not the name.
            Err(error) if is_marked_as_authority(&error) => {
                if !self
                    .trusted
                    .iter()
                    .any(|trusted| trusted.as_ref() == own.as_ref())
                {
                    return Err(CertificateError::UnknownIssuer.into());
                }
                verify_server_name(&ParsedCertificate::try_from(own)?, name)?;
                Ok(ServerCertVerified::assertion())
            }
            result => result,
        }
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        own: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        self.chains.verify_tls12_signature(message, own, signed)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        own: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        self.chains.verify_tls13_signature(message, own, signed)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.chains.supported_verify_schemes()
    }
}

fn is_marked_as_authority(error: &rustls::Error) -> bool {
    let rustls::Error::InvalidCertificate(CertificateError::Other(other)) = error else {
        return false;
    };
    matches!(
        other.0.downcast_ref(),
        Some(webpki::Error::CaUsedAsEndEntity)
    )
}

fn system_bundle() -> Option<PathBuf> {
    SYSTEM_BUNDLES
        .into_iter()
        .map(PathBuf::from)
        .find(|path| path.exists())
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use rcgen::{BasicConstraints, CertificateParams, IsCa, KeyPair, date_time_ymd};

    use super::*;

    #[test]
    fn a_trusted_certificate_that_is_marked_as_an_authority_still_expires() {
        let mut params = CertificateParams::new(["localhost".to_owned()]).expect("a name");
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params.not_after = date_time_ymd(2030, 1, 1);
        let certificate = params.self_signed(&KeyPair::generate().expect("a key"));
        let own = certificate.expect("signed").der().clone();
        let mut roots = RootCertStore::empty();
        roots.add(own.clone()).expect("valid");
        let provider = Arc::new(rustls::crypto::ring::default_provider());
        let chains = WebPkiServerVerifier::builder_with_provider(Arc::new(roots), provider);
        let verifier = Verifier {
            chains: chains.build().expect("a root"),
            trusted: vec![own.clone()],
        };
        let name = ServerName::try_from("localhost").expect("a name");
        let is_valid_in = |year: u64| {
            let now = UnixTime::since_unix_epoch(Duration::from_hours((year - 1970) * 365 * 24));
            verifier
                .verify_server_cert(&own, &[], &name, &[], now)
                .is_ok()
        };
        assert_eq!([1972, 2026, 2032].map(is_valid_in), [false, true, false]);
    }
}
