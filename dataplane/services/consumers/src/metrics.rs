//! Prometheus metrics of the lag of each consumer.

use std::collections::HashSet;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anabranch_domain::StreamName;
use anabranch_domain::catalog::Snapshot;
use parking_lot::Mutex;
use prometheus::core::{Collector, Desc};
use prometheus::proto::MetricFamily;
use prometheus::{IntGaugeVec, Opts, Registry, register_int_gauge_vec_with_registry};

use crate::application::Kind;
use crate::dead_letters::WaitingLetters;
use crate::lag::{ConsumerLag, Lag};
use crate::mirror::MirrorLag;
use crate::site_metrics::SiteMetrics;

/// Streams with shard-level metrics have one series for each shard, as in CloudWatch. So the lag of a consumer is
/// `max by (stream, consumer) (anabranch_consumer_lag_seconds)` and
/// `sum by (stream, consumer) (anabranch_consumer_lag_records)`.
///
/// An unknown lag has no series. If it is unknown in some shards only, those with waiting records have one each, so that alerts
/// and autoscalers still see them.
#[derive(Clone, Debug)]
pub struct ConsumerMetrics {
    seconds: IntGaugeVec,
    records: IntGaugeVec,
    expiry: IntGaugeVec,
    unknown_shards: IntGaugeVec,
    mirrors: MirrorGauge,
    pub(crate) sites: SiteMetrics,
    dead_letters: IntGaugeVec,
    /// The pipes that have a series in `dead_letters`.
    pipes: Arc<Mutex<HashSet<String>>>,
    shown: Arc<Mutex<Shown>>,
}

/// The labels of the series that exist.
#[derive(Debug, Default)]
struct Shown {
    lags: HashSet<Labels>,
    /// The stream and the name of each consumer.
    consumers: HashSet<[String; 2]>,
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct Labels {
    stream: String,
    consumer: String,
    /// Empty for a whole stream.
    shard: String,
}

impl Labels {
    fn values(&self) -> [&str; 3] {
        [&self.stream, &self.consumer, &self.shard]
    }
}

/// One series of each of the lag metrics.
struct Series {
    labels: Labels,
    lag: Lag,
}

/// The lag of the mirrors at the time of a scrape. A lag grows from its last measurement, so it is not too low between two
/// measurements, or while one hangs.
#[derive(Clone, Debug)]
struct MirrorGauge {
    seconds: IntGaugeVec,
    known: Arc<Mutex<Vec<MeasuredMirror>>>,
}

#[derive(Debug)]
struct MeasuredMirror {
    /// The stream and the name of the mirror.
    labels: [String; 2],
    lag: Duration,
    measured: Instant,
}

impl Collector for MirrorGauge {
    fn desc(&self) -> Vec<&Desc> {
        self.seconds.desc()
    }

    fn collect(&self) -> Vec<MetricFamily> {
        // The lock also keeps two scrapes apart.
        let known = self.known.lock();
        self.seconds.reset();
        for mirror in &*known {
            let lag = mirror.lag.saturating_add(mirror.measured.elapsed());
            let seconds = lag.as_secs() + u64::from(lag.subsec_nanos() > 0);
            self.seconds
                .with_label_values(&mirror.labels)
                .set(gauge(seconds));
        }
        self.seconds.collect()
    }
}

impl ConsumerMetrics {
    pub fn register(registry: &Registry) -> Result<Self, prometheus::Error> {
        let gauge = |name: &str, help: &str| {
            register_int_gauge_vec_with_registry!(
                name,
                help,
                &["stream", "consumer", "shard"],
                registry
            )
        };
        let mirror_seconds = IntGaugeVec::new(
            Opts::new(
                "anabranch_mirror_lag_seconds",
                "Age of the time up to which a mirror has copied its source. An unknown lag has no series",
            ),
            &["stream", "pipe"],
        )?;
        let mirrors = MirrorGauge {
            seconds: mirror_seconds,
            known: Arc::default(),
        };
        registry.register(Box::new(mirrors.clone()))?;
        Ok(Self {
            dead_letters: register_int_gauge_vec_with_registry!(
                "anabranch_pipe_dead_letters",
                "Dead letters of a pipe that are neither replayed, discarded nor expired",
                &["pipe"],
                registry
            )?,
            pipes: Arc::default(),
            unknown_shards: register_int_gauge_vec_with_registry!(
                "anabranch_consumer_lag_unknown_shards",
                "Shards in which the lag of a consumer is unknown. The other metrics of the consumer leave them out",
                &["stream", "consumer"],
                registry
            )?,
            mirrors,
            sites: SiteMetrics::register(registry)?,
            seconds: gauge(
                "anabranch_consumer_lag_seconds",
                "Age of the oldest record that a consumer has not processed, by its last checkpoint",
            )?,
            records: gauge(
                "anabranch_consumer_lag_records",
                "Records that a consumer has not processed, by its last checkpoint",
            )?,
            expiry: gauge(
                "anabranch_consumer_expiry_seconds",
                "Time until the retention of the stream deletes the oldest record that a consumer has not processed",
            )?,
            shown: Arc::default(),
        })
    }

