//! Measures the queues, and writes their status. Gateways open queues: this controller only observes them.

mod reconcile;
mod status;

pub(crate) use reconcile::QueueController;
