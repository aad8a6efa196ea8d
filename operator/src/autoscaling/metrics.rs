//! Metrics of the operator's autoscaler, about the streams and about the sources of load measurements.

use anabranch_catalog::autoscaler::ScalingMetrics;
use prometheus::{IntCounter, Registry};

use super::observe::Measurement;

#[derive(Debug, Clone)]
pub struct AutoscalingMetrics {
    pub(super) streams: ScalingMetrics,
    prometheus_failures: IntCounter,
    pod_queries: IntCounter,
}

impl AutoscalingMetrics {
    pub fn register(registry: &Registry) -> Result<Self, prometheus::Error> {
        let prometheus_failures = IntCounter::new(
            "anabranch_autoscaler_prometheus_failures_total",
            "Checks in which the query of Prometheus failed, or in which it had lacked a running pod for 30 s",
        )?;
        let pod_queries = IntCounter::new(
            "anabranch_autoscaler_pod_queries_total",
            "Calls to shard pods for load reports of which Prometheus had no fresh sample",
        )?;
        registry.register(Box::new(prometheus_failures.clone()))?;
        registry.register(Box::new(pod_queries.clone()))?;
        Ok(Self {
            streams: ScalingMetrics::register(registry)?,
            prometheus_failures,
            pod_queries,
        })
    }

    pub(super) fn count(&self, measurement: &Measurement) {
        self.pod_queries.inc_by(measurement.asked_pods as u64);
        let failures = measurement.is_prometheus_failing.into();
        self.prometheus_failures.inc_by(failures);
    }
}
