//! The metrics of the process that writes restore points.

use std::time::Duration;

use anabranch_domain::backup::BackupStatus;
use prometheus::{Gauge, IntCounter, Registry};

#[derive(Clone, Debug)]
pub struct BackupMetrics {
    last_complete_point: Gauge,
    failures: IntCounter,
}

impl BackupMetrics {
    pub fn register(registry: &Registry) -> prometheus::Result<Self> {
        let metrics = Self {
            last_complete_point: Gauge::new(
                "anabranch_backup_last_complete_point_timestamp_seconds",
                "Time of the newest complete restore point; 0 if none is known",
            )?,
            failures: IntCounter::new(
                "anabranch_backup_failures_total",
                "Rounds of the backup that failed, or gave a partial restore point",
            )?,
        };
        registry.register(Box::new(metrics.last_complete_point.clone()))?;
        registry.register(Box::new(metrics.failures.clone()))?;
        Ok(metrics)
    }

    /// Call it with the status after each round.
    pub fn observe(&self, status: &BackupStatus) {
        let millis = status.newest_complete_point.unwrap_or_default().as_millis();
        let time = Duration::from_millis(millis);
        self.last_complete_point.set(time.as_secs_f64());
        self.failures.inc_by(status.last_error.is_some().into());
    }
}
