//! A child shard, as the end of a closed shard lists it.

use crate::schema::kinesis::{SHARD_ID, SHARD_ID_LIST};
use crate::schema::{Length, Shape, Structured as _};
use crate::shapes::HashKeyRange;
use crate::shapes::hash_key_range::HASH_KEY_RANGE;
use crate::structure::structure;

structure! {
    ChildShard {
        shard_id: String = "ShardId": SHARD_ID,
        parent_shards: Vec<String> = "ParentShards": SHARD_ID_LIST,
        hash_key_range: HashKeyRange = "HashKeyRange": HASH_KEY_RANGE,
    }
}

static CHILD_SHARD: Shape = Shape::Structure(ChildShard::structure);
pub(super) static CHILD_SHARD_LIST: Shape = Shape::list(Length::ANY, &CHILD_SHARD);
