//! Verifies the admin key, the access key in the data directory of a single server. Only this key may change pipes (ADR 24).
//!
//! Invariant: its signature is verified also on a server that accepts all other credentials.

use std::time::Duration;

use anabranch_domain::Timestamp;
use anabranch_wire::ApiError;
use anabranch_wire::sigv4::{self, AmzDate, RequestHead, Scope, SecretKey, Verifier};
use http::request::Parts;

/// Verifies requests that say they are signed with the admin key.
pub struct AdminKey {
    secret: SecretKey,
    verifier: Verifier,
    clock_skew_max: Duration,
}

impl AdminKey {
    pub const ID: &str = "ANABRANCHADMIN";
    /// The region in its signatures, so that a client need not know that of the server.
    pub const REGION: &str = "local";

    pub fn new(secret: &str, clock_skew_max: Duration) -> Self {
        Self {
            secret: SecretKey::new(secret),
            verifier: Verifier::new(Scope::kinesis(Self::REGION), clock_skew_max),
            clock_skew_max,
        }
    }

    /// Whether `signature` was made with this key for this call of the console, at about the time `now`.
    ///
    /// The signature is `TIME PROOF`: milliseconds since 1970, and the HMAC of `console TIME OPERATION BODY`. Unlike Signature
    /// Version 4, it needs neither `Host` nor `Authorization`, which a proxy in front of the console may replace.
    pub fn has_signed_in_console(
        &self,
        signature: &str,
        operation: &str,
        body: &str,
        now: Timestamp,
    ) -> bool {
        let Some((time, proof)) = signature.split_once(' ') else {
            return false;
        };
        let is_recent = time.parse::<u64>().is_ok_and(|millis| {
            Duration::from_millis(now.as_millis().abs_diff(millis)) <= self.clock_skew_max
        });
        let message = format!("console {time} {operation} {body}");
        // `is` compares in constant time.
        is_recent && SecretKey::new(proof).is(&self.secret.proof(&message))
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_signature_of_the_console_is_valid_for_one_call_and_a_short_time() {
        let key = AdminKey::new("secret", Duration::from_secs(1));
        let sign = |secret: &str| {
            let proof = SecretKey::new(secret).proof("console 5000 GetManifests {}");
            format!("5000 {proof}")
        };
        let valid = sign("secret");
        for (signature, operation, body, now, expected) in [
            (valid.clone(), "GetManifests", "{}", 6000, true),
            (valid.clone(), "GetManifests", "{}", 6001, false),
            (valid.clone(), "GetManifests", "{}", 3999, false),
            (valid.clone(), "GetManifests", "[]", 5000, false),
            (valid, "DeleteManifests", "{}", 5000, false),
            (sign("other"), "GetManifests", "{}", 5000, false),
            ("5000 ".to_owned(), "GetManifests", "{}", 5000, false),
            (String::new(), "GetManifests", "{}", 5000, false),
        ] {
            let now = Timestamp::from_millis(now);
            let is_signed = key.has_signed_in_console(&signature, operation, body, now);
            assert_eq!(is_signed, expected, "{signature} {operation} {body}");
        }
    }
}
