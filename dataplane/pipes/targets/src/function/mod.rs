//! Functions for AWS Lambda: the targets that call them, the events that they take, and the host that serves their APIs.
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
mod target;
mod transform;
mod window;

pub(crate) use error::error_text;
pub(crate) use event::{
    EVENT_BYTES_MAX, ItemFailures, WindowBounds, WindowCall, encoded_bytes, item_failures,
    kinesis_record_bytes, window_event,
};
pub use event::{function_arn, kinesis_event};
pub(crate) use host::{FUNCTION_ERROR, INSTANCE, QUEUE_WAIT};
pub use host::{FunctionHost, FunctionSettings, Runtimes};
pub(crate) use pods::Pods;
pub use scale::FunctionScaler;
pub use target::FunctionTarget;
pub use transform::TransformTarget;
pub use window::{ShardWindow, WindowTarget};
