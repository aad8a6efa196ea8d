//! Runs one pipe: opens its target, starts a task for each shard, and starts again after an error.

mod copies;
pub(crate) mod pipe_task;
pub(crate) mod shard_order;
pub(crate) mod shards;
