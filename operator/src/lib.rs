//! The operator reconciles `DataStream`s and `ShardPool`s, and writes their status.
//!
//! ```text
//!  streams      DataStream ─► stream UID, Shards, Reshards, conditions
//!  pools        ShardPool  ─► StatefulSet, Service, PodDisruptionBudget, NetworkPolicy, conditions
//!               Shard      ─► the pods that hold its replicas (pools::placement)
//!               Pod        ─► restarts for a new template (rollouts)
//!  replicas     Shard      ─► voters of the shard's Raft group, on those pods
//!  health       shard pods ─► reachable and caught-up voters of each shard, for all controllers
//!  recovery     volumes    ─► lost Shards, orphaned logs, forced recovery
//!  autoscaling  load       ─► Reshard, status.autoscaling of the DataStream
//!  pipes        Pipe       ─► the pods of its function, status.lag
//!  queues       Queue      ─► its backlog and its condition
//!  backup       shard pods ─► restore points; a restore point ─► all objects of an empty namespace
//!  (catalog)    Reconciler: activates, reshards, expires and deletes streams, as in a standalone node
//! ```
//!
//! These controllers run once for each managed namespace (`namespace`): the operator's own, and those whose
//! installation names this operator (`installations`).
//!
//! The files of a controller have the same names: `controller` has its state, `observe` reads, `plan` decides (pure),
//! `apply` writes, `status` builds conditions (pure), and `reconcile` calls them in this order. The controllers of a
//! namespace share one [`context::Context`].
//!
//! **Invariants.** Only the holder of a namespace's Lease writes there, except that any operator deletes
//! `lost_gateways`. A former holder is fenced by the resource version of each object that it read. The operator never
//! writes a `spec` that a user owns. Puts and reads of records do not need the operator.

pub mod apply_cache;
mod archives;
pub mod autoscaling;
pub mod backup;
mod byte_rates;
mod consumers;
pub mod context;
pub mod definitions;
mod disks;
pub mod events;
pub mod failures;
pub mod health;
pub mod installations;
pub mod leader_election;
mod lost_gateways;
pub mod metrics;
pub mod namespace;
pub mod options;
pub mod pipes;
pub mod pools;
mod queues;
pub mod recovery;
mod removal;
pub mod replicas;
pub mod resources;
mod rollouts;
mod routine;
mod run;
pub mod streams;

pub use options::{Command, Options};
pub use run::{apply_definitions, run};
