//! A child shard, as the end of a closed shard lists it.

use crate::shapes::HashKeyRange;
use crate::structure::structure;

structure! {
    ChildShard {
        shard_id: String = "ShardId": SHARD_ID,
        parent_shards: Vec<String> = "ParentShards": SHARD_ID_LIST,
        hash_key_range: HashKeyRange = "HashKeyRange": HASH_KEY_RANGE,
    }
}
