//! Measures how many records a consumer has not processed yet.

use std::sync::Arc;
use std::time::Duration;

use anabranch_catalog::autoscaler::MeasuredLag;
use anabranch_domain::catalog::{Shard, Snapshot, Stream};
use anabranch_domain::{SequenceNumber, ShardId, StreamName, Timestamp};
use anabranch_process::Clock;
use anabranch_shard_api::{
    ClusterHealth, ReadError, ReadFrom, ShardClient, StateClient, StateError,
};
use anabranch_wire::lease::Lease;
use futures_util::{FutureExt as _, StreamExt as _, stream};
use tracing::debug;

use crate::application::{Application, Kind, Next, Position, applications};
use crate::lease::{Checkpoint, ListedLease, leases};

/// Shards that are asked at the same time.
pub(crate) const CONCURRENCY: usize = 32;
/// How far an arrival time may be ahead: clocks differ, and records arrive while the lags are measured.
const SKEW_MAX: Duration = Duration::from_mins(1);

/// The records that a consumer has not processed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Lag {
    pub records: u64,
    /// The age of the oldest of them. 0 if there is none.
    pub seconds: u64,
}

/// The lag of a consumer in one shard.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ShardLag {
    pub shard: ShardId,
    /// The worker that reads the shard.
    pub owner: Option<String>,
    /// Changes when the worker renews its lease.
    pub renewal: Option<String>,
    /// `None` if the consumer's position is unknown, or if the shard does not respond.
    pub lag: Option<Lag>,
}

/// The lag of a consumer in one stream.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConsumerLag {
    pub consumer: String,
    pub kind: Kind,
    /// `None` unless the consumer's leases match exactly one stream.
    pub stream: Option<StreamName>,
    /// The streams that the leases match, if there are several.
    pub possible_streams: Vec<StreamName>,
    /// All shards that the consumer has not finished. Without a known stream, all that it has leases for.
    pub shards: Vec<ShardLag>,
    /// The start of a pipe, the creation of a lease table, or the time at which an application began at `LATEST`.
    pub began: Option<Timestamp>,
    /// The second in which the newest record arrived that a worker has processed since the consumer was last moved.
    pub worked_until: Option<Timestamp>,
}

impl ConsumerLag {
    /// The lag in all shards together. `None` if it is unknown in one of them.
    pub fn total(&self) -> Option<Lag> {
        self.lower_bound().filter(|_| self.unknown_shards() == 0)
    }

    /// The number of shards in which the lag is unknown.
    pub fn unknown_shards(&self) -> usize {
        self.shards
            .iter()
            .filter(|shard| shard.lag.is_none())
            .count()
    }

    /// The lag in the shards in which it is known. `None` if there is no such shard.
    pub fn lower_bound(&self) -> Option<Lag> {
        let known = self.shards.iter().filter_map(|shard| shard.lag);
        known.reduce(|total, lag| Lag {
            records: total.records + lag.records,
            seconds: total.seconds.max(lag.seconds),
        })
    }
}

/// What the autoscaler needs to know of each consumer whose lag is known in at least one shard.
pub fn known_lags(lags: &[ConsumerLag]) -> impl Iterator<Item = MeasuredLag> {
    lags.iter().filter_map(|consumer| {
        Some(MeasuredLag {
            lag: Duration::from_secs(consumer.lower_bound()?.seconds),
            stream: consumer.stream.clone()?,
            consumer: consumer.consumer.clone(),
        })
    })
}

/// Measures the lag of all applications. Does not wait for shards that are down: the lag in them is unknown.
pub async fn measure(
    snapshot: &Snapshot,
    shards: &dyn ShardClient,
    states: &dyn StateClient,
    clock: &dyn Clock,
) -> Result<Vec<ConsumerLag>, StateError> {
    let health = shards.health(snapshot, clock.now()).await;
    measure_given(&health, snapshot, shards, states, clock).await
}

/// Like [`measure`], for a caller that has observed the `health` already.
pub(crate) async fn measure_given(
    health: &ClusterHealth,
    snapshot: &Snapshot,
    shards: &dyn ShardClient,
    states: &dyn StateClient,
    clock: &dyn Clock,
) -> Result<Vec<ConsumerLag>, StateError> {
    if let Some(tables) = health.tables_if_down(snapshot) {
        return Err(StateError::Unavailable(tables.describe_faults()));
    }
    let leases = leases(snapshot, states).await?;
    Ok(measure_with(snapshot, shards, health, &leases, clock.now()).await)
}

pub(crate) async fn measure_with(
    snapshot: &Snapshot,
    shards: &dyn ShardClient,
    health: &ClusterHealth,
    leases: &[ListedLease],
    now: Timestamp,
) -> Vec<ConsumerLag> {
    let mut measured = Vec::<ConsumerLag>::new();
    for application in applications(snapshot, leases) {
        let stream = select_stream(&application, shards).await;
        let has_lease_table = |lag: &ConsumerLag| {
            lag.kind == Kind::LeaseTable
                && lag.consumer == application.name
                && lag.stream.as_ref() == stream.map(|stream| &stream.name)
        };
        // An application with a lease table can also be an enhanced fan-out consumer. Its own checkpoints, which come
        // first, say what it has processed.
        if application.kind != Kind::Pipe && measured.iter().any(has_lease_table) {
            continue;
        }
        measured.push(ConsumerLag {
            consumer: application.name.to_owned(),
            kind: application.kind,
            began: application.began(),
            worked_until: application.worked_until(stream.map(Arc::as_ref)),
            stream: stream.map(|stream| stream.name.clone()),
            possible_streams: match stream {
                Some(_) => Vec::new(),
                None => (application.streams.iter().map(|stream| stream.name.clone())).collect(),
            },
            shards: match stream {
                Some(stream) => shard_lags(&application, stream, shards, health, now).await,
                // The renewals of the leases show whether a worker is running.
                None => application
                    .leases
                    .iter()
                    .map(|(shard, lease)| unknown_lag(*shard, lease))
                    .collect(),
            },
        });
    }
    measured
}

