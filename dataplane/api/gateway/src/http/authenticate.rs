//! Authenticates requests by their SigV4 signature.
//!
//! Returns the [`Caller`] of a request. Its permissions are checked later, when the resource is known. Invariant: with
//! access keys, only a verified signature leads to a `Caller`.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anabranch_access::Caller;
use anabranch_domain::{AccountId, Region, Timestamp};
use anabranch_wire::service::Service;
use anabranch_wire::sigv4::{
    self, AmzDate, Authorization, RequestHead, Scope, SecretKey, SignatureError, Verifier,
};
use anabranch_wire::{ApiError, ErrorKind};
use http::request::Parts;
use tracing::{debug, warn};

use crate::credentials::{AccessKey, KeySource, Session, TemporaryKey, WebIdentity};

/// Finds the caller of a request.
pub struct Authenticator(Mode);

enum Mode {
    /// Every caller is the root user of the account.
    Anonymous {
        caller: Caller,
        region: Region,
        /// Whether the warning about a client with another region has been logged.
        has_warned: AtomicBool,
    },
    /// Every request needs a valid signature.
    Keys {
        /// For each service, in the order of [`Service::ALL`].
        verifiers: Vec<Verifier>,
        keys: KeySource,
        own_key: Option<OwnKey>,
        web_identity: Option<WebIdentity>,
    },
}

/// A key that only this process knows, for its own requests.
struct OwnKey {
    id: String,
    key: AccessKey,
}

/// The contents of a verified service account token.
pub(crate) struct VerifiedToken<'a> {
    pub subject: String,
    pub audience: &'a str,
}

impl Authenticator {
    /// Accepts any credentials and any region. Every caller is the root user of the account. Requests without a
    /// complete signature are refused as on AWS, because clients test for this.
    pub fn anonymous(account: AccountId, region: Region) -> Self {
        Self(Mode::Anonymous {
            caller: Caller::root(account),
            region,
            has_warned: AtomicBool::new(false),
        })
    }

    /// Accepts requests that are signed with one of the access keys, for this region, and at most `clock_skew_max` from
    /// now.
    pub fn with_keys(keys: KeySource, region: &str, clock_skew_max: Duration) -> Self {
        let verifiers = Service::ALL.map(|service| {
            let scope = Scope::of_service(region, service.signing_name());
            Verifier::new(scope, clock_skew_max)
        });
        Self(Mode::Keys {
            verifiers: verifiers.into(),
            keys,
            own_key: None,
            web_identity: None,
        })
    }

    /// Also accepts a key that only this process knows. It has all permissions.
    #[must_use]
    pub fn with_own_key(mut self, account: AccountId, id: &str, secret: &str) -> Self {
        if let Mode::Keys { own_key, .. } = &mut self.0 {
            let key = AccessKey {
                secret: SecretKey::new(secret),
                caller: Caller::root(account),
            };
            *own_key = Some(OwnKey {
                id: id.to_owned(),
                key,
            });
        }
        self
    }

    /// Also issues and accepts temporary credentials.
    #[must_use]
    pub fn with_web_identity(mut self, identity: WebIdentity) -> Self {
        if let Mode::Keys { web_identity, .. } = &mut self.0 {
            *web_identity = Some(identity);
        }
        self
    }

