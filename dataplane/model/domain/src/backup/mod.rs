//! The decisions of backup and restore: who may write to a bucket, what a restore point contains, what may be deleted, and which
//! catalog a restore creates. The crate `backup` carries them out.
//!
//! # Terms
//!
//! * A **round** runs at each backup interval. It uploads the new entries of all shards, and writes one restore point.
//! * A **restore point**, or point, names a catalog and has a span for each shard of that catalog.
//! * A **span** is the part of a shard's log that the bucket has, as a [`ShardEnd`](crate::tiering::ShardEnd).
//! * A **tail** is an object with the entries that a round has uploaded and that are in no chunk yet.
//! * A **generation** counts the restores of an installation.
//!
//! **Invariant:** a restored installation never continues a log of the backup. So all objects of a shard UID have the same
//! entries, whichever installation wrote them.

mod claim;
mod collect;
mod coverage;
mod point;
mod restore;
mod status;
mod stored_catalog;
mod tail_error;

#[cfg(test)]
mod point_test;

pub use claim::{Claim, InvalidClaim, Ownership};
pub use collect::{KeptPoints, first_kept};
pub use coverage::Coverage;
pub use point::{
    BackedUp, Continuity, FinishedSpans, Point, PointName, RoundSpans, TailReport, TailRequest,
    deleted_shards,
};
pub use restore::{RestorePlan, StateReplay, plan_restore};
pub use status::{AHEAD_MAX, BackupStatus, FullCheck, point_age_max};
pub use stored_catalog::StoredCatalog;
pub use tail_error::{Loss, TailError};
