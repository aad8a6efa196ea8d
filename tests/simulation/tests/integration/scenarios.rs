//! The first seeds of each scenario.

use std::process::Command;

use crate::is_nightly;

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

/// Odd seeds have three replicas, and even ones five.
#[test]
fn replicas_agree_after_a_power_loss() {
    holds("power-loss", if is_nightly() { 1..=4 } else { 1..=2 });
}

#[test]
fn a_rolled_back_volume_loses_no_record() {
    holds("rollback", if is_nightly() { 1..=2 } else { 1..=1 });
}

#[test]
fn failed_writes_lose_no_record() {
    holds("failed-writes", if is_nightly() { 1..=2 } else { 1..=1 });
}

#[test]
fn replicas_that_leave_records_in_the_bucket_lose_none() {
    holds("moves", if is_nightly() { 1..=2 } else { 1..=1 });
}

/// Seed 7 stops a merge between its two parents, and crashes a leader. The ten seeds have each step with and without a crash.
#[test]
fn puts_and_reads_continue_wherever_the_executor_stops() {
    holds("handover", if is_nightly() { 0..=9 } else { 7..=7 });
}

/// With seed 1, a leader receives no large packets. At night, this test and the next have each fault with and without a split, and
/// every other seed has a queue. They are two tests so that they use two cores.
#[test]
fn calls_succeed_while_a_leader_half_works() {
    holds(
        "partial",
        if is_nightly() { 10_010..=10_022 } else { 1..=1 },
    );
}

/// With seed 2, the large packets of a leader do not reach its followers.
#[test]
fn calls_succeed_during_further_partial_faults() {
    holds(
        "partial",
        if is_nightly() { 10_023..=10_035 } else { 2..=2 },
    );
}

#[test]
fn a_leader_is_elected_at_the_longest_round_trip() {
    holds("distance", if is_nightly() { 1..=4 } else { 1..=1 });
}

/// With seed 4, the follower in a gateway's zone lags. The six seeds have each zone off and lagging.
#[test]
fn reads_in_a_zone_outlast_its_replica() {
    holds("zone", if is_nightly() { 10_002..=10_007 } else { 4..=4 });
}

/// Seed 0 has half a minute of overload, and the others have ten minutes.
#[test]
fn overload_changes_no_leader() {
    holds("overload", if is_nightly() { 1..=1 } else { 0..=0 });
}
