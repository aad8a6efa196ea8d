//! Why a target did not take records. The type alone decides what the engine does.

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum DeliveryError {
    /// Records are at fault. They are retried, and then dead-lettered or reported as blocking.
    #[error("{}", .0.reason())]
    Record(Rejection),
    /// The target cannot be reached, is overloaded, or gave no confirmation. The batch waits, and uses no attempt.
    #[error("{0}")]
    Target(String),
    /// The same after the target has confirmed this many records from the start of the batch.
    #[error("{1}")]
    TargetAfter(usize, String),
    /// The same if only the place of the next record is unavailable, such as its dated index. A user can skip that record.
    #[error("{1}")]
    Held(usize, String),
    /// The batch waits as well, and the text says what to change.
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
pub(crate) enum Rejection {
    /// One or more of them. None is delivered.
    Unknown(String),
    /// These. None is delivered.
    Found(Vec<(usize, String)>),
    /// This one. Those before it are delivered, and those after it are not.
    From(usize, String),
    /// These. All others are delivered. Only for [`super::Confirmation::Response`].
    Only(Vec<(usize, String)>),
    /// The request is too large. It is halved without using an attempt, whatever `retry.bisect` says.
    TooLarge(String),
}

impl DeliveryError {
    /// Some record of the batch is at fault, and none is delivered.
    pub(crate) fn rejected(reason: impl Into<String>) -> Self {
        Self::Record(Rejection::Unknown(reason.into()))
    }

    /// This record is at fault, and none is delivered.
    pub(crate) fn found(offset: usize, reason: impl Into<String>) -> Self {
        Self::Record(Rejection::Found(vec![(offset, reason.into())]))
    }
}

impl Rejection {
    /// The reason of the first record.
    pub(crate) fn reason(&self) -> &str {
        match self {
            Self::Unknown(reason) | Self::From(_, reason) | Self::TooLarge(reason) => reason,
            Self::Found(records) | Self::Only(records) => {
                records.first().map_or("", |(_, reason)| reason)
            }
        }
    }
}

/// The beginning of a response, for an error message.
pub(crate) fn shorten(body: &[u8]) -> String {
    String::from_utf8_lossy(body).chars().take(500).collect()
}
