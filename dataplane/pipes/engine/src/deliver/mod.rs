//! The path of a user record, from the reader of its shard to the answer of the target.

pub(crate) mod batcher;
pub(crate) mod feeder;
mod holder;
pub(crate) mod lane;
pub(crate) mod queue;
pub(crate) mod route;
