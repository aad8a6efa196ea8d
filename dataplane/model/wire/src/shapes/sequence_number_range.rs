//! The sequence numbers of a shard.

use crate::structure::structure;

structure! {
    SequenceNumberRange {
        starting_sequence_number: String = "StartingSequenceNumber": SEQUENCE_NUMBER,
        /// Only closed shards have it.
        ending_sequence_number: Option<String> = "EndingSequenceNumber": SEQUENCE_NUMBER,
    }
}
