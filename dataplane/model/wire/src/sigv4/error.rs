//! Signature errors with AWS's error type and exact text for each cause. Errors are detected in this order: `parse`,
//! `Verifier::check`, the caller's key lookup, `Verifier::verify`.

use std::fmt;

use super::AmzDate;
use crate::{ApiError, ErrorKind};

/// A wrong part of the credential scope.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ScopeMismatch {
    /// Signed for another region.
    Region { found: String },
    /// Signed for another service.
    Service {
        /// The required service.
        expected: &'static str,
    },
    /// The scope does not end with `aws4_request`.
    Terminator { found: String },
    /// The day in the scope is not the day of the request's date.
    Date {
        found: String,
        /// The date of the request.
        signed_at: AmzDate,
    },
}

impl fmt::Display for ScopeMismatch {
    // AWS's texts have the blanks after the full stops.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Region { found } => write!(
                f,
                "Credential should be scoped to a valid region, not '{found}'. "
            ),
            Self::Service { expected } => write!(
                f,
                "Credential should be scoped to correct service: '{expected}'. "
            ),
            Self::Terminator { found } => {
                write!(
                    f,
                    "Credential should be scoped with a valid terminator: 'aws4_request', not '{found}'. "
                )
            }
            Self::Date { found, signed_at } => write!(
                f,
                "Date in Credential scope does not match YYYYMMDD from ISO-8601 version of date from HTTP: \
                 '{found}' != '{}', from '{signed_at}'.",
                signed_at.day()
            ),
        }
    }
}

/// Why a request is not authenticated. `Display` gives the text of AWS's response.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum SignatureError {
    /// The request has no signature.
    #[error("Missing Authentication Token")]
    Missing,
    /// The request has a signature in the header and another in the query string.
    #[error(
        "Found both 'X-Amz-Algorithm' as a query-string param and 'Authorization' as HTTP header."
    )]
    HeaderAndQuery,
    /// Parts of the `Authorization` header are missing.
    #[error("{}Authorization={authorization}", MissingInHeader { parameters, date_missing: *date_missing })]
    IncompleteHeader {
        parameters: Vec<&'static str>,
        /// Whether the request has no date either.
        date_missing: bool,
        authorization: String,
    },
    /// Parts of the signature in the query string are missing.
    #[error(
        "{}Re-examine the query-string parameters.",
        MissingInQuery(parameters)
    )]
    IncompleteQuery { parameters: Vec<&'static str> },
    /// The date is malformed.
    #[error(
        "Date must be in ISO-8601 'basic format'. Got '{found}'. See http://en.wikipedia.org/wiki/ISO_8601"
    )]
    DateFormat {
        /// The text that should be a date.
        found: String,
    },
    /// The lifetime of a presigned request is not a number in the allowed range.
    #[error("X-Amz-Expires must be a number of seconds between 1 and 604800. Got '{found}'.")]
    Expires {
        /// The text that should be a lifetime.
        found: String,
    },
    /// Signed too long ago.
    #[error(
        "Signature expired: {signed_at} is now earlier than {} ({now} - {}.)",
        now.minus_secs(*lifetime_secs),
        LifetimeText(*lifetime_secs)
    )]
    Expired {
        signed_at: AmzDate,
        /// The server's time.
        now: AmzDate,
        /// For how long the signature was valid.
        lifetime_secs: u64,
    },
    /// Signed in the future.
    #[error(
        "Signature not yet current: {signed_at} is still later than {} ({now} + {}.)",
        now.plus_secs(*skew_secs),
        LifetimeText(*skew_secs)
    )]
    NotYetCurrent {
        signed_at: AmzDate,
        /// The server's time.
        now: AmzDate,
        /// The allowed clock difference.
        skew_secs: u64,
    },
    /// The signature does not cover a header that it must cover.
    #[error("{header} must be a 'SignedHeader' in the AWS Authorization.")]
    HeaderNotSigned {
        /// The header's name as AWS prints it, with its quotes.
        header: &'static str,
    },
    /// The algorithm is not supported.
    #[error("Unsupported AWS 'algorithm': '{found}' (only AWS4-HMAC-SHA256 for now). ")]
    Algorithm { found: String },
    /// The credential does not have five parts.
    #[error(
        "Credential must have exactly 5 slash-delimited elements, e.g. keyid/date/region/service/term, got '{found}'"
    )]
    CredentialElements { found: String },
    /// The credential is for another region, service or day.
    #[error("{}", Concatenated(mismatches))]
    CredentialScope {
        /// All wrong parts.
        mismatches: Vec<ScopeMismatch>,
    },
    /// The access key does not exist.
    #[error("The security token included in the request is invalid.")]
    UnknownAccessKey,
    /// The temporary credentials have expired.
    #[error("The security token included in the request is expired")]
    ExpiredSession,
    /// The signature was not made with the secret key, or not for this request.
    #[error(
        "The request signature we calculated does not match the signature you provided. Check your AWS Secret Access \
         Key and signing method. Consult the service documentation for details."
    )]
    Mismatch,
}

impl SignatureError {
    /// The type of the error response.
    pub fn kind(&self) -> ErrorKind {
        match self {
            Self::Missing => ErrorKind::MissingAuthenticationTokenException,
            Self::IncompleteHeader { .. }
            | Self::IncompleteQuery { .. }
            | Self::DateFormat { .. }
            | Self::Expires { .. }
            | Self::Algorithm { .. }
            | Self::CredentialElements { .. } => ErrorKind::IncompleteSignatureException,
            Self::HeaderAndQuery
            | Self::Expired { .. }
            | Self::NotYetCurrent { .. }
            | Self::HeaderNotSigned { .. }
            | Self::CredentialScope { .. }
            | Self::Mismatch => ErrorKind::InvalidSignatureException,
            Self::UnknownAccessKey => ErrorKind::UnrecognizedClientException,
            Self::ExpiredSession => ErrorKind::ExpiredTokenException,
        }
    }
}

impl From<SignatureError> for ApiError {
    fn from(error: SignatureError) -> Self {
        Self::new(error.kind(), error.to_string())
    }
}

struct MissingInHeader<'a> {
    parameters: &'a [&'static str],
    date_missing: bool,
}

impl fmt::Display for MissingInHeader<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for parameter in self.parameters {
            write!(f, "Authorization header requires '{parameter}' parameter. ")?;
        }
        if self.date_missing {
            f.write_str("Authorization header requires existence of either a 'X-Amz-Date' or a 'Date' header. ")?;
        }
        Ok(())
    }
}

struct MissingInQuery<'a>(&'a [&'static str]);

impl fmt::Display for MissingInQuery<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0
            .iter()
            .try_for_each(|name| write!(f, "AWS query-string parameters must include '{name}'. "))
    }
}

struct Concatenated<'a>(&'a [ScopeMismatch]);

impl fmt::Display for Concatenated<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0
            .iter()
            .try_for_each(|mismatch| write!(f, "{mismatch}"))
    }
}

/// `15 min`, or seconds if the value is not a multiple of a minute.
struct LifetimeText(u64);

impl fmt::Display for LifetimeText {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0 {
            secs if secs % 60 == 0 => write!(f, "{} min", secs / 60),
            secs => write!(f, "{secs} sec"),
        }
    }
}
