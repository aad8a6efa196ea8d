//! The events of a simulation in order. Two runs of one seed must have the same trace.

use std::cell::RefCell;
use std::hash::{DefaultHasher, Hasher as _};
use std::time::Duration;

thread_local! {
    static TRACE: RefCell<Trace> = RefCell::default();
}

#[derive(Default)]
struct Trace {
    now: Duration,
    moments: u64,
    lines: Vec<String>,
    digest: DefaultHasher,
    violations: Vec<String>,
    is_live: bool,
}

/// Prints every line immediately.
pub(crate) fn print_live() {
    TRACE.with_borrow_mut(|trace| trace.is_live = true);
}

/// Sets the simulated time for further lines.
pub(crate) fn set_now(now: Duration) {
    TRACE.with_borrow_mut(|trace| trace.now = now);
}

pub(crate) fn now() -> Duration {
    TRACE.with_borrow(|trace| trace.now)
}

/// Returns the next number in the sequence of all events. The simulation has one thread, so this gives a total order.
pub(crate) fn moment() -> u64 {
    TRACE.with_borrow_mut(|trace| {
        trace.moments += 1;
        trace.moments
    })
}

pub(crate) fn note(line: impl FnOnce() -> String) {
    let line = line();
    TRACE.with_borrow_mut(|trace| {
        let line = format!("{:>9.3} {line}", trace.now.as_secs_f64());
        if trace.is_live {
            println!("{line}");
        }
        trace.digest.write(line.as_bytes());
        trace.lines.push(line);
    });
}

/// Adds data to the digest without printing it.
pub(crate) fn digest(bytes: &[u8]) {
    TRACE.with_borrow_mut(|trace| trace.digest.write(bytes));
}

/// Records that an invariant was violated.
pub(crate) fn violated(invariant: &str, what: &str) {
    let line = format!("VIOLATED {invariant}: {what}");
    note(|| line.clone());
    TRACE.with_borrow_mut(|trace| trace.violations.push(line));
}

pub(crate) fn violations() -> Vec<String> {
    TRACE.with_borrow(|trace| trace.violations.clone())
}

pub(crate) fn is_violated() -> bool {
    TRACE.with_borrow(|trace| !trace.violations.is_empty())
}

/// Returns all lines and the digest.
pub(crate) fn take() -> (Vec<String>, u64) {
    TRACE.with_borrow_mut(|trace| (std::mem::take(&mut trace.lines), trace.digest.finish()))
}
