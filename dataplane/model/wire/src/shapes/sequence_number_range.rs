//! The sequence numbers of a shard.

use crate::schema::kinesis::SEQUENCE_NUMBER;
use crate::schema::{Shape, Structured as _};
use crate::structure::structure;

structure! {
    SequenceNumberRange {
        starting_sequence_number: String = "StartingSequenceNumber": SEQUENCE_NUMBER,
        /// Only closed shards have it.
        ending_sequence_number: Option<String> = "EndingSequenceNumber": SEQUENCE_NUMBER,
    }
}

pub(super) static SEQUENCE_NUMBER_RANGE: Shape = Shape::Structure(SequenceNumberRange::structure);
