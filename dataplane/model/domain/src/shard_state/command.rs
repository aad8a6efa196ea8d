//! The commands of a shard's log, and their results. The records are stored next to the commands.

use serde::{Deserialize, Serialize};

use super::RunOfEntry;
use crate::{ShardId, Timestamp};

/// Identifies an append. The sender generates the token, and a retry of the same append has the same token.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(transparent)]
pub struct AppendToken(u128);

impl AppendToken {
    /// The caller must generate `bits` at random.
    pub const fn from_bits(bits: u128) -> Self {
        Self(bits)
    }

    pub const fn to_bits(self) -> u128 {
        self.0
    }
}

/// An append with a token in a log entry. One entry can combine several appends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TokenOfAppend {
    pub token: AppendToken,
    /// The index of the append's first record in the entry, counted from 0.
    pub first_record: u32,
}

/// An entry of a shard's log, without its records.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ShardCommand {
    /// Appends records.
    Append {
        /// The ordinal that the leader assigned to the first record.
        first_ordinal: u64,
        arrival: Timestamp,
        record_count: u32,
        /// The tokens of the combined appends.
        tokens: Vec<TokenOfAppend>,
        /// The API calls that the records belong to, as far as they are known.
        runs: Vec<RunOfEntry>,
    },
    /// Closes the shard; `children` take over its hash keys.
    Close {
        /// The epoch of the reshard.
        epoch: u64,
        children: Vec<ShardId>,
    },
    /// Opens a child shard after its parents have closed.
    Activate {
        /// The epoch of the reshard.
        epoch: u64,
    },
    /// No change of the shard: the first entry of a leader, or a membership change.
    Blank,
}

/// The result of a command.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[must_use = "a refused command must be answered as such"]
pub enum Applied {
    /// The records were appended and have consecutive ordinals from `first_ordinal` on.
    Appended { first_ordinal: u64 },
    /// The command had no effect.
    Refused(Refusal),
    /// A command other than an append was applied, now or before.
    Done,
}

/// Why a command had no effect.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Refusal {
    /// The shard is closed.
    #[error("the shard is closed")]
    Closed,
    /// The shard is not open yet.
    #[error("the shard is not open yet")]
    NotActive,
    /// Another append was applied after the leader had assigned the ordinal.
    #[error("the append does not start at ordinal {expected}")]
    StaleOrdinal {
        /// The ordinal that the append must start at.
        expected: u64,
    },
    /// A newer reshard has replaced this one.
    #[error("the command is older than epoch {current}")]
    StaleEpoch {
        /// The epoch of the newer reshard.
        current: u64,
    },
}
