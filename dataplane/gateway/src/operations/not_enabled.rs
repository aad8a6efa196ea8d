//! The operations of channels, which this server does not support. Returns the error of an AWS account where they are not
//! enabled.

use anabranch_wire::{Action, ApiError, ErrorKind};

pub(crate) fn refuse(action: Action) -> ApiError {
    ApiError::new(
        ErrorKind::InvalidArgumentException,
        format!(
            "{} is not enabled for this account in this region.",
            action.name()
        ),
    )
}
