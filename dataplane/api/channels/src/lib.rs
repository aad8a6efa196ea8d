//! The channels of the Kinesis API. A channel is a `Pipe` to S3 or Iceberg, and nothing else is stored about it (ADR 33).
//!
//! ```text
//! CreateChannel ─► request ─► Settings ─┬─► manifest ─► Pipe ─► worker ─► PipeStarts ─► status
//!           the role's Secret ─► Role ──┘
//! ```
//!
//! **Invariant:** a caller chooses no endpoint and no Secret but that of a role which it may pass. Its pipe reads no file, and
//! does not use the AWS identity of the workers.

mod channel;
mod channels;
mod manifest;
mod request;
mod role;
mod status;

use anabranch_wire::{ApiError, ErrorKind};
pub use channel::{Channel, Destination, Settings};
pub use channels::{CHANNELS_PER_STREAM, Channels, NewChannel, not_found};
pub use status::{ChannelPhase, ChannelStatus, Observed};

fn validation(message: impl Into<String>) -> ApiError {
    ApiError::new(ErrorKind::ValidationException, message.into())
}

fn invalid_argument(message: impl Into<String>) -> ApiError {
    ApiError::new(ErrorKind::InvalidArgumentException, message.into())
}
