//! The lag of the consumers in the status of streams and pipes.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use anabranch_consumers::{ConsumerLag, Kind};
use anabranch_domain::StreamName;

const MINUTE: u64 = 60;
const HOUR: u64 = 60 * MINUTE;
const DAY: u64 = 24 * HOUR;
/// An older measurement says nothing about workers.
const MEASUREMENT_AGE_MAX: Duration = Duration::from_secs(30);

/// The lag of each consumer, by stream.
#[derive(Debug, Default)]
pub struct ConsumerLagStatus(Mutex<BTreeMap<StreamName, Vec<Behind>>>);

#[derive(Debug)]
struct Behind {
    consumer: String,
    kind: Kind,
    /// In the shards in which the lag is known.
    seconds: u64,
    is_known: bool,
    /// In how many measurements in a row no running worker had a shard.
    unowned: u32,
    measured: Instant,
}

impl Behind {
    fn text(&self) -> String {
        match (self.is_known, self.seconds) {
            (true, seconds) => age_text(seconds),
            (false, 0..MINUTE) => "unknown".to_owned(),
            (false, seconds) => format!(">={}", age_text(seconds)),
        }
    }
}

impl ConsumerLagStatus {
    pub fn replace(&self, lags: &[ConsumerLag]) {
        let mut streams = BTreeMap::<StreamName, Vec<Behind>>::new();
        for lag in lags {
            if let Some(stream) = &lag.stream {
                let is_owned = lag.shards.iter().any(|it| it.owner.is_some());
                let before = (lag.kind == Kind::Pipe && !is_owned).then(|| {
                    self.pipe(stream, &lag.consumer, |it| it.unowned)
                        .unwrap_or(0)
                });
                streams.entry(stream.clone()).or_default().push(Behind {
                    consumer: lag.consumer.clone(),
                    kind: lag.kind,
                    seconds: lag.lower_bound().map_or(0, |it| it.seconds),
                    is_known: lag.total().is_some(),
                    unowned: before.map_or(0, |it| it.saturating_add(1)),
                    measured: Instant::now(),
                });
            }
        }
        *self.lock() = streams;
    }

    /// `status.consumerLag` of a stream: the lag of its slowest consumer, and who it is.
    pub fn of(&self, stream: &StreamName) -> Option<String> {
        let streams = self.lock();
        let consumers = streams.get(stream)?.iter();
        let slowest = consumers.max_by_key(|it| (it.seconds / MINUTE, !it.is_known))?;
        Some(if slowest.is_known && slowest.seconds < MINUTE {
            slowest.text()
        } else {
            format!("{} {}", slowest.text(), slowest.consumer)
        })
    }

    /// `status.lag` of a pipe.
    pub fn of_pipe(&self, stream: &str, pipe: &str) -> Option<String> {
        self.pipe(&stream.parse().ok()?, pipe, Behind::text)
    }

    /// Whether no worker runs a pipe. One measurement can fall into a handover.
    pub fn has_lost_workers(&self, stream: &str, pipe: &str) -> bool {
        let has_lost = |it: &Behind| it.unowned > 1 && it.measured.elapsed() < MEASUREMENT_AGE_MAX;
        (stream.parse().ok()).and_then(|stream| self.pipe(&stream, pipe, has_lost)) == Some(true)
    }

    fn pipe<T>(
        &self,
        stream: &StreamName,
        pipe: &str,
        read: impl FnOnce(&Behind) -> T,
    ) -> Option<T> {
        let streams = self.lock();
        let mut consumers = streams.get(stream)?.iter();
        let found = consumers.find(|it| it.kind == Kind::Pipe && it.consumer == pipe);
        found.map(read)
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<StreamName, Vec<Behind>>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Rounds down, because each new text is a write to the Kubernetes API.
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
    fn the_status_names_the_slowest_consumer() {
        let lag = |consumer: &str, seconds| ConsumerLag {
            kind: Kind::LeaseTable,
            consumer: consumer.to_owned(),
            stream: Some("orders".parse().expect("a name")),
            possible_streams: Vec::new(),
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
            status.replace(&lags);
            let text = status.of(&"orders".parse().expect("a name"));
            assert_eq!(text.as_deref(), expected, "{lags:?}");
        }
    }
}
