//! Functions for AWS Lambda: the events that they take, and the APIs that call them.
//!
//! ```text
//! pipe ── Invoke API ──► FunctionHost ◄── Runtime API ───── the function's own process
//!                                     ◄── Extensions API ── its extensions
//! ```

mod error;
mod event;
mod host;
mod pods;
mod scale;

pub(crate) use error::error_text;
pub(crate) use event::{
    EVENT_BYTES_MAX, ItemFailures, WindowBounds, WindowCall, encoded_bytes, function_arn,
    item_failures, kinesis_event, kinesis_record_bytes,
};
pub(crate) use host::{FUNCTION_ERROR, INSTANCE, QUEUE_WAIT};
pub use host::{FunctionHost, FunctionSettings, Runtimes};
pub(crate) use pods::Pods;
pub use scale::FunctionScaler;
