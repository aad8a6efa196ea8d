//! A shard of a stream: its ID, parents, hash keys and sequence numbers.

use crate::schema::kinesis::SHARD_ID;
use crate::schema::{Length, Shape, Structured as _};
use crate::shapes::hash_key_range::HASH_KEY_RANGE;
use crate::shapes::sequence_number_range::SEQUENCE_NUMBER_RANGE;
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

static SHARD: Shape = Shape::Structure(Shard::structure);
pub(super) static SHARD_LIST: Shape = Shape::list(Length::ANY, &SHARD);
