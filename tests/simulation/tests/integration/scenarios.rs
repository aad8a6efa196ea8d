//! The first seeds of each scenario. Even ones have five replicas.

use std::process::Command;

fn holds(scenario: &str, seeds: std::ops::RangeInclusive<u64>) {
    for seed in seeds {
        let run = Command::new(env!("CARGO_BIN_EXE_anabranch-simulation"))
            .args(["--scenario", scenario, &seed.to_string()])
            // The simulated disks are in memory: real syncs would only take time.
            .env("TMPDIR", "/dev/shm")
            .output()
            .expect("the simulation runs");
        let report = String::from_utf8_lossy(&run.stdout);
        assert!(run.status.success(), "{report}");
    }
}

#[test]
fn replicas_agree_after_a_power_loss() {
    holds("power-loss", 1..=4);
}

#[test]
fn a_rolled_back_volume_loses_no_record() {
    holds("rollback", 1..=2);
}

#[test]
fn failed_writes_lose_no_record() {
    holds("failed-writes", 1..=2);
}

#[test]
fn replicas_that_leave_records_in_the_bucket_lose_none() {
    holds("moves", 1..=2);
}

/// Seed 7 stops a merge between its two parents, and crashes a leader. The ten seeds have each step with and without a crash.
#[test]
fn puts_and_reads_continue_wherever_the_executor_stops() {
    let is_nightly = std::env::var_os("ANABRANCH_NIGHTLY").is_some_and(|it| !it.is_empty());
    holds("handover", if is_nightly { 0..=9 } else { 7..=7 });
}
