//! Completes splits and merges without the operator and the Kubernetes API, once a parent is closed (ADR 35).
//!
//! ```text
//!  stored catalog ─► running operations ──┐
//!                                         ├─► completion: close, activate ─► overlay ─► snapshot of the gateway
//!  logs of the pods ─► discovery ─────────┘
//! ```
//!
//! **Invariant:** the snapshot shows a child as open only after its parents are closed and its log is active, and then with
//! the sequence numbers that the stored catalog will give it.

mod catalog;
mod completion;
mod discovery;
mod overlay;

#[cfg(test)]
mod handovers_test;

pub use catalog::HandoverCatalog;
pub use discovery::PodLogs;
