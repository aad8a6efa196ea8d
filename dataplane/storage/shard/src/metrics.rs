//! Shard-level metrics with the meaning of CloudWatch's enhanced metrics.

pub(crate) mod store;

use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use anabranch_domain::LoadCounts;
use anabranch_domain::ids::ShardUid;
use anabranch_domain::names::StreamName;
use anabranch_domain::shard_id::ShardId;
use anabranch_raft::PutCounters;
use parking_lot::Mutex;
use prometheus::core::{Collector, Desc};
use prometheus::proto::{Metric, MetricFamily};
use prometheus::{IntCounter, IntCounterVec, Opts, Registry};
use strum::AsRefStr;

/// A replica's role in its shard.
#[derive(Debug, Clone, Copy, PartialEq, Eq, AsRefStr)]
#[strum(serialize_all = "lowercase")]
pub enum Role {
    Leader,
    Follower,
}

/// One metric family per CloudWatch metric, with the labels `stream` and `shard`.
#[derive(Debug, Clone)]
pub struct ShardMetrics {
    families: Arc<Families>,
    reads: IntCounterVec,
    read_bytes: IntCounterVec,
    by_shard: Arc<Mutex<HashMap<ShardUid, Series>>>,
}

#[derive(Debug)]
struct Families {
    incoming_bytes: IntCounterVec,
    incoming_records: IntCounterVec,
    refused_bytes: IntCounterVec,
    refused_records: IntCounterVec,
    outgoing_bytes: IntCounterVec,
    outgoing_records: IntCounterVec,
    read_throttled: IntCounterVec,
}

#[derive(Clone, Debug)]
struct Series {
    labels: [String; 2],
    counters: Arc<ShardCounters>,
}

/// The counters of one shard, without label lookups.
#[derive(Debug)]
pub struct ShardCounters {
    /// `IncomingBytes`.
    pub incoming_bytes: IntCounter,
    /// `IncomingRecords`.
    pub incoming_records: IntCounter,
    /// Bytes refused by the write limit. Together with `incoming_bytes`, they are the offered load.
    pub refused_bytes: IntCounter,
    /// `WriteProvisionedThroughputExceeded`.
    pub refused_records: IntCounter,
    /// `OutgoingBytes`.
    pub outgoing_bytes: IntCounter,
    /// `OutgoingRecords`.
    pub outgoing_records: IntCounter,
    /// `ReadProvisionedThroughputExceeded`.
    pub read_throttled: IntCounter,
    /// Bytes for enhanced fan-out. The gateways have the metric.
    pub fan_out_bytes: AtomicU64,
    /// What a deleted shard with the same labels has counted in these series.
    inherited: LoadCounts,
}

impl PutCounters for ShardCounters {
    fn count_stored(&self, records: u64, bytes: u64) {
        self.incoming_bytes.inc_by(bytes);
        self.incoming_records.inc_by(records);
    }

    fn count_refused(&self, records: u64, bytes: u64) {
        self.refused_bytes.inc_by(bytes);
        self.refused_records.inc_by(records);
    }
}

impl ShardMetrics {
    /// Creates the metrics, and registers those without the label `shard`. `ServedShards::export` registers the others.
    pub fn register(registry: &Registry) -> Result<Self, prometheus::Error> {
        let by_role = |name: &str, help: &str| {
            let family = IntCounterVec::new(Opts::new(name, help), &["role"])?;
            // `rate()` misses the increment with which a series appears.
            for role in [Role::Leader, Role::Follower] {
                family.with_label_values(&[role]);
            }
            registry.register(Box::new(family.clone()))?;
            Ok::<_, prometheus::Error>(family)
        };
        Ok(Self {
            families: Arc::new(Families::new()?),
            reads: by_role(
                "anabranch_replica_reads_total",
                "Reads that returned records, by this replica's role in the shard (leader, follower)",
            )?,
            read_bytes: by_role(
                "anabranch_replica_read_bytes_total",
                "Bytes of records returned by reads, by this replica's role in the shard (leader, follower)",
            )?,
            by_shard: Arc::default(),
        })
    }

    pub(crate) fn descriptions(&self) -> Vec<&Desc> {
        self.families.all().flat_map(Collector::desc).collect()
    }

