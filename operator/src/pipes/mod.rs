//! Runs the functions of pipes, and reports the lag of all pipes.
//!
//! ```text
//!  Pipe ─► Deployment, Service, NetworkPolicy        status.functionReplicas, which a worker writes ─► Deployment
//! ```
//!
//! A worker sends the records. It needs the operator only to start and stop pods.

mod controller;
mod function;
#[cfg(test)]
mod network_test;
mod reconcile;
mod rollout;

pub use controller::PipeController;
pub use function::{deployment, network_policy, service};
