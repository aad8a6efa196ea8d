//! Counts the work for a log entry. A gateway's client and three pods run in one thread, with simulated time.
//!
//! This program counts allocations. `run` counts its instructions with Callgrind.

mod cluster;
mod network;
mod producer;

use std::alloc::System;

use anyhow::ensure;
use clap::Parser;
use stats_alloc::{INSTRUMENTED_SYSTEM, Region, StatsAlloc};
use tokio::runtime::Runtime;

use crate::cluster::{Cluster, PODS};
use crate::producer::{Producer, Shape};

#[global_allocator]
static ALLOCATOR: &StatsAlloc<System> = &INSTRUMENTED_SYSTEM;

/// Before the count, so that groups run, and queues and the cache of entries have their size.
const WARM_UP_CALLS: u32 = 40;

#[derive(Parser)]
struct Arguments {
    #[command(flatten)]
    shape: Shape,
    /// Each call has one entry for each shard.
    #[arg(long, default_value_t = 80)]
    calls: u32,
    /// Fails if an entry takes more allocations on each replica.
    #[arg(long)]
    allocations_max: Option<f64>,
}

fn main() -> anyhow::Result<()> {
    let arguments = Arguments::parse();
    let disks = tempfile::tempdir()?;
    let mut runtime = tokio::runtime::Builder::new_current_thread();
    let runtime = runtime.enable_time().start_paused(true).build()?;
    let cluster = runtime.block_on(Cluster::start(disks.path(), arguments.shape.shards))?;
    let mut producer = Producer::new(&cluster, arguments.shape);
    runtime.block_on(producer.put(WARM_UP_CALLS))?;

    let region = Region::new(ALLOCATOR);
    counted_work(&runtime, &mut producer, arguments.calls)?;
    let counts = region.change();

    let entries = arguments.calls * arguments.shape.shards;
    let allocations = u32::try_from(counts.allocations + counts.reallocations)?;
    let on_each_replica = f64::from(allocations) / f64::from(entries * PODS);
    println!("{entries} entries");
    println!("{on_each_replica:.1} allocations for an entry, on each replica");
    if let Some(limit) = arguments.allocations_max {
        ensure!(on_each_replica <= limit, "that is more than {limit}");
    }
    Ok(())
}

/// Callgrind counts while this function runs.
#[inline(never)]
fn counted_work(runtime: &Runtime, producer: &mut Producer<'_>, calls: u32) -> anyhow::Result<()> {
    runtime.block_on(producer.put(calls))
}
