//! What callers can ask of a shard, wherever it is served: the traits, and their arguments, results and errors.

pub(crate) mod append;
pub(crate) mod call;
pub(crate) mod client;
pub(crate) mod cluster_health;
pub(crate) mod error;
pub(crate) mod position;
pub(crate) mod problems;
pub(crate) mod put;
pub(crate) mod read_batch;
pub(crate) mod replica_selector;
pub(crate) mod results;
pub(crate) mod shard_logs;
pub(crate) mod shard_ref;
pub(crate) mod state;
pub(crate) mod tuning;
