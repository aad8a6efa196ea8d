//! Where the records of a pipe began when it was created or moved. Only for counting those that expire unread.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

/// `origin/PIPE`: a [`PipeOrigin`].
pub const ORIGINS: &str = "origin/";

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PipeOrigin {
    /// The generation of the lease.
    pub generation: u64,
    /// `account:stream:creation time in seconds`, as in the keys of positions.
    pub stream: String,
    /// The highest shard ID at that time.
    pub newest: String,
    /// The ordinal of the first record in each shard that can have one.
    pub ordinals: BTreeMap<String, u64>,
}

impl PipeOrigin {
    /// False if the pipe was moved since, or if its manifest names another stream by now.
    pub fn is_current(&self, generation: u64, stream_name: &str) -> bool {
        self.generation == generation && self.stream.split(':').nth(1) == Some(stream_name)
    }

    /// The ordinal of the pipe's first record in a shard, or `None` if the shard has no record for the pipe. All records of later shards
    /// and streams are for the pipe.
    pub fn first(&self, stream: &str, shard: &str) -> Option<u64> {
        if stream != self.stream {
            return Some(0);
        }
        let stored = self.ordinals.get(shard).copied();
        stored.or((*shard > *self.newest).then_some(0))
    }
}
