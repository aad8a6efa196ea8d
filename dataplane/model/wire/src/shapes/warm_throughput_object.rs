//! The throughput that a stream can serve at once.

use crate::structure::structure;

structure! {
    WarmThroughputObject {
        /// The requested throughput, in MiB/s.
        target_mibps: Option<i32> = "TargetMiBps": NATURAL_INTEGER_OBJECT,
        /// The available throughput, in MiB/s.
        current_mibps: Option<i32> = "CurrentMiBps": NATURAL_INTEGER_OBJECT,
    }
}
