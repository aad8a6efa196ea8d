//! Keeps the latest lag of each consumer, and formats it for the status of streams and pipes.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use anabranch_consumers::{ConsumerLag, Kind, MirrorLag};
use anabranch_domain::StreamName;
use parking_lot::Mutex;

const MINUTE: u64 = 60;
const HOUR: u64 = 60 * MINUTE;
const DAY: u64 = 24 * HOUR;
/// An older measurement does not show whether a worker is running.
const MEASUREMENT_AGE_MAX: Duration = Duration::from_secs(30);

/// The lag of each consumer, by the name of its stream. That of a mirror is under the ARN of its source.
#[derive(Debug, Default)]
pub struct ConsumerLagStatus(Mutex<BTreeMap<String, Vec<MeasuredLag>>>);

#[derive(Debug)]
struct MeasuredLag {
    consumer: String,
    kind: Kind,
    /// The lag in those shards in which it is known.
    seconds: u64,
    /// Whether the lag is known in all shards.
    is_known: bool,
    /// For a pipe, the number of consecutive measurements in which no worker owned a shard.
    unowned_measurements: u32,
    measured: Instant,
}

impl MeasuredLag {
    fn text(&self) -> String {
        match (self.is_known, self.seconds) {
            (true, seconds) => age_text(seconds),
            (false, 0..MINUTE) => "unknown".to_owned(),
            (false, seconds) => format!(">={}", age_text(seconds)),
        }
    }
}

impl ConsumerLagStatus {
    /// Replaces the previous measurement.
    pub fn replace(&self, lags: &[ConsumerLag], mirrors: &[MirrorLag]) {
        let of_consumers = lags.iter().filter_map(|lag| {
            let is_owned = lag.shards.iter().any(|shard| shard.owner.is_some());
            let measured = MeasuredLag {
                consumer: lag.consumer.clone(),
                kind: lag.kind,
                seconds: lag.lower_bound().map_or(0, |bound| bound.seconds),
                is_known: lag.total().is_some(),
                unowned_measurements: u32::from(lag.kind == Kind::Pipe && !is_owned),
                measured: Instant::now(),
            };
            Some((lag.stream.as_ref()?.to_string(), measured))
        });
        let of_mirrors = mirrors.iter().map(|mirror| {
            let measured = MeasuredLag {
                consumer: mirror.pipe.clone(),
                kind: Kind::Pipe,
                seconds: mirror.seconds.unwrap_or(0),
                is_known: mirror.seconds.is_some(),
                unowned_measurements: u32::from(!mirror.has_worker),
                measured: Instant::now(),
            };
            (mirror.progress.source.clone(), measured)
        });

        let mut streams = BTreeMap::<String, Vec<MeasuredLag>>::new();
        for (stream, mut lag) in of_consumers.chain(of_mirrors) {
            if lag.unowned_measurements > 0 {
                let before =
                    self.read_pipe(&stream, &lag.consumer, |last| last.unowned_measurements);
                lag.unowned_measurements = before.unwrap_or(0).saturating_add(1);
            }
            streams.entry(stream).or_default().push(lag);
        }
        *self.0.lock() = streams;
    }

    /// `status.consumerLag` of a stream: the lag and the name of its slowest consumer.
    pub fn of(&self, stream: &StreamName) -> Option<String> {
        let streams = self.0.lock();
        let slowest = streams
            .get(stream.as_str())?
            .iter()
            .max_by_key(|lag| (lag.seconds / MINUTE, !lag.is_known))?;
        Some(if slowest.is_known && slowest.seconds < MINUTE {
            slowest.text()
        } else {
            format!("{} {}", slowest.text(), slowest.consumer)
        })
    }

    /// `status.lag` of a pipe.
    pub fn of_pipe(&self, stream: &str, pipe: &str) -> Option<String> {
        self.read_pipe(stream, pipe, MeasuredLag::text)
    }

