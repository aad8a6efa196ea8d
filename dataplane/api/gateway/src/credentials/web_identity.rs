//! Exchanges a service account token for temporary credentials, and validates those credentials in later requests.
//!
//! The session token contains the whole session, sealed with the token key. So every gateway accepts it, without stored
//! state and without the Kubernetes API. **Invariant:** a session has the permissions that its role has now.

use std::sync::Arc;

use anabranch_access::Caller;
use anabranch_domain::Timestamp;
use anabranch_process::Entropy;
use anabranch_wire::opaque_token::TokenKind;
use anabranch_wire::sigv4::SecretKey;
use anabranch_wire::sts::{AssumeRoleInput, InvalidToken};
use anabranch_wire::{ApiError, ErrorKind};
use base64_simd::STANDARD;
use serde::{Deserialize, Serialize};

use super::{AccessKey, AccessKeys, IssuerKeys};
use crate::token_keys::TokenKeys;

/// What a server needs to accept the tokens of service accounts.
pub struct WebIdentity {
    pub issuer_keys: IssuerKeys,
    /// Tokens for other audiences are rejected: their recipient could use them here.
    pub audience: String,
    pub token_keys: Arc<TokenKeys>,
}

/// The content of a session token. Gateways of different releases read it, so members are only added.
#[derive(Serialize, Deserialize)]
pub(crate) struct Session {
    pub(crate) access_key_id: String,
    pub(crate) secret: String,
    pub(crate) role_arn: String,
    pub(crate) name: String,
    pub(crate) subject: String,
    pub(crate) expires: Timestamp,
}

/// The access key of a session.
pub(crate) struct TemporaryKey {
    pub(crate) key: AccessKey,
    pub(crate) expires: Timestamp,
}

impl Session {
    pub(crate) fn new(
        input: &AssumeRoleInput,
        subject: String,
        now: Timestamp,
        entropy: &dyn Entropy,
    ) -> Self {
        let mut id = [0; 8];
        let mut secret = [0; 30];
        entropy.fill(&mut id);
        entropy.fill(&mut secret);
        Self {
            // AWS's prefix for temporary access keys.
            access_key_id: format!("ASIA{}", hex::encode_upper(id)),
            secret: STANDARD.encode_to_string(secret),
            role_arn: input.role_arn.clone(),
            name: input.session_name.clone(),
            subject,
            expires: Timestamp::from_secs(now.plus(input.duration).as_secs()),
        }
    }

    /// `None` if the role does not exist, or does not trust the subject.
    pub(crate) fn caller(&self, keys: &AccessKeys) -> Option<Caller> {
        let role = keys.role(&self.role_arn)?;
        let is_trusted = role.trusts(&self.subject);
        is_trusted.then(|| role.caller.in_session(&self.name))
    }

    pub(crate) fn seal(&self, keys: &TokenKeys, entropy: &dyn Entropy) -> Result<String, ApiError> {
        let content = serde_json::to_vec(self).expect("texts and a number are valid JSON");
        let sealed = keys.seal(TokenKind::RoleSession, &content, entropy.nonce());
        sealed.map_err(|_| ApiError::new(ErrorKind::ValidationError, "RoleArn is too long."))
    }
}

impl WebIdentity {
    /// The subject of a valid token.
    pub(crate) fn verify(&self, token: &str, now: Timestamp) -> Result<String, ApiError> {
        let keys = match &self.issuer_keys {
            IssuerKeys::None => {
                let message = "This server trusts no issuer. Start it with --web-identity-keys.";
                return Err(ApiError::new(ErrorKind::InvalidIdentityToken, message));
            }
            IssuerKeys::File(file) => file.current(),
            IssuerKeys::Fetched(keys) => keys.borrow().clone().ok_or_else(|| {
                let message =
                    "The gateway has not got the keys of the cluster yet. Its log says why.";
                ApiError::new(ErrorKind::IDPCommunicationError, message)
            })?,
        };
        let subject = keys.verify(token, &self.audience, now.as_secs());
        subject.map_err(|error| {
            let kind = match error {
                InvalidToken::Expired => ErrorKind::ExpiredTokenException,
                _ => ErrorKind::InvalidIdentityToken,
            };
            ApiError::new(kind, error.to_string())
        })
    }

    /// The access key `id` of the session in `token`, even if it has expired.
    pub(crate) fn access_key(
        &self,
        id: &str,
        token: &str,
        keys: &AccessKeys,
    ) -> Option<TemporaryKey> {
        let content = self.token_keys.open(TokenKind::RoleSession, token).ok()?;
        let session = serde_json::from_slice::<Session>(&content)
            .ok()
            .filter(|it| it.access_key_id == id)?;
        let key = AccessKey {
            secret: SecretKey::new(&session.secret),
            caller: session.caller(keys)?,
        };
        Some(TemporaryKey {
            key,
            expires: session.expires,
        })
    }
}
