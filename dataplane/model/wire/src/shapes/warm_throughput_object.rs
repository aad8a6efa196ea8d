//! The throughput that a stream can serve at once.

use crate::schema::kinesis::NATURAL_INTEGER_OBJECT;
use crate::schema::{Shape, Structured as _};
use crate::structure::structure;

structure! {
    WarmThroughputObject {
        /// The requested throughput, in MiB/s.
        target_mibps: Option<i32> = "TargetMiBps": NATURAL_INTEGER_OBJECT,
        /// The available throughput, in MiB/s.
        current_mibps: Option<i32> = "CurrentMiBps": NATURAL_INTEGER_OBJECT,
    }
}

pub(super) static WARM_THROUGHPUT_OBJECT: Shape = Shape::Structure(WarmThroughputObject::structure);
