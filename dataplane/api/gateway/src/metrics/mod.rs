//! Prometheus metrics of the gateway. Stream metrics have the meaning of the corresponding CloudWatch metrics.
//!
//! Each component has a typed struct, without globals. Label values are operation names, error names or names of
//! existing streams and queues, so their number is bounded. The series of deleted ones are removed.
//! Source: <https://docs.aws.amazon.com/streams/latest/dev/monitoring-with-cloudwatch.html>

mod clients;
mod queues;
mod requests;
mod streams;

pub(crate) use clients::ClientMetrics;
use prometheus::Registry;
pub(crate) use queues::DeliveryMetrics;
pub(crate) use requests::RequestMetrics;
pub(crate) use streams::StreamMetrics;

/// All metrics of the gateway. Shard metrics are in the process that serves the shard.
#[derive(Debug, Clone)]
pub struct Metrics {
    /// Request metrics by operation.
    pub requests: RequestMetrics,
    /// The basic, stream-level metrics of CloudWatch.
    pub streams: StreamMetrics,
    /// What callers receive from queues and acknowledge.
    pub queues: DeliveryMetrics,
    /// Metrics that clients send to CloudWatch.
    pub clients: ClientMetrics,
}

impl Metrics {
    pub fn register(registry: &Registry) -> Result<Self, prometheus::Error> {
        Ok(Self {
            requests: RequestMetrics::register(registry)?,
            streams: StreamMetrics::register(registry)?,
            queues: DeliveryMetrics::register(registry)?,
            clients: ClientMetrics::register(registry)?,
        })
    }
}
