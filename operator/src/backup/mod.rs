//! The backup of the operator's own namespace, and its restore (ADR 29).
//!
//! ```text
//!  start      claims the prefix, or restores: before any controller runs       request, restore, restored_logs
//!  reconcile  shard pods ─► whether they may upload; rounds ─► restore points  installation, manifests, secrets
//! ```
//!
//! Both write the `ConfigMap` that pods and gateways watch (`state`). Other namespaces have no bucket: an installation must not
//! make the operator connect to an address of its choice.

mod controller;
mod installation;
mod manifests;
mod options;
mod reconcile;
mod request;
mod restore;
mod restored_logs;
mod secrets;
mod start;
mod state;
mod status;

pub(crate) use controller::BackupController;
pub use options::BackupArgs;
pub(crate) use start::start;
pub(crate) use status::amend;