    /// Whether no worker runs a pipe. This takes two measurements, because one can fall into a handover between
    /// workers.
    pub fn has_lost_workers(&self, stream: &str, pipe: &str) -> bool {
        let has_lost = |lag: &MeasuredLag| {
            lag.unowned_measurements > 1 && lag.measured.elapsed() < MEASUREMENT_AGE_MAX
        };
        self.read_pipe(stream, pipe, has_lost) == Some(true)
    }

    fn read_pipe<T>(
        &self,
        stream: &str,
        pipe: &str,
        read: impl FnOnce(&MeasuredLag) -> T,
    ) -> Option<T> {
        let streams = self.0.lock();
        let found = streams
            .get(stream)?
            .iter()
            .find(|lag| lag.kind == Kind::Pipe && lag.consumer == pipe);
        found.map(read)
    }
}

/// Formats an age, such as `3m`. It rounds down, because each new text is a write to the Kubernetes API.
pub(crate) fn age_text(seconds: u64) -> String {
    match seconds {
        0..MINUTE => "<1m".to_owned(),
        MINUTE..HOUR => format!("{}m", seconds / MINUTE),
        HOUR..DAY => format!("{}h", seconds / HOUR),
        DAY.. => format!("{}d", seconds / DAY),
    }
}

#[cfg(test)]
mod tests {
    use anabranch_consumers::{Lag, ShardLag};
    use anabranch_domain::ShardId;

    use super::*;

    #[test]
    fn a_mirror_has_a_lag_and_is_no_consumer_of_its_target() {
        let progress = serde_json::json!({ "source": "arn:source", "generation": 0 });
        let mirror = [MirrorLag {
            pipe: "copy".to_owned(),
            stream: "orders".to_owned(),
            progress: serde_json::from_value(progress).expect("progress"),
            seconds: Some(200),
            has_worker: false,
        }];
        let status = ConsumerLagStatus::default();
        for has_lost_workers in [false, true] {
            status.replace(&[], &mirror);
            assert_eq!(
                status.has_lost_workers("arn:source", "copy"),
                has_lost_workers
            );
        }
        assert_eq!(status.of_pipe("arn:source", "copy").as_deref(), Some("3m"));
        assert_eq!(status.of(&"orders".parse().expect("a name")), None);
    }

    #[test]
    fn the_status_names_the_slowest_consumer() {
        let lag = |consumer: &str, seconds| ConsumerLag {
            kind: Kind::LeaseTable,
            consumer: consumer.to_owned(),
            stream: Some("orders".parse().expect("a name")),
            possible_streams: Vec::new(),
            began: None,
            worked_until: None,
            shards: vec![ShardLag {
                shard: ShardId::new(0).expect("small"),
                owner: None,
                renewal: None,
                lag: Some(Lag {
                    records: 1,
                    seconds,
                }),
            }],
        };
        let partly_known = |consumer: &str, seconds| {
            let mut lag = lag(consumer, seconds);
            lag.shards.push(ShardLag {
                lag: None,
                ..lag.shards[0].clone()
            });
            lag
        };
        let cases = [
            (vec![lag("a", 59), partly_known("b", 0)], Some("unknown b")),
            (vec![lag("a", 59), partly_known("b", 180)], Some(">=3m b")),
            (vec![], None),
            (vec![lag("a", 59)], Some("<1m")),
            (
                vec![lag("a", 90), lag("b", 3 * 60 + 59), lag("c", 0)],
                Some("3m b"),
            ),
            (vec![lag("a", 7200)], Some("2h a")),
            (vec![lag("a", 200_000)], Some("2d a")),
        ];
        let status = ConsumerLagStatus::default();
        for (lags, expected) in cases {
            status.replace(&lags, &[]);
            let text = status.of(&"orders".parse().expect("a name"));
            assert_eq!(text.as_deref(), expected, "{lags:?}");
        }
    }
}
