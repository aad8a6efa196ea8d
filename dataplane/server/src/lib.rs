//! The `anabranch` program. It combines the crates of `dataplane/` into processes and contains only this wiring.
//!
//! | Module | Process |
//! |---|---|
//! | [`standalone`] | The whole API on one machine |
//! | [`cluster`] | A gateway or a shard pod of a cluster |
//! | [`cli`] | The command line, with the client commands |
//!
//! Invariant: no other crate reads flags, environment variables, the system clock or system randomness.

pub mod cli;
mod closed_store;
pub mod cluster;
mod memory_budget;
mod memory_limit;
mod pipes;
mod preflight;
mod private_files;
mod restore;
pub mod standalone;
mod tiering;
mod time_text;