    /// Verifies the token of a service account. Without authentication, every token is valid.
    pub(crate) fn verify_web_identity(
        &self,
        token: &str,
        now: Timestamp,
    ) -> Result<VerifiedToken<'_>, ApiError> {
        let Mode::Keys { web_identity, .. } = &self.0 else {
            return Ok(VerifiedToken {
                subject: "anonymous".to_owned(),
                audience: "anabranch",
            });
        };
        let identity = web_identity
            .as_ref()
            .ok_or(ApiError::bare(ErrorKind::InvalidIdentityToken))?;
        Ok(VerifiedToken {
            subject: identity.verify(token, now)?,
            audience: &identity.audience,
        })
    }

    /// `None` if the subject of the session may not assume its role.
    pub(crate) fn caller_of(&self, session: &Session) -> Option<Caller> {
        match &self.0 {
            Mode::Anonymous { caller, .. } => Some(caller.clone()),
            Mode::Keys { keys, .. } => session.caller(&keys.current()),
        }
    }

    /// The caller of all requests, if none is authenticated.
    pub fn anonymous_caller(&self) -> Option<&Caller> {
        match &self.0 {
            Mode::Anonymous { caller, .. } => Some(caller),
            Mode::Keys { .. } => None,
        }
    }

    /// The user and the secret of an access key. `None` if the key does not exist.
    pub fn access_key(&self, id: &str) -> Option<AccessKey> {
        let Mode::Keys { keys, .. } = &self.0 else {
            return None;
        };
        let keys = keys.current();
        keys.get(id).map(|key| AccessKey {
            secret: key.secret.clone(),
            caller: key.caller.clone(),
        })
    }

    /// Returns the caller of a request. Hashes the body, which is most of the cost for large requests.
    pub fn authenticate(
        &self,
        service: Service,
        parts: &Parts,
        body: &[u8],
        now: Timestamp,
    ) -> Result<Caller, ApiError> {
        let head = RequestHead::from(parts);
        self.identify(service, &head, body, now).map_err(|error| {
            debug!(%error, "request signature refused");
            error.into()
        })
    }

    fn identify(
        &self,
        service: Service,
        head: &RequestHead<'_>,
        body: &[u8],
        now: Timestamp,
    ) -> Result<Caller, SignatureError> {
        let authorization = sigv4::parse(head)?;
        let (verifier, keys, own_key, web_identity) = match &self.0 {
            Mode::Anonymous {
                caller,
                region,
                has_warned,
            } => {
                warn_about_region(&authorization, region, has_warned);
                return Ok(caller.clone());
            }
            Mode::Keys {
                verifiers,
                keys,
                own_key,
                web_identity,
            } => (
                &verifiers[service as usize],
                keys.current(),
                own_key,
                web_identity,
            ),
        };
        let claim = verifier.check(
            &authorization,
            head,
            AmzDate::from_epoch_secs(now.as_secs()),
        )?;
        let id = claim.access_key_id();
        let own_key = own_key.as_ref().filter(|own| own.id == id);
        let key = own_key.map(|own| &own.key).or_else(|| keys.get(id));
        if let Some(key) = key {
            verifier.verify(&claim, head, body, &key.secret)?;
            return Ok(key.caller.clone());
        }
        let session = web_identity
            .as_ref()
            .zip(head.session_token())
            .and_then(|(identity, token)| identity.access_key(id, &token, &keys));
        let TemporaryKey { key, expires } = session.ok_or(SignatureError::UnknownAccessKey)?;
        verifier.verify(&claim, head, body, &key.secret)?;
        if now >= expires {
            return Err(SignatureError::ExpiredSession);
        }
        Ok(key.caller)
    }
}

