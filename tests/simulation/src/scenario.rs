//! What a simulation is about. Disks that forget writes change what a cluster promises, so they have their own runs.

use clap::ValueEnum;

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum Scenario {
    /// Any faults under which every disk keeps what it has acknowledged, or is replaced
    Mixed,
    /// The stream has `durability: Memory`. Nodes lose power, and start again in any order
    PowerLoss,
    /// One volume is rolled back to snapshots
    Rollback,
    /// Writes fail for a while, and the process continues
    FailedWrites,
    /// The executor of a split and of a merge stops at one of its steps
    Handover,
    /// Replicas move, and leave in the bucket what the other volumes still have
    Moves,
}
