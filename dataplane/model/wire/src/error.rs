//! All errors that clients can receive: those of AWS's model and those of the protocol layer.
//!
//! This module owns the names, the status codes and the form of the body. The mapping from internal failures to these
//! errors is one table elsewhere.

use std::fmt;

macro_rules! error_kinds {
    ($($(#[$doc:meta])* $name:ident = $status:literal),* $(,)?) => {
        /// The type of an error, as AWS names it in `__type` and in `x-amzn-errortype`.
        #[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
        pub enum ErrorKind {
            $($(#[$doc])* $name),*
        }

        impl ErrorKind {
            pub const ALL: &'static [ErrorKind] = &[$(ErrorKind::$name),*];

            pub const fn name(self) -> &'static str {
                match self {
                    $(ErrorKind::$name => stringify!($name)),*
                }
            }

            pub const fn status(self) -> u16 {
                match self {
                    $(ErrorKind::$name => $status),*
                }
            }
        }
    };
}

error_kinds! {
    /// The caller lacks permission.
    AccessDeniedException = 400,
    /// `DryRun` was set and the request would have succeeded.
    DryRunOperationException = 400,
    /// The shard iterator is older than five minutes.
    ExpiredIteratorException = 400,
    /// The pagination token is older than five minutes.
    ExpiredNextTokenException = 400,
    /// An internal error, in the form of AWS's model.
    InternalFailureException = 500,
    /// A value has the right form but is not valid for this resource.
    InvalidArgumentException = 400,
    /// The key's policy does not permit the caller to use it.
    KMSAccessDeniedException = 400,
    /// The key is disabled.
    KMSDisabledException = 400,
    /// The key's state does not allow its use.
    KMSInvalidStateException = 400,
    /// The KMS key does not exist.
    KMSNotFoundException = 400,
    /// The account has no key management service.
    KMSOptInRequired = 400,
    /// Too many requests for the key.
    KMSThrottlingException = 400,
    /// A quota is exceeded, or there are too many control-plane calls per second.
    LimitExceededException = 400,
    /// The throughput limit of a shard or stream is exceeded.
    ProvisionedThroughputExceededException = 400,
    /// The resource's state does not allow the operation.
    ResourceInUseException = 400,
    /// The resource does not exist.
    ResourceNotFoundException = 400,
    /// Too many calls per second to a queue operation.
    ThrottlingException = 400,
    /// A member violates a constraint of the model.
    ValidationException = 400,

    /// An internal error, in the form of AWS's protocol layer: without a message.
    InternalFailure = 500,
    /// The server is temporarily unavailable; SDKs retry.
    ServiceUnavailable = 503,
    /// The target names no known operation.
    UnknownOperationException = 400,
    /// The body is malformed, or a member has the wrong type.
    SerializationException = 400,

    /// The request carries no signature.
    MissingAuthenticationTokenException = 400,
    /// A part of the signature is missing.
    IncompleteSignatureException = 400,
    /// The signature does not match, or its time is too far from the server's.
    InvalidSignatureException = 400,
    /// The access key is unknown.
    UnrecognizedClientException = 400,
    /// The access key is of an unknown kind.
    InvalidClientTokenId = 403,
    /// The session token has expired.
    ExpiredTokenException = 400,

    /// STS: the role may not be assumed.
    AccessDenied = 403,
    /// STS: the keys of the token's issuer are unknown; SDKs retry.
    IDPCommunicationError = 400,
    /// STS: the web identity token is not valid.
    InvalidIdentityToken = 400,
    /// STS: a member violates a constraint.
    ValidationError = 400,

    /// Only from other servers: the signature does not match.
    SignatureDoesNotMatch = 403,
    /// Only from other servers: too many calls per second.
    SlowDown = 503,
}

impl ErrorKind {
    pub fn from_name(name: &str) -> Option<ErrorKind> {
        ErrorKind::ALL
            .iter()
            .copied()
            .find(|kind| kind.name() == name)
    }

    /// The name of the member that holds the message. AWS capitalizes it for `SerializationException` only.
    pub(crate) const fn message_member(self) -> &'static str {
        match self {
            ErrorKind::SerializationException => "Message",
            _ => "message",
        }
    }
}

impl fmt::Display for ErrorKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

/// An error as the client receives it.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{kind}{}{}", if message.is_some() { ": " } else { "" }, message.as_deref().unwrap_or_default())]
pub struct ApiError {
    pub kind: ErrorKind,
    /// The message for the client. Some errors of the protocol layer have none.
    pub message: Option<String>,
}

/// What stays of the beginning of a message that is too long. It can repeat a name or a value of the request.
const MESSAGE_HEAD_BYTES: usize = 64 << 10;
/// What stays of its end, which says what is wrong with the value.
const MESSAGE_TAIL_BYTES: usize = 1 << 10;

/// Replaces the middle of a message that is too long with `...`.
pub fn shorten_message(message: &mut String) {
    if message.len() > MESSAGE_HEAD_BYTES + MESSAGE_TAIL_BYTES {
        let head = message.floor_char_boundary(MESSAGE_HEAD_BYTES);
        let tail = message.ceil_char_boundary(message.len() - MESSAGE_TAIL_BYTES);
        *message = format!("{}...{}", &message[..head], &message[tail..]);
    }
}

impl ApiError {
    /// Tells the `ResourceNotFoundException` for a position in a lost shard from the others, because AWS has no type for it.
    /// Clients of other releases look for these words, so they never change.
    pub const LOST_SHARD: &str = "has lost all its records";

    /// An error with a message, which is [shortened](shorten_message) if it is too long.
    pub fn new(kind: ErrorKind, message: impl Into<String>) -> Self {
        let mut message = message.into();
        shorten_message(&mut message);
        ApiError {
            kind,
            message: Some(message),
        }
    }

    /// An error that AWS sends without a message.
    pub const fn bare(kind: ErrorKind) -> Self {
        ApiError {
            kind,
            message: None,
        }
    }

    pub const fn status(&self) -> u16 {
        self.kind.status()
    }
}
