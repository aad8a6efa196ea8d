//! The decisions of backup and restore: who may write to a bucket, what a restore point contains, what may be deleted, and which
//! catalog a restore creates. The crate `backup` carries them out.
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

pub use claim::{Claim, InvalidClaim, Standing};
pub use collect::{KeptPoints, first_kept};
pub use coverage::Coverage;
pub use point::{
    BackedUp, Continuity, Point, PointName, RoundSpans, TailReport, TailRequest, deleted_shards,
};
pub use restore::{RestorePlan, StateReplay, plan_restore};
pub use status::{AHEAD_MAX, BackupStatus, FullCheck, point_age_max};
pub use stored_catalog::StoredCatalog;
pub use tail_error::{Loss, TailError};
