//! Makes the voters of each shard's Raft group match `Shard.spec.replicas`: refills lost disks, adds replicas on
//! assigned pods, and removes the others once the assigned ones have all records.
//!
//! This controller runs at its own pace, because a copy can take long and no other controller waits for it. Its
//! requests are idempotent: the next holder of the Lease can repeat them. The shard's leader changes the membership one
//! step at a time.

mod apply;
mod controller;
mod plan;
mod reconcile;
mod transfer_cooldown;

pub use controller::ReplicaController;
