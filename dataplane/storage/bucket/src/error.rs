//! Why a request to the bucket failed.

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BucketError {
    /// The text says what to change.
    #[error("{0}")]
    Configuration(String),
    #[error("the bucket denies access ({0}): check the credentials and their permissions")]
    Denied(String),
    #[error("the bucket does not exist ({0}): create it, or correct the URL")]
    NoSuchBucket(String),
    /// There was no response, or an error that a retry may fix. A put may have taken effect.
    #[error("the bucket is unreachable: {0}")]
    Unreachable(String),
    #[error("the object {name} is missing in the bucket")]
    Missing { name: String },
    #[error("the object {name} in the bucket is damaged: {reason}")]
    Damaged { name: String, reason: String },
    #[error(
        "the object {name} has version {version}, and this release reads version 1: run the release that wrote it"
    )]
    UnknownVersion { name: String, version: u8 },
}

impl BucketError {
    pub fn damaged(name: &str, reason: impl Into<String>) -> Self {
        Self::Damaged {
            name: name.to_owned(),
            reason: reason.into(),
        }
    }

    /// Whether the bucket responds, and a person must change something before it serves the request.
    pub fn is_refusal(&self) -> bool {
        matches!(
            self,
            Self::Configuration(_) | Self::Denied(_) | Self::NoSuchBucket(_)
        )
    }

    /// Whether the error concerns one object, and a retry fails too.
    pub fn is_damage(&self) -> bool {
        matches!(
            self,
            Self::Missing { .. } | Self::Damaged { .. } | Self::UnknownVersion { .. }
        )
    }
}
