//! Assigns the replicas of a pool's shards to its pods: spread over nodes and zones, evenly loaded, and with few moves.
//! Where that leaves a choice, shards share their pods.
//!
//! This module is pure and has no state. Each call derives the progress of a move from the shard's assigned pods,
//! voters and leader.
//!
//! ```text
//! move a replica from B to D:   A B C ──► A C D B ──► (D votes in place of B) ──► A C D
//! B is lost:                    A B C ──► A C D, if A and C are a majority
//! ```
//!
//! **Invariants.** If the pool spans three zones, no step gives one zone half of a shard's voters. No replica is assigned
//! to a pod that has never run.

mod assign;
mod balance;
mod change;
mod copysets;
mod moves;
mod pod_loads;
mod pool;
mod pool_size;
mod room;
mod round;
mod zones;

pub use assign::{add_missing_replicas, assign_new_shards, free_slots};
pub use change::{MoveCause, PlacementChange, PlannedMoves};
pub use moves::plan_moves;
pub use pool::{
    Candidate, DisplacedReplicas, Occupancy, PlacedShard, PodHealth, PodRole, Pool, ShardStage,
    Traffic, Volume, is_move,
};
pub use pool_size::{PoolLimits, RequiredPods, Sizing, required_pods};
pub use room::Room;
pub use zones::{Zones, exposed_shards, growth_step, pods_to_cover_zones};

#[cfg(test)]
mod capacity_test;
#[cfg(test)]
mod copysets_test;
#[cfg(test)]
pub(super) mod moves_test;
