//! Assigns the replicas of a pool's shards to its pods: spread over nodes and zones, evenly loaded, and with few moves.
//!
//! This module is pure and has no state. Each call derives the progress of a move from the shard's assigned pods,
//! voters and leader.
//!
//! ```text
//! move a replica from B to D:   A B C ──► A B C D ──► (all vote) ──► (a remaining pod leads) ──► A C D
//! B is lost:                    A B C ──► A C D, if A and C are a majority
//! ```

mod assign;
mod change;
mod leaders;
mod moves;
mod pod_loads;
mod pool;
mod pool_size;

pub use assign::{add_missing_replicas, assign_new_shards};
pub use change::{MoveCause, PlacementChange};
pub use moves::{blocked_shards, plan_moves};
pub use pool::{
    Candidate, DisplacedReplicas, Occupancy, PlacedShard, PodHealth, PodRole, Pool, ShardStage,
    Volume,
};
pub use pool_size::{PoolLimits, RequiredPods, Sizing, free_replicas, required_pods};

#[cfg(test)]
mod capacity_test;
#[cfg(test)]
pub(super) mod moves_test;
