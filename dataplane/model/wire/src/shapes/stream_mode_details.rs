//! Whether a stream is on-demand or provisioned.

use crate::schema::kinesis::STREAM_MODE;
use crate::schema::{Shape, Structured as _};
use crate::structure::structure;

structure! {
    StreamModeDetails {
        /// `PROVISIONED` or `ON_DEMAND`.
        stream_mode: String = "StreamMode": STREAM_MODE,
    }
}

pub(super) static STREAM_MODE_DETAILS: Shape = Shape::Structure(StreamModeDetails::structure);