    /// Exports these lags, and removes the series of all others.
    pub fn show(&self, lags: &[ConsumerLag], snapshot: &Snapshot) {
        let mut shown = Shown::default();
        let mut all = Vec::new();
        let others: HashSet<_> = lags
            .iter()
            .filter(|lag| lag.kind != Kind::Pipe)
            .map(|lag| (&lag.stream, &lag.consumer))
            .collect();
        for lag in lags {
            // A pipe with the name of another consumer gets a prefix. No consumer has a slash in its name.
            let consumer =
                if lag.kind == Kind::Pipe && others.contains(&(&lag.stream, &lag.consumer)) {
                    format!("pipe/{}", lag.consumer)
                } else {
                    lag.consumer.clone()
                };
            all.extend(series(lag, &consumer, snapshot));
            let stream = lag.stream.as_ref().map(ToString::to_string);
            let labels = [stream.unwrap_or_default(), consumer];
            let unknown = self.unknown_shards.with_label_values(&labels);
            unknown.set(gauge(lag.unknown_shards() as u64));
            shown.consumers.insert(labels);
        }

        for Series { labels, lag } in all {
            let values = labels.values();
            self.seconds
                .with_label_values(&values)
                .set(gauge(lag.seconds));
            self.records
                .with_label_values(&values)
                .set(gauge(lag.records));
            let expiry = retention_seconds(snapshot, &labels.stream).saturating_sub(lag.seconds);
            self.expiry.with_label_values(&values).set(gauge(expiry));
            shown.lags.insert(labels);
        }

        let mut before = self.shown.lock();
        for [stream, consumer] in before.consumers.difference(&shown.consumers) {
            let _ = self.unknown_shards.remove_label_values(&[stream, consumer]);
        }
        for labels in before.lags.difference(&shown.lags) {
            let values = labels.values();
            // Removal cannot fail: the series exist, because only this function removes any.
            let _ = self.seconds.remove_label_values(&values);
            let _ = self.records.remove_label_values(&values);
            let _ = self.expiry.remove_label_values(&values);
        }
        *before = shown;
    }

    /// Exports the dead letters of these pipes, and removes the series of all others.
    pub(crate) fn show_dead_letters(&self, pipes: &[(&str, WaitingLetters)]) {
        let mut shown = HashSet::new();
        for &(pipe, letters) in pipes {
            self.dead_letters
                .with_label_values(&[pipe])
                .set(gauge(letters.count));
            shown.insert(pipe.to_owned());
        }
        let mut before = self.pipes.lock();
        for pipe in before.difference(&shown) {
            let _ = self.dead_letters.remove_label_values(&[pipe]);
        }
        *before = shown;
    }

