//! Makes the voters of each shard's Raft group match `Shard.spec.replicas`: refills lost disks, adds replicas on
//! assigned pods, and removes the others once the assigned ones have all records.
//!
//! ```text
//! health reports ─► observe, plan ─► work queue ─► step: the shard's own pods ─► plan ─► apply
//! ```
//!
//! This controller runs at its own pace, because a copy can take long and no other controller waits for it. Its
//! requests are idempotent: the next holder of the Lease can repeat them. The shard's leader changes the membership one
//! step at a time.

mod apply;
mod controller;
mod observe;
mod plan;
mod pod_disks;
mod reconcile;
mod transfer_cooldown;
mod voters;
mod work_queue;

#[cfg(test)]
mod plan_test;
#[cfg(test)]
mod reconcile_test;

pub use controller::ReplicaController;
