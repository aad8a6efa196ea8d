//! What a volume stores beside the logs, so that logs can be created safely and recovered, and how much room it has.

pub(crate) mod agreements;
pub(crate) mod catalog_copy;
pub(crate) mod shard_manifest;
mod shares;
pub(crate) mod space;
pub(crate) mod space_watch;
