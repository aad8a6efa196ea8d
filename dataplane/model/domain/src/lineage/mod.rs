//! Relations between a stream's shards: their hash key ranges at one time ([`OpenShards`]), and their parents and
//! children.
//!
//! **Invariants:** since the stream became active, its open shards have covered all hash keys at all times. A child's
//! ID is greater than the IDs of its parents, so parents come first in the order of IDs.

mod open_shards;
mod shard_filter;

pub use open_shards::{InvalidShardRanges, OpenShards};
pub use shard_filter::ShardFilter;

#[cfg(test)]
mod lineage_test;
