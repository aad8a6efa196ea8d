//! Exports what the pipes of this process report as metrics.

use std::sync::Arc;

use anabranch_pipes::{PipeRole, Reports};
use prometheus::{
    IntCounterVec, IntGauge, IntGaugeVec, Registry, register_int_counter_vec_with_registry,
    register_int_gauge_vec_with_registry, register_int_gauge_with_registry,
};

struct PipeMetrics {
    pipes: IntGauge,
    ready: IntGaugeVec,
    batch_window: IntGaugeVec,
    sent: IntCounterVec,
    given_up: IntCounterVec,
    unmapped: IntCounterVec,
    expired: IntCounterVec,
    unreadable: IntCounterVec,
    misrouted: IntCounterVec,
}

impl PipeMetrics {
    fn register(registry: &Registry) -> Result<Self, prometheus::Error> {
        let gauge = |name: &str, help: &str| {
            register_int_gauge_vec_with_registry!(name, help, &["pipe"], registry)
        };
        let counter = |name: &str, help: &str| {
            register_int_counter_vec_with_registry!(name, help, &["pipe"], registry)
        };
        Ok(Self {
            pipes: register_int_gauge_with_registry!(
                "anabranch_worker_pipes",
                "Pipes that this worker runs",
                registry
            )?,
            ready: gauge(
                "anabranch_pipe_ready",
                "Whether the pipe processes all records: 1 or 0",
            )?,
            batch_window: gauge(
                "anabranch_pipe_batch_window_seconds",
                "How long a record may wait for its batch, which is a part of the pipe's lag",
            )?,
            sent: counter(
                "anabranch_pipe_records_sent_total",
                "Records that the target has accepted",
            )?,
            given_up: counter(
                "anabranch_pipe_records_given_up_total",
                "Records that the target rejected and the pipe dead-lettered or discarded",
            )?,
            unmapped: counter(
                "anabranch_pipe_unmapped_fields_total",
                "Fields of delivered records that the target has no column for",
            )?,
            expired: counter(
                "anabranch_pipe_records_expired_total",
                "Records that expired or were purged before the pipe read them. A loss of unknown size adds 1",
            )?,
            unreadable: counter(
                "anabranch_pipe_records_unreadable_total",
                "Records that the pipe skipped because its filter cannot read them as JSON",
            )?,
            misrouted: counter(
                "anabranch_pipe_records_misrouted_total",
                "Members of aggregated records that the pipe skipped because the KPL resends them after a split",
            )?,
        })
    }

    /// Replaces all series by the current reports. Of the workers that share a pipe, only one exports whether it is ready.
    fn update(&self, reports: &Reports) {
        self.ready.reset();
        self.batch_window.reset();
        self.sent.reset();
        self.given_up.reset();
        self.unmapped.reset();
        self.expired.reset();
        self.unreadable.reset();
        self.misrouted.reset();

        let reports = reports.lock();
        let running = reports
            .values()
            .filter(|report| matches!(report.role(), PipeRole::Owner | PipeRole::Member));
        self.pipes
            .set(i64::try_from(running.count()).unwrap_or(i64::MAX));
        for (pipe, report) in &*reports {
            let labels = &[pipe.as_str()];
            let health = report.health();
            if report.speaks_for_pipe() {
                let ready = self.ready.with_label_values(labels);
                ready.set(i64::from(health.is_ready()));
                let seconds = i64::try_from(report.batch_window().as_secs()).unwrap_or(i64::MAX);
                self.batch_window.with_label_values(labels).set(seconds);
            }
            self.sent.with_label_values(labels).inc_by(health.sent);
            let given_up = self.given_up.with_label_values(labels);
            given_up.inc_by(health.given_up);
            let unmapped = self.unmapped.with_label_values(labels);
            unmapped.inc_by(health.unmapped);
            let expired = self.expired.with_label_values(labels);
            expired.inc_by(report.expired_records());
            let unreadable = self.unreadable.with_label_values(labels);
            unreadable.inc_by(report.skipped.unreadable.total());
            let misrouted = self.misrouted.with_label_values(labels);
            misrouted.inc_by(report.skipped.misrouted.total());
        }
    }
}

/// Brings the metrics up to date before a scrape.
pub(crate) type Update = Arc<dyn Fn() + Send + Sync>;

/// Adds the metrics of these pipes.
pub(crate) fn register(registry: &Registry, reports: Reports) -> Result<Update, prometheus::Error> {
    let metrics = PipeMetrics::register(registry)?;
    Ok(Arc::new(move || metrics.update(&reports)))
}
