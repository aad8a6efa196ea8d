//! Autoscaling in a cluster: measures all streams every few seconds, and splits and merges shards to fit their load.
//!
//! ```text
//!  Prometheus ─► samples ─┐
//!  pods ──────────────────┴► pod_load ─► observe ─► StreamAutoscaler (crate anabranch-catalog) ─► Reshard, Event
//!                                                    └► status ─► StatusCache ─► streams::reconcile ─► DataStream.status
//! ```
//!
//! **Invariant:** only `streams` writes the status of a `DataStream`. It reads the autoscaler's part from
//! [`StatusCache`].

mod controller;
mod metrics;
mod observe;
mod pod_load;
mod policy;
mod prometheus;
mod reconcile;
mod renewal;
mod samples;
mod status;
mod status_cache;

pub use controller::Autoscaling;
pub use metrics::AutoscalingMetrics;
pub use prometheus::{BasicAuth, Prometheus, PrometheusOptions};
pub use status_cache::StatusCache;
