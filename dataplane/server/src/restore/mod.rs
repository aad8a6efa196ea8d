//! Restores the data directory of a single server from a backup.
//!
//! From a directory, `anabranch restore` copies the backup and leaves a marker. The next start replaces all open shards, and then
//! removes the marker. From a bucket, the command itself creates the new shards. A start on a plain copy replaces only those of streams
//! that are on demand or were resharded.
//!
//! Invariant: a restored directory never stores a record in a shard of the backup.

mod copy;
pub(crate) mod drill;
mod from_bucket;
mod marker;
mod origin;
mod replacement;
mod staging;
mod stored_claim;

pub(crate) use copy::{check_target, copy};
pub(crate) use from_bucket::{BucketRestore, Prepared};
pub(crate) use marker::Marker;
pub(crate) use origin::mark_stopped;
pub(crate) use replacement::{Replacement, may_have_running_original};
pub(crate) use stored_claim::{StoredClaim, owner_name};