/// Warns once, because the client sees unexpected ARNs: they contain the region of the server.
fn warn_about_region(authorization: &Authorization<'_>, server: &Region, has_warned: &AtomicBool) {
    let client = authorization
        .unverified_region()
        .and_then(|region| region.parse::<Region>().ok())
        .filter(|client| client != server);
    if let Some(client) = client
        && !has_warned.swap(true, Ordering::Relaxed)
    {
        warn!(%client, %server, "client uses another region than the server; ARNs contain the region of the server (--region)");
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use anabranch_net::WatchedFile;
    use anabranch_wire::sigv4::{Signer, SigningCredentials};
    use http::{HeaderValue, Request};

    use super::*;
    use crate::credentials::CredentialsFile;

    const NOW_SECS: u64 = 1_440_938_160;

    fn now() -> Timestamp {
        Timestamp::from_millis(NOW_SECS * 1000 + 999)
    }

    fn request(authorization: Option<&str>) -> Parts {
        let mut request = Request::post("/")
            .header("host", "localhost:4567")
            .header("x-amz-date", "a");
        request = request.header("x-amz-target", "Kinesis_20131202.ListStreams");
        if let Some(authorization) = authorization {
            request = request.header("authorization", authorization);
        }
        request.body(()).expect("a request").into_parts().0
    }

    fn signed(access_key_id: &str, secret: &str, body: &[u8]) -> Parts {
        let credentials = SigningCredentials {
            access_key_id: access_key_id.to_owned(),
            secret: SecretKey::new(secret),
            session_token: None,
        };
        let mut parts = request(None);
        Signer::new(credentials, Scope::kinesis("us-east-1"))
            .sign(
                &parts.method,
                &parts.uri,
                &mut parts.headers,
                body,
                AmzDate::from_epoch_secs(NOW_SECS),
            )
            .expect("plain texts");
        parts
    }

    struct Keys {
        directory: tempfile::TempDir,
        file: Arc<WatchedFile<CredentialsFile>>,
        authenticator: Authenticator,
    }

    impl Keys {
        fn new(secret: &str) -> Self {
            let directory = tempfile::tempdir().expect("a directory");
            Self::write(&directory, secret);
            let path = directory.path().join("keys.yaml");
            let source = CredentialsFile::new(path, "000000000000".parse().expect("an account"));
            let file = Arc::new(WatchedFile::open(source).expect("valid"));
            let authenticator = Authenticator::with_keys(
                KeySource::File(Arc::clone(&file)),
                "us-east-1",
                Verifier::CLOCK_SKEW,
            );
            Self {
                directory,
                file,
                authenticator,
            }
        }

        fn write(directory: &tempfile::TempDir, secret: &str) {
            let text =
                format!("- accessKeyId: AKID\n  secretAccessKey: {secret}\n  userName: alice\n");
            std::fs::write(directory.path().join("keys.yaml"), text).expect("written");
        }

        fn identify(&self, parts: &Parts, body: &[u8]) -> Result<String, ErrorKind> {
            let caller = self
                .authenticator
                .authenticate(Service::Kinesis, parts, body, now())
                .map_err(|error| error.kind)?;
            Ok(caller.user_arn().to_string())
        }
    }

    #[test]
    fn anonymous_mode_accepts_any_complete_credentials() {
        let anonymous = Authenticator::anonymous(
            "000000000000".parse().expect("an account"),
            "us-east-1".parse().expect("a region"),
        );
        let caller = |parts: &Parts| anonymous.authenticate(Service::Kinesis, parts, b"", now());
        let complete = request(Some(
            "AWS4-HMAC-SHA256 Credential=x, SignedHeaders=y, Signature=z",
        ));
        assert_eq!(
            caller(&complete).expect("accepted").user_arn().as_str(),
            "arn:aws:iam::000000000000:root"
        );
        assert_eq!(
            caller(&request(None)).expect_err("no token").kind,
            ErrorKind::MissingAuthenticationTokenException
        );
        assert_eq!(
            caller(&request(Some("X")))
                .expect_err("no parts")
                .message
                .as_deref(),
            Some(
                "Authorization header requires 'Credential' parameter. Authorization header requires 'Signature' \
                 parameter. Authorization header requires 'SignedHeaders' parameter. Authorization=X"
            )
        );
    }

    #[test]
    fn with_access_keys_the_signature_must_match() {
        let keys = Keys::new("right-secret");
        let body = b"{}";
        assert_eq!(
            keys.identify(&signed("AKID", "right-secret", body), body),
            Ok("arn:aws:iam::000000000000:user/alice".to_owned())
        );
        assert_eq!(
            keys.identify(&signed("AKID", "wrong-secret", body), body),
            Err(ErrorKind::InvalidSignatureException)
        );
        assert_eq!(
            keys.identify(&signed("AKID", "right-secret", body), b"[]"),
            Err(ErrorKind::InvalidSignatureException)
        );
        assert_eq!(
            keys.identify(&signed("OTHER", "right-secret", body), body),
            Err(ErrorKind::UnrecognizedClientException)
        );
        assert_eq!(
            keys.identify(&request(None), body),
            Err(ErrorKind::MissingAuthenticationTokenException)
        );
        let mut tampered = signed("AKID", "right-secret", body);
        tampered.headers.insert(
            "x-amz-target",
            HeaderValue::from_static("Kinesis_20131202.DeleteStream"),
        );
        assert_eq!(
            keys.identify(&tampered, body),
            Err(ErrorKind::InvalidSignatureException)
        );
    }

    #[test]
    fn a_changed_secret_applies_after_the_file_is_reloaded() {
        let keys = Keys::new("first-secret");
        let old = signed("AKID", "first-secret", b"");
        keys.identify(&old, b"").expect("accepted");
        Keys::write(&keys.directory, "another-secret");
        assert!(keys.file.refresh().expect("valid"));
        assert_eq!(
            keys.identify(&old, b""),
            Err(ErrorKind::InvalidSignatureException)
        );
        keys.identify(&signed("AKID", "another-secret", b""), b"")
            .expect("accepted");
    }
}
