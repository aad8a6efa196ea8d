//! A reshard: a requested change of a stream's shards, with its reason and its running operations. Completed reshards
//! are kept for a while. The object contains only running operations, because [`crate::reshard`] derives the remaining
//! ones from the shards. It therefore stays small for any number of shards.

use serde::{Deserialize, Serialize};

use crate::{HashKey, ShardId, Timestamp};

/// The number of a reshard in its stream.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
#[serde(transparent)]
pub struct ReshardId(u64);

impl ReshardId {
    pub const fn new(number: u64) -> Self {
        Self(number)
    }

    pub const fn number(self) -> u64 {
        self.0
    }

    pub(super) const fn next(self) -> Self {
        Self(self.0 + 1)
    }
}

impl std::fmt::Display for ReshardId {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.0.fmt(f)
    }
}

/// The requested change.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "kind")]
pub enum ReshardKind {
    /// Splits one shard in two.
    Split {
        shard: ShardId,
        /// The first hash key of the second child.
        new_starting_hash_key: HashKey,
    },
    /// Merges two adjacent shards.
    Merge {
        /// The shard with the lower hash keys.
        shard: ShardId,
        /// The shard directly after it.
        adjacent: ShardId,
    },
    /// Scales to `target` shards of equal size.
    Uniform { target: u32 },
    /// Changes the boundaries between shards.
    Boundaries {
        /// The first hash keys of new shards, in ascending order.
        #[serde(default)]
        added: Vec<HashKey>,
        /// The first hash keys of shards to merge into their predecessors, in ascending order.
        #[serde(default)]
        removed: Vec<HashKey>,
    },
}

/// Whether a reshard is running.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "status")]
pub enum ReshardStatus {
    /// Operations are running or remain.
    Running,
    /// All operations are complete.
    Done { finished_at: Timestamp },
}

/// A split or merge that has started and is not complete.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RunningOperation {
    /// The operation's number in the stream. All its commands carry the number, so that outdated commands are refused.
    pub epoch: u64,
    /// The shards to close, in the order of their hash keys.
    pub parents: Vec<ShardId>,
    /// The shards that replace them, in the order of their hash keys.
    pub children: Vec<ShardId>,
}

/// A change of a stream's shards.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Reshard {
    pub id: ReshardId,
    pub kind: ReshardKind,
    /// Why the reshard was started: one word that [`Self::trigger`] returns, then details such as the caller or the
    /// measured load.
    pub reason: String,
    /// When the request was accepted.
    pub created: Timestamp,
    pub status: ReshardStatus,
    /// The number of open shards when the request was accepted.
    pub shard_count_before: u32,
    /// Running splits and merges.
    #[serde(default)]
    pub running: Vec<RunningOperation>,
    /// The number of completed splits and merges.
    #[serde(default)]
    pub operations_done: u32,
}

impl Reshard {
    /// What started the reshard, in one word such as `UpdateShardCount` or `WriteLoadHigh`, for lists of reshards.
    pub fn trigger(&self) -> Option<&str> {
        let word = self
            .reason
            .split(|letter: char| !letter.is_ascii_alphabetic())
            .next()?;
        word.starts_with(|letter: char| letter.is_ascii_uppercase())
            .then_some(word)
    }

    /// Whether a split or merge is running or done.
    pub fn has_begun(&self) -> bool {
        !self.running.is_empty() || self.operations_done > 0
    }

    /// The running operation with this epoch.
    pub fn operation(&self, epoch: u64) -> Option<&RunningOperation> {
        self.running
            .iter()
            .find(|operation| operation.epoch == epoch)
    }
}
