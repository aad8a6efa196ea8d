//! Tests that run the binary of the simulation.

mod determinism;
mod scenarios;

fn is_nightly() -> bool {
    std::env::var_os("ANABRANCH_NIGHTLY").is_some()
}