/// The stream that an application reads: the only one that fits, or the one that contains the last processed records of
/// the shards. `None` if that does not decide.
pub async fn select_stream<'a>(
    application: &Application<'a>,
    shards: &dyn ShardClient,
) -> Option<&'a Arc<Stream>> {
    if let [stream] = application.streams[..] {
        return Some(stream);
    }
    let mut candidates = application.streams.clone();
    for (id, lease) in &application.leases {
        let Checkpoint::Record(checkpoint) = Checkpoint::of(lease) else {
            continue;
        };
        let checkpoint = checkpoint.number()?;
        let mut containing = Vec::new();
        for &stream in &candidates {
            let Some(shard) = stream.shards.get(id) else {
                continue;
            };
            let from = checkpoint.ordinal();
            let unread = shards.unread(stream, shard, from).await;
            let arrival = unread.ok().and_then(|unread| unread.oldest_arrival);
            let record =
                arrival.map(|arrival| SequenceNumber::record(shard.created, *id, from, arrival));
            if record == Some(checkpoint) {
                containing.push(stream);
            }
        }
        match containing[..] {
            [] => {}
            [stream] => return Some(stream),
            _ => candidates = containing,
        }
    }
    None
}

fn unknown_lag(shard: ShardId, lease: &Lease) -> ShardLag {
    ShardLag {
        shard,
        owner: lease.owner.clone(),
        renewal: Some(lease.renewal.clone()),
        lag: None,
    }
}

async fn shard_lags(
    application: &Application<'_>,
    stream: &Stream,
    shards: &dyn ShardClient,
    health: &ClusterHealth,
    now: Timestamp,
) -> Vec<ShardLag> {
    let mut positions = application.positions(stream);
    let has_time = positions
        .values()
        .any(|position| matches!(position.next, Next::Time(_)));
    if let Some(number) = application.start_number().filter(|_| has_time) {
        let arrival = arrival_of(number, stream, shards).await;
        for Position { next, .. } in positions.values_mut() {
            if let Next::Time(time) = *next {
                *next = match &arrival {
                    Ok(arrival) => Next::Time(arrival.map_or(time, |arrival| arrival.min(time))),
                    Err(_) => Next::Unknown,
                };
            }
        }
    }

    let unfinished = positions
        .into_iter()
        .filter(|(_, position)| position.next != Next::Finished);
    let measurements = unfinished.map(|(id, Position { shard, next })| {
        let shard_lag = async move {
            let lag = if health.is_down(shard.uid) {
                None
            } else {
                lag(stream, shard, next, shards, now).await
            };
            let lease = application.leases.get(&id);
            ShardLag {
                shard: id,
                owner: lease.and_then(|lease| lease.owner.clone()),
                renewal: lease.map(|lease| lease.renewal.clone()),
                lag,
            }
        };
        shard_lag.boxed()
    });
    stream::iter(measurements.collect::<Vec<_>>())
        .buffered(CONCURRENCY)
        .collect()
        .await
}

/// When the first record at `number` arrived. Just after a reshard, the time in the number is later.
async fn arrival_of(
    number: SequenceNumber,
    stream: &Stream,
    shards: &dyn ShardClient,
) -> Result<Option<Timestamp>, ReadError> {
    let Some(shard) = stream.shards.get(&number.shard()) else {
        return Ok(None);
    };
    let unread = shards.unread(stream, shard, number.ordinal()).await?;
    Ok(unread.oldest_arrival)
}

async fn lag(
    stream: &Stream,
    shard: &Shard,
    next: Next,
    shards: &dyn ShardClient,
    now: Timestamp,
) -> Option<Lag> {
    let failed = |error: &ReadError| {
        debug!(stream = %stream.name, shard = %shard.id, %error, "lag of a consumer not measured");
    };
    let ordinal = match next {
        Next::Ordinal(ordinal) => ordinal,
        Next::Time(time) => {
            let located = shards
                .locate(stream, shard, ReadFrom::Timestamp(time))
                .await;
            located.inspect_err(failed).ok()?.ordinal
        }
        Next::Unknown => 0,
        Next::Finished => return Some(Lag::default()),
    };
    let unread = shards
        .unread(stream, shard, ordinal)
        .await
        .inspect_err(failed)
        .ok()?;
    // In a shard without records, every position has the same lag.
    if next == Next::Unknown && unread.records > 0 {
        return None;
    }
    // A checkpoint beyond the end is of another log, such as the one before a restore.
    if unread.records == 0 && ordinal > 0 && !shard.status.is_closed() {
        let end = shards.high_watermark(stream, shard).await;
        if ordinal > end.inspect_err(failed).ok()?.next_ordinal {
            return None;
        }
    }
    // The lag is unknown if the arrival time is in the future, because one of the two clocks is wrong.
    if (unread.oldest_arrival).is_some_and(|arrival| arrival > now.plus(SKEW_MAX)) {
        return None;
    }
    let age = unread
        .oldest_arrival
        .map(|arrival| now.saturating_since(arrival));
    Some(Lag {
        records: unread.records,
        seconds: age.unwrap_or(Duration::ZERO).as_secs(),
    })
}

#[cfg(test)]
#[path = "lag_test.rs"]
mod lag_test;
