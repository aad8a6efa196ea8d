//! Simulates whole clusters of the real code in one thread. Time, network, disks, random numbers and faults follow from
//! a seed.
//!
//! Each process runs one seed. `mad-turmoil` replaces the random numbers and clocks of the process, also for the
//! standard library, tokio and TLS. Hash maps therefore have the same order in each run.

mod bucket;
mod catalog;
mod clients;
mod clock;
mod disk;
mod disk_observer;
mod fan_out;
mod faults;
mod gateway;
mod handovers;
mod history;
mod invariants;
mod lasting;
mod lease_workers;
mod links;
mod network;
mod operator;
mod pod;
mod queue_workers;
mod restores;
mod run;
mod scenario;
mod seeded_random;
mod shared_state;
mod splits;
mod stopped_executor;
mod trace;

use std::path::Path;
use std::process::ExitCode;

use clap::Parser;
use rand::SeedableRng as _;
use tracing_subscriber::Layer as _;
use tracing_subscriber::filter::Targets;
use tracing_subscriber::layer::SubscriberExt as _;
use tracing_subscriber::util::SubscriberInitExt as _;

use crate::scenario::Scenario;
use crate::shared_state::{Plan, Size};

/// Simulates one seed. Fails and prints the violations if an invariant does not hold.
#[derive(Debug, Parser)]
struct Arguments {
    /// Seed
    seed: u64,
    /// Print all events as they happen
    #[arg(long)]
    trace: bool,
    /// The kind of faults
    #[arg(long, value_enum, default_value_t = Scenario::Mixed)]
    scenario: Scenario,
    /// Also inject faults that may lose records
    #[arg(long)]
    all_faults: bool,
    /// Use 200 shards, and calls of up to 100 records
    #[arg(long)]
    many_shards: bool,
    /// Also print logs of the simulated processes, with a filter such as `info` or `anabranch_raft=debug,anabranch=info`
    #[arg(long)]
    log: Option<Targets>,
}

fn main() -> ExitCode {
    let arguments = Arguments::parse();
    let lines = tracing_subscriber::fmt::layer()
        .with_ansi(false)
        .without_time();
    tracing_subscriber::registry()
        .with(invariants::replicas_check_themselves())
        .with(lines.with_filter(arguments.log.clone().unwrap_or_default()))
        .init();
    // Its name comes from real random numbers: another run of the seed may have its disks in the same place.
    let disks = tempfile::tempdir().expect("a temporary directory");
    mad_turmoil::rand::set_rng(rand::rngs::StdRng::seed_from_u64(arguments.seed));
    // Needs a new thread: the hash keys of this one may have been chosen before the seed was set.
    std::thread::scope(|scope| {
        let simulation = scope.spawn(|| simulate(&arguments, disks.path()));
        simulation.join().unwrap_or(ExitCode::FAILURE)
    })
}

fn simulate(arguments: &Arguments, disks: &Path) -> ExitCode {
    let _clocks = mad_turmoil::time::SimClocksGuard::init();
    if arguments.trace {
        trace::print_live();
    }
    std::panic::set_hook(Box::new(|panic| {
        // The panic of some tasks ends the process before its report.
        eprintln!("{panic}");
        trace::violated("nothing panics", &panic.to_string());
    }));
    let size = if arguments.many_shards {
        Size::ManyShards
    } else {
        Size::Small
    };
    let plan = Plan {
        seed: arguments.seed,
        size,
        scenario: arguments.scenario,
    };
    run::run(plan, arguments.all_faults, disks);
    let violations = trace::violations();
    let (lines, digest) = trace::take();
    if violations.is_empty() {
        let last = lines.last().map_or("", String::as_str);
        println!(
            "seed {} holds, digest {digest:016x}: {}",
            arguments.seed,
            last.trim()
        );
        return ExitCode::SUCCESS;
    }
    println!("seed {} FAILS, digest {digest:016x}", arguments.seed);
    for violation in violations {
        println!("  {violation}");
    }
    ExitCode::FAILURE
}
