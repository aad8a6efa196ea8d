//! AWS Signature Version 4: verifies requests as Kinesis does, and signs requests for our own client.
//!
//! Verification has four steps. Each step needs the result of the step before, so none can be skipped:
//!
//! ```text
//! parse(head) ─► Authorization    exactly one signature, with all its parts
//! Verifier::check ─► Claim        date, scope and covered headers are valid
//! the caller looks up the secret of the claimed access key
//! Verifier::verify                the signature matches
//! ```
//!
//! A server that accepts any credentials calls only `parse`. Error texts and their order were recorded from AWS. This
//! module has no clock (`now` is an argument) and does not store access keys. The rules:
//! <https://docs.aws.amazon.com/IAM/latest/UserGuide/reference_sigv-create-signed-request.html>.

mod amz_date;
mod authorization;
mod canonical_request;
mod credential;
mod error;
mod payload_hash;
mod query_string;
mod request_head;
mod secret_key;
mod sign;
mod signed_headers;
mod signing_key;
mod string_to_sign;
mod uri_encoding;
mod verify;

pub use amz_date::AmzDate;
pub use authorization::{Authorization, parse};
pub use credential::Scope;
pub use error::{ScopeMismatch, SignatureError};
pub use request_head::RequestHead;
pub use secret_key::SecretKey;
pub use sign::{Signer, SigningCredentials, SigningError};
pub use signing_key::SigningKeyCache;
pub use verify::{Claim, Verifier};

/// The only algorithm of Signature Version 4 that Kinesis accepts.
pub(crate) const ALGORITHM: &str = "AWS4-HMAC-SHA256";
/// The last part of every credential scope.
pub(crate) const TERMINATOR: &str = "aws4_request";

#[cfg(test)]
mod sigv4_test;
