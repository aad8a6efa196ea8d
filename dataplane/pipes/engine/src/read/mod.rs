//! Reads the shards of a stream, and notices records that are gone.

pub(crate) mod earlier_discards;
pub(crate) mod expiry;
pub(crate) mod late_copies;
pub(crate) mod repeats;
pub(crate) mod shard_task;