    /// The counters of the shards. Only a replica that `takes_puts` exports counters that have counted nothing: those of
    /// followers and closed shards would be most of all series. The counters of writes appear together, and so do those
    /// of reads, because queries add them.
    pub(crate) fn collect(&self, takes_puts: impl Fn(ShardUid) -> bool) -> Vec<MetricFamily> {
        // A copy, so that `takes_puts` does not run under the lock.
        let by_shard = self.by_shard.lock().clone();
        let mut written = HashSet::new();
        let mut read = HashSet::new();
        for (
            uid,
            Series {
                labels: [stream, shard],
                counters,
            },
        ) in &by_shard
        {
            let labels = (stream.as_str(), shard.as_str());
            let takes_puts = takes_puts(*uid);
            if takes_puts || counters.incoming_records.get() + counters.refused_records.get() > 0 {
                written.insert(labels);
            }
            if takes_puts || counters.outgoing_records.get() + counters.read_throttled.get() > 0 {
                read.insert(labels);
            }
        }
        let mut families = series_of(&self.families.of_writes(), &written);
        families.extend(series_of(&self.families.of_reads(), &read));
        families
    }

    /// Counts a read that returned `bytes` of records.
    pub fn count_read(&self, role: Role, bytes: u64) {
        let labels = &[role];
        self.reads.with_label_values(labels).inc();
        self.read_bytes.with_label_values(labels).inc_by(bytes);
    }

    /// Returns the counters of a shard. They are created at its first use, so 10,000 idle streams have none.
    pub fn of(&self, uid: ShardUid, stream: &StreamName, shard: ShardId) -> Arc<ShardCounters> {
        let mut by_shard = self.by_shard.lock();
        let series = by_shard.entry(uid).or_insert_with(|| {
            let labels = [stream.as_str().to_owned(), shard.to_string()];
            let counters = Arc::new(self.families.counters(&labels));
            Series { labels, counters }
        });
        Arc::clone(&series.counters)
    }

    pub fn uids(&self) -> Vec<ShardUid> {
        self.by_shard.lock().keys().copied().collect()
    }

    /// Removes the write metrics of a closed shard. Its reads continue.
    pub fn close(&self, uid: ShardUid) {
        let by_shard = self.by_shard.lock();
        let Some(closed) = by_shard.get(&uid) else {
            return;
        };
        let mut others = by_shard.iter().filter(|(other, _)| **other != uid);
        if others.all(|(_, series)| series.labels != closed.labels) {
            for family in self.families.of_writes() {
                let _ = family.remove_label_values(&closed.labels);
            }
        }
    }

    /// Removes the metrics of deleted shards. If a stream was deleted and created again, a new shard may have the same
    /// labels as a deleted one. Its metrics stay.
    pub fn remove_deleted(&self, deleted: &HashSet<ShardUid>) {
        let mut by_shard = self.by_shard.lock();
        let deleted: Vec<Series> = deleted
            .iter()
            .filter_map(|uid| by_shard.remove(uid))
            .collect();
        if deleted.is_empty() {
            return;
        }
        let in_use: HashSet<_> = by_shard.values().map(|series| &series.labels).collect();
        for series in deleted {
            if !in_use.contains(&series.labels) {
                self.families.remove(&series.labels);
            }
        }
    }
}

/// The series of `families` that have one of these pairs of stream and shard.
fn series_of(families: &[&IntCounterVec], shards: &HashSet<(&str, &str)>) -> Vec<MetricFamily> {
    let is_wanted = |series: &Metric| {
        let label = |name: &str| {
            let mut labels = series.get_label().iter();
            labels
                .find(|label| label.name() == name)
                .map_or("", |label| label.value())
        };
        shards.contains(&(label("stream"), label("shard")))
    };
    let mut families: Vec<_> = families.iter().flat_map(|it| it.collect()).collect();
    for family in &mut families {
        family.mut_metric().retain(is_wanted);
    }
    families
}

impl ShardCounters {
    /// Traffic of this shard since the process started.
    pub fn counts(&self) -> LoadCounts {
        let of_series = LoadCounts {
            accepted_bytes: self.incoming_bytes.get(),
            accepted_records: self.incoming_records.get(),
            refused_bytes: self.refused_bytes.get(),
            refused_records: self.refused_records.get(),
            read_bytes: self.outgoing_bytes.get() + self.fan_out_bytes.load(Ordering::Relaxed),
        };
        of_series.since(self.inherited)
    }
}

