//! The metrics of tiered storage.

use prometheus::{IntCounter, IntGauge, Registry};

use super::Tier;

pub(super) struct TierMetrics {
    pub waiting_bytes: IntGauge,
    pub uploads: IntCounter,
    pub failures: IntCounter,
    pub offloaded_bytes: IntCounter,
}

impl TierMetrics {
    pub(super) fn new() -> Self {
        let counter = |name, help| IntCounter::new(name, help).expect("the name is valid");
        let waiting_bytes = IntGauge::new(
            "anabranch_tier_waiting_bytes",
            "Estimated size of the log entries that no chunk is known to have, in the shards that this process leads",
        );
        Self {
            waiting_bytes: waiting_bytes.expect("the name is valid"),
            uploads: counter("anabranch_tier_uploads_total", "Chunks that were uploaded"),
            failures: counter(
                "anabranch_tier_failures_total",
                "Attempts to upload, verify or trim the entries of a shard that failed",
            ),
            offloaded_bytes: counter(
                "anabranch_tier_offloaded_bytes_total",
                "Size of the chunks that were verified in the bucket and then trimmed from the volume, without compression",
            ),
        }
    }
}

impl Tier {
    /// Registers the metrics of the bucket too.
    pub fn register(&self, registry: &Registry) -> prometheus::Result<()> {
        let metrics = &self.metrics;
        registry.register(Box::new(metrics.waiting_bytes.clone()))?;
        for counter in [
            &metrics.uploads,
            &metrics.failures,
            &metrics.offloaded_bytes,
        ] {
            registry.register(Box::new(counter.clone()))?;
        }
        registry.register(Box::new(self.downloads.bytes_gauge()))?;
        self.bucket.register(registry)
    }
}
