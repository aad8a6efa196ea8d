//! The path of a record, from the read of its shard to the answer of the target.

pub(crate) mod batcher;
pub(crate) mod feeder;
pub(crate) mod intake;
pub(crate) mod lane;
pub(crate) mod queue;
pub(crate) mod retry;
pub(crate) mod route;
pub(crate) mod shard_task;
