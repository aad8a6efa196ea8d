//! Tests that run the binary of the simulation.

mod determinism;
mod scenarios;
