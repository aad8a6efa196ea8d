//! The shard filter of `ListShards`:
//! [ShardFilter](https://docs.aws.amazon.com/kinesis/latest/APIReference/API_ShardFilter.html). It never returns shards
//! that have not been opened yet. It needs no clock: a closed shard leaves the catalog when its records have expired.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::catalog::{Shard, Stream};
use crate::{ShardId, Timestamp};

/// Selects shards. Also stored in the encrypted `NextToken` of a listing, which is valid for five minutes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum ShardFilter {
    /// Shards with a greater ID.
    AfterShardId(ShardId),
    /// Shards that were open at the trim horizon.
    AtTrimHorizon,
    /// Shards that may still have records.
    #[default]
    FromTrimHorizon,
    /// Shards that are open now.
    AtLatest,
    /// Shards that were open at this time.
    AtTimestamp(Timestamp),
    /// Shards that were open at this time or later.
    FromTimestamp(Timestamp),
}

impl ShardFilter {
    /// The selected shards of a stream, in the order of their IDs.
    pub fn shards(self, stream: &Stream) -> impl Iterator<Item = &Arc<Shard>> {
        // A reader that starts at these shards and follows their children gets every record from `time` on.
        let is_first_at = move |shard: &Shard, time| {
            let mut parents = shard.parents().filter_map(|id| stream.shards.get(&id));
            shard.reaches(time) && !parents.any(|parent| parent.reaches(time))
        };
        let shards = stream.shards.values();
        let opened = shards.filter(|shard| shard.opened_at.is_some());
        opened.filter(move |shard| match self {
            Self::AfterShardId(id) => shard.id > id,
            Self::FromTrimHorizon => true,
            Self::AtLatest => shard.closed_at().is_none(),
            Self::AtTrimHorizon => is_first_at(shard, Timestamp::EPOCH),
            Self::AtTimestamp(time) => is_first_at(shard, time),
            Self::FromTimestamp(time) => shard.reaches(time),
        })
    }
}
