//! TLS settings of a client: which servers it trusts, and its own certificate.

use std::sync::{Arc, LazyLock};

use anabranch_client::server_verifier;
use anabranch_crds::pipe::TargetTls;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::{CryptoProvider, verify_tls12_signature, verify_tls13_signature};
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::{
    AlertDescription, CertificateError, ClientConfig, DigitallySignedStruct, Error,
    InconsistentKeys, SignatureScheme,
};

use super::{Connector, cause, wrong};
use crate::targets::DeliveryError;

static PROVIDER: LazyLock<Arc<CryptoProvider>> =
    LazyLock::new(|| Arc::new(rustls::crypto::ring::default_provider()));

/// Honours `SSL_CERT_FILE` and `SSL_CERT_DIR`. `None` if the system has no CAs, which is fine for targets without TLS.
static SYSTEM_CAS: LazyLock<Option<Arc<dyn ServerCertVerifier>>> =
    LazyLock::new(|| server_verifier(system_cas()));

/// What is checked of a server's certificate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Verification {
    /// Nothing, as with `sslmode=require`. The connection is only encrypted.
    Nothing,
    /// That the server has its key, which channel binding relies on.
    Key,
    Chain,
    ChainAndName,
}

/// Certificates and keys in PEM.
#[derive(Clone, Default)]
pub(super) struct TlsMaterial {
    /// `None`: the CAs of the system.
    pub ca: Option<String>,
    /// Whether the CAs of the system count besides `ca`.
    pub has_system_cas: bool,
    /// The chain of the client, and its key.
    pub client: Option<(String, String)>,
}

impl Connector<'_> {
    pub(crate) fn tls(&self, tls: Option<&TargetTls>) -> Result<ClientConfig, DeliveryError> {
        self.tls_material(tls)?.config(Verification::ChainAndName)
    }

    pub(super) fn tls_material(
        &self,
        tls: Option<&TargetTls>,
    ) -> Result<TlsMaterial, DeliveryError> {
        let mut material = TlsMaterial::default();
        if let Some(key) = tls.and_then(|tls| tls.ca.as_ref()) {
            material.ca = Some(self.secret(key)?.to_owned());
        }
        if let Some(name) = tls.and_then(|tls| tls.client_certificate.as_ref()) {
            let chain = self.entry(name, "tls.crt")?;
            let key = self.entry(name, "tls.key")?;
            material.client = Some((chain.to_owned(), key.to_owned()));
        }
        Ok(material)
    }
}

fn system_cas() -> Vec<CertificateDer<'static>> {
    rustls_native_certs::load_native_certs().certs
}

impl TlsMaterial {
    #[must_use]
    pub(super) fn and_system_cas(self) -> Self {
        Self {
            has_system_cas: true,
            ..self
        }
    }

    pub(super) fn config(&self, verification: Verification) -> Result<ClientConfig, DeliveryError> {
        let cas = match &self.ca {
            Some(pem) => {
                let cas = certificates(pem).and_then(|mut cas| {
                    if self.has_system_cas {
                        cas.extend(system_cas());
                    }
                    server_verifier(cas)
                });
                Some(cas.ok_or_else(|| wrong("the CA is not a certificate in PEM: correct it"))?)
            }
            None => SYSTEM_CAS.clone(),
        };
        let builder = ClientConfig::builder_with_provider(Arc::clone(&PROVIDER))
            .with_safe_default_protocol_versions()
            .expect("ring has the default versions")
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(Verifier { cas, verification }));
        Ok(match &self.client {
            Some((chain, key)) => {
                let own = SingleCertAndKey::from(certified_key(chain, key)?);
                builder.with_client_cert_resolver(Arc::new(own))
            }
            None => builder.with_no_client_auth(),
        })
    }
}

fn certificates(pem: &str) -> Option<Vec<CertificateDer<'static>>> {
    let pem = pem.trim_start_matches('\u{feff}').as_bytes();
    let all: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(pem).collect();
    all.ok().filter(|all| !all.is_empty())
}

fn certified_key(chain: &str, key: &str) -> Result<CertifiedKey, DeliveryError> {
    let chain = certificates(chain);
    let chain = chain.ok_or_else(|| wrong("the client certificate is not in PEM: correct it"))?;
    let key = PrivateKeyDer::from_pem_slice(key.as_bytes()).ok();
    let key = key.and_then(|key| PROVIDER.key_provider.load_private_key(key).ok());
    let key = key.ok_or_else(|| {
        wrong("the key of the client certificate must be an RSA, ECDSA or Ed25519 key in PEM, without a password")
    })?;
    let own = CertifiedKey::new(chain, key);
    // Other errors mean a certificate of X.509 version 1, which rustls cannot read but many servers accept.
    if own.keys_match() == Err(Error::InconsistentKeys(InconsistentKeys::KeyMismatch)) {
        return Err(wrong(
            "the key does not belong to the client certificate: correct it",
        ));
    }
    Ok(own)
}

#[derive(Debug)]
struct Verifier {
    cas: Option<Arc<dyn ServerCertVerifier>>,
    verification: Verification,
}

impl Verifier {
    /// `openssl x509 -req` makes certificates of version 1, whose key rustls cannot read. libpq accepts them.
    fn skips_signature(&self, own: &CertificateDer<'_>) -> bool {
        self.verification == Verification::Nothing && ParsedCertificate::try_from(own).is_err()
    }
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        own: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        if matches!(self.verification, Verification::Nothing | Verification::Key) {
            return Ok(ServerCertVerified::assertion());
        }
        let cas = self.cas.as_ref().ok_or(CertificateError::UnknownIssuer)?;
        match cas.verify_server_cert(own, intermediates, name, ocsp_response, now) {
            // The name is checked last.
            Err(Error::InvalidCertificate(
                CertificateError::NotValidForName | CertificateError::NotValidForNameContext { .. },
            )) if self.verification == Verification::Chain => Ok(ServerCertVerified::assertion()),
            result => result,
        }
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        own: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        if self.skips_signature(own) {
            return Ok(HandshakeSignatureValid::assertion());
        }
        verify_tls12_signature(
            message,
            own,
            signed,
            &PROVIDER.signature_verification_algorithms,
        )
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        own: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        if self.skips_signature(own) {
            return Ok(HandshakeSignatureValid::assertion());
        }
        verify_tls13_signature(
            message,
            own,
            signed,
            &PROVIDER.signature_verification_algorithms,
        )
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        PROVIDER
            .signature_verification_algorithms
            .supported_schemes()
    }
}

/// Classifies an error of a connection, which `message` describes.
pub(crate) fn connection_failure(
    error: &(dyn std::error::Error + 'static),
    message: String,
) -> DeliveryError {
    let hint = match cause::<Error>(error) {
        Some(Error::InvalidCertificate(CertificateError::UnknownIssuer)) => {
            "set tls.ca to the CA of the target"
        }
        Some(Error::InvalidCertificate(_)) => {
            "check the host in the URL, tls.ca and the certificate of the target"
        }
        Some(Error::AlertReceived(alert)) if *alert != AlertDescription::InternalError => {
            "check tls.clientCertificate"
        }
        _ => return DeliveryError::Target(message),
    };
    wrong(format!("{message}: {hint}"))
}
