//! Recovers streams from the logs on the volumes of their pods, and lists the logs that no stream uses (ADR 19).
//!
//! ```text
//!  volumes ─► incarnations ─► lineage  ─► Shard objects, then the adoption     rebuild
//!                         └─► logs without a stream ─► status of the pool      orphans
//!  volumes ─► majority ─► ForceLeader, new shards                              forced
//! ```
//!
//! **Invariant:** nothing here deletes a log or discards a record without an annotation that asks for it.

mod archived;
mod controller;
mod force_request;
mod forced;
mod incarnations;
mod lineage;
mod majority;
mod needs;
mod observe;
mod orphans;
mod rebuild;
mod reconcile;
mod unread;
mod unused;
mod used_children;
mod volumes;

#[cfg(test)]
pub(crate) mod reconcile_test;
#[cfg(test)]
mod recovery_test;

pub use controller::RecoveryController;
pub use majority::TRIGGER as FORCED_RECOVERY;
pub use rebuild::Start;
pub use unused::unused_shards;
pub use used_children::without_used_children;
