//! Metrics of the store: duration and size of group commits, and disk usage.

use std::time::Duration;

use anabranch_domain::StreamName;
use anabranch_process::LATENCY_BUCKETS_SECONDS;
use anabranch_store::{GroupCommitStats, Regrouping, StoreObserver, Usage};
use prometheus::{
    Gauge, Histogram, IntCounter, IntGauge, IntGaugeVec, Registry,
    register_histogram_with_registry, register_int_counter_with_registry,
    register_int_gauge_with_registry,
};

#[derive(Debug, Clone)]
pub struct StoreMetrics {
    commit_seconds: Histogram,
    queued_seconds: Histogram,
    commit_bytes: IntCounter,
    commit_sets: IntCounter,
    async_sets: IntCounter,
    commit_failures: IntCounter,
    refusals: IntCounter,
    disk_bytes: IntGauge,
    free_bytes: IntGauge,
    room_bytes: IntGauge,
    full_in_seconds: Gauge,
    stream_bytes: IntGaugeVec,
    low: IntGauge,
    damaged: IntGauge,
    replaced: IntGauge,
    regroup_waiting_bytes: IntGauge,
    regroup_failures: IntGauge,
    /// Bytes read for lagging followers.
    pub catch_up_bytes: IntCounter,
    /// Bytes verified by the scrubber.
    pub scrubbed_bytes: IntCounter,
    /// Bytes freed by retention.
    pub expired_bytes: IntCounter,
}

impl StoreMetrics {
    /// Creates and registers the metrics.
    pub fn register(registry: &Registry) -> Result<Self, prometheus::Error> {
        let histogram = |name: &str, help: &str| {
            register_histogram_with_registry!(
                name,
                help,
                LATENCY_BUCKETS_SECONDS.to_vec(),
                registry
            )
        };
        let counter =
            |name: &str, help: &str| register_int_counter_with_registry!(name, help, registry);
        let gauge =
            |name: &str, help: &str| register_int_gauge_with_registry!(name, help, registry);
        Ok(Self {
            commit_seconds: histogram(
                "anabranch_store_commit_seconds",
                "Duration of a group commit, including its fsync",
            )?,
            queued_seconds: histogram(
                "anabranch_store_commit_queued_seconds",
                "Time that the first write set of a group commit was queued",
            )?,
            commit_bytes: counter(
                "anabranch_store_commit_bytes_total",
                "Bytes made durable by group commits",
            )?,
            commit_sets: counter(
                "anabranch_store_commit_sets_total",
                "Write sets made durable by group commits",
            )?,
            async_sets: counter(
                "anabranch_store_async_sets_total",
                "Write sets acknowledged before their fsync (durability: Memory)",
            )?,
            commit_failures: counter(
                "anabranch_store_commit_failures_total",
                "Failed group commits",
            )?,
            refusals: counter(
                "anabranch_store_refusals_total",
                "Write sets rejected because the queue is full or free space is below the reserve",
            )?,
            disk_bytes: gauge("anabranch_store_disk_bytes", "Size of the store's files")?,
            free_bytes: gauge(
                "anabranch_store_free_bytes",
                "Free bytes on the file system",
            )?,
            room_bytes: gauge(
                "anabranch_store_room_bytes",
                "Bytes of records that fit on the volume before only the reserve is free",
            )?,
            full_in_seconds: prometheus::register_gauge_with_registry!(
                "anabranch_store_full_in_seconds",
                "Time until the volume is full, at the growth of the last five minutes. Infinite without growth",
                registry
            )?,
            stream_bytes: prometheus::register_int_gauge_vec_with_registry!(
                "anabranch_store_stream_bytes",
                "Bytes on this volume of up to three streams: those that are throttled for filling it, and the largest",
                &["stream"],
                registry
            )?,
            low: gauge(
                "anabranch_store_low",
                "1 while only the reserve is free and the volume takes no records, otherwise 0",
            )?,
            damaged: gauge(
                "anabranch_store_damaged_entries",
                "Damaged log entries found since the process started",
            )?,
            replaced: gauge(
                "anabranch_store_replaced_entries",
                "Damaged log entries replaced from another replica since the process started",
            )?,
            regroup_waiting_bytes: gauge(
                "anabranch_store_regroup_waiting_bytes",
                "Bytes of small entries that are not sorted by shard yet, and so are slower to read",
            )?,
            regroup_failures: gauge(
                "anabranch_store_regroup_failures",
                "Failed attempts to sort entries by shard since the last one that succeeded",
            )?,
            catch_up_bytes: counter(
                "anabranch_store_catch_up_bytes_total",
                "Bytes sent to lagging followers from the logs on disk",
            )?,
            scrubbed_bytes: counter(
                "anabranch_store_scrubbed_bytes_total",
                "Bytes verified by the scrubber",
            )?,
            expired_bytes: counter(
                "anabranch_retention_expired_bytes_total",
                "Bytes of expired records that were deleted. An estimate for busy shards",
            )?,
        })
    }

    /// Sets the numbers of damaged entries and of those that were replaced.
    pub fn set_damage(&self, found: u64, replaced: u64) {
        self.damaged.set(gauge(found));
        self.replaced.set(gauge(replaced));
    }

    pub fn set_regrouping(&self, regrouping: Regrouping) {
        self.regroup_waiting_bytes
            .set(gauge(regrouping.waiting_bytes));
        self.regroup_failures.set(regrouping.failures.into());
    }

    /// Sets the disk usage.
    pub fn set_usage(&self, usage: &Usage) {
        self.disk_bytes.set(gauge(usage.disk_bytes));
        self.free_bytes.set(gauge(usage.free_bytes));
        self.room_bytes.set(gauge(usage.room_bytes));
        self.low.set(i64::from(usage.room_bytes == 0));
    }

    /// Sets when the volume will be full, and which streams use it.
    pub(crate) fn set_outlook(&self, full_in: Option<Duration>, users: &[(StreamName, u64)]) {
        let seconds = full_in.map_or(f64::INFINITY, |it| it.as_secs_f64());
        self.full_in_seconds.set(seconds);
        self.stream_bytes.reset();
        for (stream, bytes) in users {
            let series = self.stream_bytes.with_label_values(&[stream.as_str()]);
            series.set(gauge(*bytes));
        }
    }
}

fn gauge(value: u64) -> i64 {
    i64::try_from(value).unwrap_or(i64::MAX)
}

impl StoreObserver for StoreMetrics {
    fn group_committed(&self, stats: &GroupCommitStats) {
        self.queued_seconds.observe(stats.queued.as_secs_f64());
        self.commit_seconds.observe(stats.write.as_secs_f64());
        if stats.durable {
            self.commit_bytes.inc_by(stats.bytes as u64);
            self.commit_sets.inc_by(stats.sets as u64);
            if stats.async_durability {
                self.async_sets.inc_by(stats.sets as u64);
            }
        } else {
            self.commit_failures.inc();
        }
    }

    fn write_refused(&self) {
        self.refusals.inc();
    }
}
