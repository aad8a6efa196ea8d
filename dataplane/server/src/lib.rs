//! The servers of the `anabranch` binary. This crate builds processes from the crates below it, and runs their background tasks.
//!
//! | Module | Purpose |
//! |---|---|
//! | [`shards`] | Assembles the shards on one disk, and runs their retention, tiering and scrub |
//! | [`gateways`] | Assembles the services behind the API, and runs their tasks |
//! | [`standalone`] | The single server: shards and a gateway in one process |
//! | [`cluster`] | The pods of a cluster: gateway, shard pod, worker and function |
//! | [`options`] | The flags that several of these servers share |
//! | [`maintenance`] | The commands that need no running server: `check`, `backup` and `restore` |
//!
//! `standalone`, `cluster` and the simulation all build on `shards` and `gateways`, and none of them uses another.
//!
//! Invariant: `shards` and `gateways` get their store, clocks, randomness and network from the caller, so that the simulation can
//! replace them.

pub mod cluster;
mod data_dir;
pub mod gateways;
mod listeners;
pub mod maintenance;
mod memory_budget;
pub mod options;
mod pipes;
mod process;
mod restore;
pub mod runtime;
pub mod shards;
pub mod standalone;
mod time_text;

pub use process::Process;
