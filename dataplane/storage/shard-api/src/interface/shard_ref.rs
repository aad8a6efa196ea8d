//! A reference to a shard, with the data that its rate limiters, metrics and log need.

use anabranch_domain::catalog::{Shard, Stream};
use anabranch_domain::{HashKeyRange, InitialState, ShardId, ShardUid, StreamName};

#[derive(Debug, Clone, Copy)]
pub struct ShardRef<'a> {
    pub uid: ShardUid,
    /// State of the shard if its log is still empty.
    pub initial_state: InitialState,
    /// Metric label.
    pub stream: &'a StreamName,
    /// Metric label.
    pub id: ShardId,
    /// Hash key range for the load sketch.
    pub range: HashKeyRange,
}

impl<'a> ShardRef<'a> {
    pub fn of(stream: &'a Stream, shard: &Shard) -> Self {
        Self {
            uid: shard.uid,
            initial_state: InitialState::of(shard),
            stream: &stream.name,
            id: shard.id,
            range: shard.range,
        }
    }

    pub fn owned(self) -> OwnedShardRef {
        OwnedShardRef {
            uid: self.uid,
            initial_state: self.initial_state,
            stream: self.stream.clone(),
            id: self.id,
            range: self.range,
        }
    }
}

/// An owned [`ShardRef`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OwnedShardRef {
    pub uid: ShardUid,
    pub initial_state: InitialState,
    pub stream: StreamName,
    pub id: ShardId,
    pub range: HashKeyRange,
}

impl OwnedShardRef {
    pub fn initial_state(&self) -> InitialState {
        self.initial_state
    }

    pub fn borrowed(&self) -> ShardRef<'_> {
        ShardRef {
            uid: self.uid,
            initial_state: self.initial_state,
            stream: &self.stream,
            id: self.id,
            range: self.range,
        }
    }
}
