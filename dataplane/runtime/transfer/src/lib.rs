//! Timeouts for HTTP bodies that count silence, and not the time of the whole transfer.
//!
//! A fixed deadline fails a body that is too large for its link, and then fails each retry too. The link is full all the time, and
//! nothing arrives. So a transfer may take any time while it makes progress.
//!
//! * [`UploadProgress`] follows a body that is sent, until its response begins.
//! * [`StallTimer`] follows a body that is received.

mod stall_timer;
mod upload;

pub use stall_timer::{PROGRESS_BYTES, ReceiveError, StallTimer};
pub use upload::{Upload, UploadProgress, drain_time};
