//! The key in the data directory of a single server. Only it may change pipes (ADR 24).
//!
//! Invariant: its signature is verified also on a server that accepts all other credentials.

use std::time::Duration;

use anabranch_domain::Timestamp;
use anabranch_wire::ApiError;
use anabranch_wire::sigv4::{self, AmzDate, RequestHead, Scope, SecretKey, Verifier};
use http::request::Parts;

/// Verifies requests that claim the admin key.
pub struct AdminKey {
    secret: SecretKey,
    verifier: Verifier,
}

impl AdminKey {
    pub const ID: &str = "ANABRANCHADMIN";
    /// The region in its signatures, so that a client need not know that of the server.
    pub const REGION: &str = "local";

    pub fn new(secret: &str, clock_skew_max: Duration) -> Self {
        Self {
            secret: SecretKey::new(secret),
            verifier: Verifier::new(Scope::kinesis(Self::REGION), clock_skew_max),
        }
    }

    /// Whether the request is signed with this key. Fails if it only claims to be.
    pub(super) fn has_signed(
        &self,
        parts: &Parts,
        body: &[u8],
        now: Timestamp,
    ) -> Result<bool, ApiError> {
        let head = RequestHead::from(parts);
        let authorization = sigv4::parse(&head)?;
        if authorization.unverified_access_key_id() != Self::ID {
            return Ok(false);
        }
        let now = AmzDate::from_epoch_secs(now.as_secs());
        let claim = self.verifier.check(&authorization, &head, now)?;
        self.verifier.verify(&claim, &head, body, &self.secret)?;
        Ok(true)
    }
}