    /// Exports the known lags of these mirrors, and removes the series of all others.
    pub(crate) fn show_mirrors(&self, mirrors: &[MirrorLag], measured: Instant) {
        let known = mirrors.iter().filter_map(|mirror| {
            Some(MeasuredMirror {
                labels: [mirror.stream.clone(), mirror.pipe.clone()],
                lag: Duration::from_secs(mirror.seconds?),
                measured,
            })
        });
        *self.mirrors.known.lock() = known.collect();
    }
}

fn series(lag: &ConsumerLag, consumer: &str, snapshot: &Snapshot) -> Vec<Series> {
    let Some(name) = &lag.stream else {
        return Vec::new();
    };
    let labels = |shard: String| Labels {
        stream: name.to_string(),
        consumer: consumer.to_owned(),
        shard,
    };
    let has_shard_metrics = snapshot
        .streams
        .get(name)
        .is_some_and(|stream| !stream.shard_level_metrics.is_empty());
    if let Some(total) = lag.total().filter(|_| !has_shard_metrics) {
        return vec![Series {
            labels: labels(String::new()),
            lag: total,
        }];
    }
    let shards = lag.shards.iter();
    let known = shards.filter_map(|shard| {
        Some(Series {
            labels: labels(shard.shard.to_string()),
            lag: shard.lag?,
        })
    });
    known
        .filter(|series| has_shard_metrics || series.lag.records > 0)
        .collect()
}

fn retention_seconds(snapshot: &Snapshot, stream: &str) -> u64 {
    let name = stream.parse::<StreamName>().ok();
    let stream = name.and_then(|name| snapshot.streams.get(&name));
    stream.map_or(0, |stream| u64::from(stream.retention_hours) * 3600)
}

fn gauge(value: u64) -> i64 {
    i64::try_from(value).unwrap_or(i64::MAX)
}

#[cfg(test)]
mod tests {
    use anabranch_domain::ShardId;
    use anabranch_domain::catalog::Account;
    use anabranch_domain::quota::Limits;
    use anabranch_pipe_api::pipe_state::MirrorProgress;

    use super::*;
    use crate::lag::ShardLag;

    fn consumer(name: &str, kind: Kind, records: &[Option<u64>]) -> ConsumerLag {
        let shards = records.iter().zip(0..).map(|(records, index)| ShardLag {
            shard: ShardId::new(index).expect("small"),
            owner: None,
            renewal: None,
            lag: records.map(|records| Lag {
                records,
                seconds: 0,
            }),
        });
        ConsumerLag {
            consumer: name.to_owned(),
            kind,
            stream: "s".parse().ok(),
            possible_streams: Vec::new(),
            began: None,
            worked_until: None,
            shards: shards.collect(),
        }
    }

    #[test]
    fn the_lag_of_a_mirror_grows_between_measurements() {
        let registry = Registry::new();
        let metrics = ConsumerMetrics::register(&registry).expect("new names");
        let mirror = |seconds| MirrorLag {
            pipe: "m".to_owned(),
            stream: "s".to_owned(),
            progress: MirrorProgress::default(),
            seconds,
            has_worker: true,
        };
        let scrape = || {
            let text = prometheus::TextEncoder::new()
                .encode_to_string(&registry.gather())
                .expect("text");
            let series = r#"anabranch_mirror_lag_seconds{pipe="m",stream="s"} "#;
            text.lines()
                .find_map(|line| line.strip_prefix(series)?.parse::<u64>().ok())
        };
        let earlier = Instant::now()
            .checked_sub(Duration::from_secs(10))
            .expect("the machine has run for longer");
        metrics.show_mirrors(&[mirror(Some(2))], earlier);
        assert!(scrape() >= Some(12), "{:?}", scrape());
        metrics.show_mirrors(&[mirror(None)], earlier);
        assert_eq!(scrape(), None);
    }

    #[test]
    fn each_series_is_true() {
        let registry = Registry::new();
        let metrics = ConsumerMetrics::register(&registry).expect("new names");
        let account = Account::new(
            "123456789012".parse().expect("an account"),
            "us-east-1".parse().expect("a region"),
        );
        let snapshot = Snapshot::new(account, Limits::unlimited());
        metrics.show(&[consumer("b", Kind::LeaseTable, &[Some(0)])], &snapshot);
        let lags = [
            consumer("a", Kind::LeaseTable, &[Some(1), Some(2)]),
            consumer("a", Kind::Pipe, &[Some(50)]),
            consumer("b", Kind::LeaseTable, &[Some(0), Some(7), None]),
        ];
        metrics.show(&lags, &snapshot);
        let text = prometheus::TextEncoder::new()
            .encode_to_string(&registry.gather())
            .expect("text");
        let mut records: Vec<_> = text
            .lines()
            .filter_map(|it| it.strip_prefix("anabranch_consumer_lag_records"))
            .collect();
        records.sort_unstable();
        let expected = [
            r#"{consumer="a",shard="",stream="s"} 3"#,
            r#"{consumer="b",shard="shardId-000000000001",stream="s"} 7"#,
            r#"{consumer="pipe/a",shard="",stream="s"} 50"#,
        ];
        assert_eq!(records, expected);
        assert!(
            text.contains(r#"lag_unknown_shards{consumer="b",stream="s"} 1"#),
            "{text}"
        );
    }
}
