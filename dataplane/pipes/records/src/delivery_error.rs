//! Why a target did not take records. The type alone decides what the engine does.

use crate::mapping::MappingError;

/// Why a delivery has failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DeliveryError {
    /// Records are at fault. They are retried, and then dead-lettered or reported as blocking.
    #[error("{}", .0.reason())]
    Record(Rejection),
    /// The target cannot be reached, is overloaded, or gave no confirmation. The batch waits, and uses no attempt.
    #[error("{0}")]
    Target(String),
    /// Like `Target`, but the batch has taken too long, so a smaller one may pass.
    #[error("{0}")]
    Timeout(String),
    /// Like `Target`, but the target has confirmed the first `confirmed` records of the batch.
    #[error("{reason}")]
    TargetAfter { confirmed: usize, reason: String },
    /// Like `TargetAfter`, but only the destination of the next record is unavailable, such as its dated index. A user can skip
    /// that record.
    #[error("{reason}")]
    Held { confirmed: usize, reason: String },
    /// An error of unknown cause: it can be about a record or about the target. The batch waits as after `otherwise`. The target has
    /// confirmed the first `confirmed` records.
    #[error("{otherwise}")]
    Unexplained {
        confirmed: usize,
        /// Whether the failed request had only the next record.
        is_located: bool,
        otherwise: Box<Self>,
    },
    /// A setting is wrong. The batch waits, and the text says what to change.
    #[error("{0}")]
    Configuration(String),
    /// The table that the pipe has created is deleted or replaced. The pipe stops, and starts again until it is back.
    #[error("{0}")]
    Gone(String),
    /// The target has another checkpoint than this worker expects. The engine asks for it again, and continues there.
    #[error("the target has another position than expected")]
    Superseded,
}

/// Which records of a batch are at fault, and why. Offsets count from the start of the batch, and ascend.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Rejection {
    /// One or more records are at fault, but the target does not say which. No record is delivered.
    Unknown(String),
    /// These records are at fault. No record counts as delivered.
    Found(Vec<RejectedRecord>),
    /// The record at `offset` is at fault. The records before it are delivered, and those after it are not.
    From { offset: usize, reason: String },
    /// These records are at fault, and all others are delivered. Only a target with [`crate::Confirmation::Response`] may say so.
    Only(Vec<RejectedRecord>),
    /// The request is too large. The batch is bisected without using an attempt, whatever `retry.bisect` says.
    TooLarge(String),
}

/// One record of a batch that is at fault.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RejectedRecord {
    /// Counts from the start of the batch.
    pub offset: usize,
    pub reason: String,
}

impl From<MappingError> for DeliveryError {
    fn from(error: MappingError) -> Self {
        Self::Configuration(error.to_string())
    }
}

impl DeliveryError {
    /// Marks an outage or a wrong setting as an error that one record can cause too.
    #[must_use]
    pub fn unexplained(self) -> Self {
        Self::Unexplained {
            confirmed: 0,
            is_located: false,
            otherwise: Box::new(self),
        }
    }

    /// How many of the first records of the batch are delivered, if the error is no rejection.
    pub fn confirmed(&self) -> usize {
        match self {
            Self::TargetAfter { confirmed, .. }
            | Self::Held { confirmed, .. }
            | Self::Unexplained { confirmed, .. } => *confirmed,
            _ => 0,
        }
    }

    /// Some record of the batch is at fault, and none is delivered.
    pub fn rejected(reason: impl Into<String>) -> Self {
        Self::Record(Rejection::Unknown(reason.into()))
    }

    /// The record at `offset` is at fault, and none is delivered.
    pub fn found(offset: usize, reason: impl Into<String>) -> Self {
        Self::Record(Rejection::Found(vec![RejectedRecord {
            offset,
            reason: reason.into(),
        }]))
    }
}

impl Rejection {
    /// The reason of the first record.
    pub fn reason(&self) -> &str {
        match self {
            Self::Unknown(reason) | Self::From { reason, .. } | Self::TooLarge(reason) => reason,
            Self::Found(records) | Self::Only(records) => {
                records.first().map_or("", |record| &record.reason)
            }
        }
    }
}

/// The beginning of a response, for an error message.
pub fn shorten(body: &[u8]) -> String {
    String::from_utf8_lossy(body).chars().take(500).collect()
}
