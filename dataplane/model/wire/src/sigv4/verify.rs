//! Verifies signatures: time, scope, covered headers and the signature itself. The checks have AWS's order.

use std::time::Duration;

use ring::hmac;

use super::authorization::{Authorization, SignatureLocation};
use super::canonical_request::canonical_request;
use super::credential::Credential;
use super::payload_hash::PayloadHash;
use super::signed_headers::SignedHeaders;
use super::string_to_sign::string_to_sign;
use super::{ALGORITHM, AmzDate, RequestHead, Scope, SecretKey, SignatureError, SigningKeyCache};

/// The maximum lifetime of a presigned request: a week.
const EXPIRES_SECS_MAX: u64 = 7 * 24 * 60 * 60;
/// Around midnight each access key needs two entries, so about a thousand active access keys fit.
const SIGNING_KEYS_MAX: usize = 2048;

/// Verifies signatures for one region.
#[derive(Debug)]
pub struct Verifier {
    scope: Scope,
    clock_skew_secs: u64,
    keys: SigningKeyCache,
}

/// A complete signature with a valid time and scope. The access key is not yet verified.
#[derive(Debug)]
#[must_use = "a claim is not verified until `Verifier::verify` succeeds"]
pub struct Claim<'a> {
    credential: Credential<'a>,
    signed_headers: SignedHeaders<'a>,
    signature: &'a str,
    signed_at: AmzDate,
}

impl Claim<'_> {
    /// The access key that the request claims to be signed with.
    pub fn access_key_id(&self) -> &str {
        self.credential.access_key_id
    }
}

impl Verifier {
    /// The clock difference that AWS allows.
    pub const CLOCK_SKEW: Duration = Duration::from_mins(15);

    /// `clock_skew_max` is the allowed difference between the clocks of client and server.
    pub fn new(scope: Scope, clock_skew_max: Duration) -> Self {
        Self {
            scope,
            clock_skew_secs: clock_skew_max.as_secs(),
            keys: SigningKeyCache::new(SIGNING_KEYS_MAX),
        }
    }

    /// Performs all checks that need no secret.
    pub fn check<'a>(
        &self,
        authorization: &'a Authorization<'a>,
        head: &RequestHead<'_>,
        now: AmzDate,
    ) -> Result<Claim<'a>, SignatureError> {
        let signed_at =
            AmzDate::parse(&authorization.date).ok_or_else(|| SignatureError::DateFormat {
                found: authorization.date.to_string(),
            })?;
        check_time(
            &authorization.location,
            signed_at,
            now,
            self.clock_skew_secs,
        )?;
        let signed_headers = SignedHeaders(&authorization.signed_headers);
        check_coverage(signed_headers, &authorization.location, head)?;
        if authorization.algorithm != ALGORITHM {
            return Err(SignatureError::Algorithm {
                found: authorization.algorithm.to_string(),
            });
        }
        let credential = Credential::parse(&authorization.credential)?;
        credential.check(&self.scope, signed_at)?;
        Ok(Claim {
            credential,
            signed_headers,
            signature: &authorization.signature,
            signed_at,
        })
    }

    /// Checks that the signature was made with this secret for this request. Compares in constant time.
    pub fn verify(
        &self,
        claim: &Claim<'_>,
        head: &RequestHead<'_>,
        body: &[u8],
        secret: &SecretKey,
    ) -> Result<(), SignatureError> {
        let payload = PayloadHash::declared(head, body)?;
        let canonical_request = canonical_request(head, claim.signed_headers, &payload);
        let string_to_sign = string_to_sign(
            claim.signed_at,
            claim.credential.scope(),
            &canonical_request,
        );
        let mut signature = [0; 32];
        hex::decode_to_slice(claim.signature, &mut signature)
            .map_err(|_| SignatureError::Mismatch)?;
        let key = self.keys.get(secret, &claim.credential);
        hmac::verify(&key, string_to_sign.as_bytes(), &signature)
            .map_err(|_| SignatureError::Mismatch)
    }
}

fn check_time(
    location: &SignatureLocation<'_>,
    signed_at: AmzDate,
    now: AmzDate,
    skew_secs: u64,
) -> Result<(), SignatureError> {
    let lifetime_secs = match location {
        SignatureLocation::Query {
            expires: Some(expires),
        } => parse_expires(expires)?,
        SignatureLocation::Query { expires: None } | SignatureLocation::Header { .. } => skew_secs,
    };
    if signed_at.plus_secs(lifetime_secs) < now {
        return Err(SignatureError::Expired {
            signed_at,
            now,
            lifetime_secs,
        });
    }
    if signed_at > now.plus_secs(skew_secs) {
        return Err(SignatureError::NotYetCurrent {
            signed_at,
            now,
            skew_secs,
        });
    }
    Ok(())
}

fn parse_expires(text: &str) -> Result<u64, SignatureError> {
    text.parse()
        .ok()
        .filter(|secs| (1..=EXPIRES_SECS_MAX).contains(secs))
        .ok_or_else(|| SignatureError::Expires {
            found: text.to_owned(),
        })
}

/// These headers determine the effect of a request. If the signature did not cover them, an attacker could reuse it for
/// another operation, host or day.
fn check_coverage(
    signed: SignedHeaders<'_>,
    location: &SignatureLocation<'_>,
    head: &RequestHead<'_>,
) -> Result<(), SignatureError> {
    if !signed.contains("host") && !signed.contains(":authority") {
        return Err(SignatureError::HeaderNotSigned {
            header: "'Host' or ':authority'",
        });
    }
    if head.headers.contains_key("x-amz-target") && !signed.contains("x-amz-target") {
        return Err(SignatureError::HeaderNotSigned {
            header: "'X-Amz-Target'",
        });
    }
    match location {
        SignatureLocation::Header { date_header } if !signed.contains(date_header) => {
            Err(SignatureError::HeaderNotSigned {
                header: "'X-Amz-Date' or 'Date'",
            })
        }
        SignatureLocation::Header { .. } | SignatureLocation::Query { .. } => Ok(()),
    }
}
