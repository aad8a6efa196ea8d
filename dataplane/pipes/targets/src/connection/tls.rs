//! TLS settings of a client: which servers it trusts, and its own certificate.

use std::sync::{Arc, LazyLock};

use anabranch_client::link_local::LinkLocalError;
use anabranch_client::server_verifier;
use anabranch_crds::pipe::TargetTls;
use anabranch_pipes_records::DeliveryError;
use anabranch_user_files::tls::{client_builder, provider, system_authorities};
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::{verify_tls12_signature, verify_tls13_signature};
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::{
    AlertDescription, CertificateError, ClientConfig, DigitallySignedStruct, Error,
    InconsistentKeys, SignatureScheme,
};

use super::{Connector, cause, misconfigured};

/// Honours `SSL_CERT_FILE` and `SSL_CERT_DIR`. `None` if the system has no CAs, which is fine for targets without TLS.
static SYSTEM_CAS: LazyLock<Option<Arc<dyn ServerCertVerifier>>> =
    LazyLock::new(|| server_verifier(system_authorities()));

/// What is checked of a server's certificate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Verification {
    /// Nothing is checked, as with `sslmode=require`. The connection is only encrypted.
    Nothing,
    /// The server must have the key of its certificate. Channel binding relies on that.
    Key,
    Chain,
    ChainAndName,
}

/// Certificates and keys in PEM.
#[derive(Clone, Default)]
pub(super) struct TlsMaterial {
    /// Without a CA, the CAs of the system count.
    pub ca: Option<String>,
    /// Whether the CAs of the system count besides `ca`.
    pub has_system_cas: bool,
    pub client: Option<ClientCertificate>,
}

/// The certificate of the client and its private key, in PEM.
#[derive(Clone)]
pub(super) struct ClientCertificate {
    pub chain: String,
    pub key: String,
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
            material.client = Some(ClientCertificate {
                chain: self.entry(name, "tls.crt")?.to_owned(),
                key: self.entry(name, "tls.key")?.to_owned(),
            });
        }
        Ok(material)
    }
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
                        cas.extend(system_authorities());
                    }
                    server_verifier(cas)
                });
                Some(cas.ok_or_else(|| {
                    misconfigured("the CA is not a certificate in PEM: correct it")
                })?)
            }
            None => SYSTEM_CAS.clone(),
        };
        let builder = client_builder()
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(Verifier { cas, verification }));
        Ok(match &self.client {
            Some(ClientCertificate { chain, key }) => {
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
    let chain = certificates(chain)
        .ok_or_else(|| misconfigured("the client certificate is not in PEM: correct it"))?;
    let key = PrivateKeyDer::from_pem_slice(key.as_bytes()).ok().and_then(|key| provider().key_provider.load_private_key(key).ok()).ok_or_else(|| {
        misconfigured("the key of the client certificate must be an RSA, ECDSA or Ed25519 key in PEM, without a password")
    })?;
    let own = CertifiedKey::new(chain, key);
    // Other errors mean a certificate of X.509 version 1, which rustls cannot read but many servers accept.
    if own.keys_match() == Err(Error::InconsistentKeys(InconsistentKeys::KeyMismatch)) {
        return Err(misconfigured(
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
    /// Whether the handshake signature is not checked. `openssl x509 -req` makes certificates of version 1, whose key rustls cannot
    /// read. libpq accepts them.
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
            &provider().signature_verification_algorithms,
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
            &provider().signature_verification_algorithms,
        )
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        provider()
            .signature_verification_algorithms
            .supported_schemes()
    }
}

/// Classifies an error of a connection, which `message` describes.
pub(crate) fn connection_failure(
    error: &(dyn std::error::Error + 'static),
    message: String,
) -> DeliveryError {
    if cause::<LinkLocalError>(error).is_some() {
        return misconfigured(message);
    }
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
    misconfigured(format!("{message}: {hint}"))
}
