//! All runs of one seed have the same trace, including all bytes written to disks.

use std::process::{Child, Command, Stdio};

use crate::is_nightly;

fn start(seed: &str) -> Child {
    Command::new(env!("CARGO_BIN_EXE_anabranch-simulation"))
        .args([seed, "--trace"])
        .stdout(Stdio::piped())
        .spawn()
        .expect("the simulation starts")
}

fn trace_of(run: Child) -> String {
    let run = run.wait_with_output().expect("the simulation ends");
    String::from_utf8(run.stdout).expect("text")
}

#[test]
fn a_seed_always_gives_the_same_trace_and_another_seed_a_different_one() {
    // At the same time: neither other processes nor a busy machine may change a trace.
    let first = start("6");
    let repeats = if is_nightly() { 3 } else { 1 };
    let others: Vec<_> = (0..repeats).map(|_| start("6")).collect();
    let first = trace_of(first);
    assert!(first.lines().count() > 100, "{first}");
    for other in others.into_iter().map(trace_of) {
        let differs = first
            .lines()
            .zip(other.lines())
            .find(|(one, two)| one != two);
        assert_eq!(differs, None);
        assert_eq!(first, other);
    }
    assert_ne!(first, trace_of(start("7")));
}
