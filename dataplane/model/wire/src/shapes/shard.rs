//! A shard of a stream: its ID, parents, hash keys and sequence numbers.

use crate::shapes::{HashKeyRange, SequenceNumberRange};
use crate::structure::structure;

structure! {
    Shard {
        shard_id: String = "ShardId": SHARD_ID,
        parent_shard_id: Option<String> = "ParentShardId": SHARD_ID,
        /// The second parent, if a merge created the shard.
        adjacent_parent_shard_id: Option<String> = "AdjacentParentShardId": SHARD_ID,
        hash_key_range: HashKeyRange = "HashKeyRange": HASH_KEY_RANGE,
        sequence_number_range: SequenceNumberRange = "SequenceNumberRange": SEQUENCE_NUMBER_RANGE,
    }
}