impl Families {
    fn new() -> Result<Self, prometheus::Error> {
        let counter = |name: &str, help: &str| {
            IntCounterVec::new(Opts::new(name, help), &["stream", "shard"])
        };
        Ok(Self {
            incoming_bytes: counter(
                "anabranch_shard_incoming_bytes_total",
                "Bytes of accepted records (CloudWatch: IncomingBytes)",
            )?,
            incoming_records: counter(
                "anabranch_shard_incoming_records_total",
                "Accepted records (CloudWatch: IncomingRecords)",
            )?,
            refused_bytes: counter(
                "anabranch_shard_write_throttled_bytes_total",
                "Bytes throttled by the shard's write limit",
            )?,
            refused_records: counter(
                "anabranch_shard_write_throttled_records_total",
                "Records throttled by the shard's write limit (CloudWatch: WriteProvisionedThroughputExceeded)",
            )?,
            outgoing_bytes: counter(
                "anabranch_shard_outgoing_bytes_total",
                "Bytes read from the shard (CloudWatch: OutgoingBytes)",
            )?,
            outgoing_records: counter(
                "anabranch_shard_outgoing_records_total",
                "Records read from the shard (CloudWatch: OutgoingRecords)",
            )?,
            read_throttled: counter(
                "anabranch_shard_read_throttled_calls_total",
                "Reads throttled by the shard's read limit (CloudWatch: ReadProvisionedThroughputExceeded)",
            )?,
        })
    }

    fn of_writes(&self) -> [&IntCounterVec; 4] {
        [
            &self.incoming_bytes,
            &self.incoming_records,
            &self.refused_bytes,
            &self.refused_records,
        ]
    }

    fn of_reads(&self) -> [&IntCounterVec; 3] {
        [
            &self.outgoing_bytes,
            &self.outgoing_records,
            &self.read_throttled,
        ]
    }

    fn all(&self) -> impl Iterator<Item = &IntCounterVec> {
        self.of_writes().into_iter().chain(self.of_reads())
    }

    fn counters(&self, labels: &[String; 2]) -> ShardCounters {
        let of = |family: &IntCounterVec| family.with_label_values(labels);
        let mut counters = ShardCounters {
            incoming_bytes: of(&self.incoming_bytes),
            incoming_records: of(&self.incoming_records),
            refused_bytes: of(&self.refused_bytes),
            refused_records: of(&self.refused_records),
            outgoing_bytes: of(&self.outgoing_bytes),
            outgoing_records: of(&self.outgoing_records),
            read_throttled: of(&self.read_throttled),
            fan_out_bytes: AtomicU64::default(),
            inherited: LoadCounts::default(),
        };
        counters.inherited = counters.counts();
        counters
    }

    /// Removing a missing label set is not an error.
    fn remove(&self, labels: &[String; 2]) {
        for family in self.all() {
            let _ = family.remove_label_values(labels);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn labelled(metrics: &ShardMetrics) -> Vec<String> {
        let mut labels: Vec<_> = metrics
            .collect(|_| true)
            .iter()
            .filter(|family| family.name() == "anabranch_shard_incoming_records_total")
            .flat_map(|family| family.get_metric().to_vec())
            .map(|metric| {
                let values = metric
                    .get_label()
                    .iter()
                    .map(|label| label.value().to_owned());
                let values: Vec<_> = values.collect();
                format!(
                    "{} = {}",
                    values.join(" "),
                    metric.get_counter().get_value()
                )
            })
            .collect();
        labels.sort();
        labels
    }

    #[test]
    fn metrics_of_deleted_shards_are_removed_unless_a_new_shard_has_the_same_labels() {
        let registry = Registry::new();
        let metrics = ShardMetrics::register(&registry).expect("nothing else is registered");
        let deleted = ShardUid::from_bits(1);
        let recreated = ShardUid::from_bits(2);
        let stream = "s".parse().expect("a name");
        let count = |uid, index| {
            let shard = ShardId::new(index).expect("a small one");
            let counters = metrics.of(uid, &stream, shard);
            counters.incoming_records.inc();
        };
        count(deleted, 0);
        count(ShardUid::from_bits(3), 1);
        count(recreated, 0);
        let deleted = metrics.uids().into_iter().filter(|uid| *uid != recreated);
        metrics.remove_deleted(&deleted.collect());
        count(recreated, 0);
        assert_eq!(labelled(&metrics), ["shardId-000000000000 s = 3"]);
    }

    #[test]
    fn a_shard_does_not_count_the_load_of_a_deleted_one_with_the_same_labels() {
        let metrics = ShardMetrics::register(&Registry::new()).expect("a new registry");
        let stream = "s".parse().expect("a name");
        for (uid, records) in [(1, 3_000), (2, 4)] {
            let counters = metrics.of(ShardUid::from_bits(uid), &stream, ShardId::FIRST);
            counters.incoming_records.inc_by(records);
            assert_eq!(counters.counts().accepted_records, records);
        }
    }
}
