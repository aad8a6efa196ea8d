//! A range of hash keys, with both ends inclusive.

use crate::schema::kinesis::HASH_KEY;
use crate::schema::{Shape, Structured as _};
use crate::structure::structure;

structure! {
    HashKeyRange {
        starting_hash_key: String = "StartingHashKey": HASH_KEY,
        /// Inclusive.
        ending_hash_key: String = "EndingHashKey": HASH_KEY,
    }
}

pub(super) static HASH_KEY_RANGE: Shape = Shape::Structure(HashKeyRange::structure);
