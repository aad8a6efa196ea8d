//! A range of hash keys, with both ends inclusive.

use crate::structure::structure;

structure! {
    HashKeyRange {
        starting_hash_key: String = "StartingHashKey": HASH_KEY,
        /// Inclusive.
        ending_hash_key: String = "EndingHashKey": HASH_KEY,
    }
}
