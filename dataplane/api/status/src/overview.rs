//! All streams, each with its traffic and its worst problem.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use anabranch_consumers::{ConsumerLag, Kind, Roles, ShardLag};
use anabranch_domain::catalog::{Shard, Stream};
use anabranch_domain::size::{SizeReports, StreamSize};
use anabranch_domain::{LoadPeriod, PastTraffic, Resolution};
use futures_util::{FutureExt as _, StreamExt as _, stream};

use crate::health::{Facts, health, overloaded_shard, problems, unknown_lag};
use crate::hot_keys::heaviest_share;
use crate::queues::{self, MeasuredQueue};
use crate::servers::{Servers, with_problems};
use crate::shapes::{
    Consumer, ConsumerKind, ConsumerShard, Lag, Level, Pipe, Problem, ShardStatus, Size,
    StreamStatus, WorstConsumer,
};
use crate::{Readers, Sources, open_shards, traffic};

/// The length of one step of a curve, and the number of steps.
const CURVE_STEP: Duration = Duration::from_secs(15);
const CURVE_STEPS: usize = 40;
/// Streams whose overloaded shards are asked at the same time.
const CONCURRENCY: usize = 32;

/// What reads one stream.
#[derive(Clone, Copy)]
pub(crate) struct StreamReaders<'a> {
    pub(crate) consumers: &'a [Consumer],
    pub(crate) pipes: &'a [Pipe],
    pub(crate) queues: &'a [&'a MeasuredQueue],
}

/// The status of a stream, and all its problems with the worst first.
pub(crate) struct Assessment {
    pub(crate) status: StreamStatus,
    pub(crate) problems: Vec<Problem>,
}

/// The status of `streams`.
pub async fn list_streams(
    sources: Sources<'_>,
    readers: Readers<'_>,
    streams: &[Arc<Stream>],
) -> Vec<StreamStatus> {
    let histories = recent_histories(sources, streams);
    let queues = queues::measure(sources, readers);
    // Like the histories, the sizes take one call to each pod.
    let sizes = sources.shards.sizes(streams);
    let (histories, servers, queues, sizes) =
        tokio::join!(histories, sources.server_problems(&readers), queues, sizes);
    let queues = by_stream(queues.iter(), |queue| Some(queue.stream.name.as_str()));
    let lags = by_stream(readers.lags.iter(), |lag| {
        Some(lag.stream.as_ref()?.as_str())
    });
    let pipes = by_stream(readers.pipes.iter(), |it| Some(&it.stream_name));
    let servers = &servers;
    let histories = &histories;
    let lags = &lags;
    let pipes = &pipes;
    let queues = &queues;
    let sizes = &sizes;
    let statuses: Vec<_> = streams
        .iter()
        .map(|stream| {
            let status = async move {
                let name = stream.name.as_str();
                let pipes: Vec<Pipe> = pipes.get(name).map_or_else(Vec::new, cloned);
                let consumers = consumers(
                    lags.get(name).map_or(&[][..], Vec::as_slice),
                    &pipes,
                    readers.roles,
                );
                let shards = shards(sources, stream, histories);
                let of_stream = StreamReaders {
                    consumers: &consumers,
                    pipes: &pipes,
                    queues: queues.get(name).map_or(&[][..], Vec::as_slice),
                };
                let Assessment { mut status, .. } =
                    status(sources, stream, histories, &shards, of_stream, servers).await;
                status.has_unknown_lag |= readers.unavailable.is_some();
                status.size = Some(size(stream, sizes));
                status
            };
            status.boxed()
        })
        .collect();
    stream::iter(statuses).buffered(CONCURRENCY).collect().await
}

/// What `stream` holds.
pub(crate) fn size(stream: &Stream, reports: &SizeReports) -> Size {
    let size = StreamSize::of(stream, reports);
    Size {
        records: size.observed(size.records),
        volume_bytes: size.observed(size.volume_bytes),
        bucket_bytes: size.observed(size.bucket_bytes),
        oldest_record_at: size
            .oldest_arrival
            .map(anabranch_domain::Timestamp::as_millis),
        unknown_shards: size.unknown_shards,
    }
}

fn cloned(pipes: &Vec<&Pipe>) -> Vec<Pipe> {
    pipes.iter().map(|pipe| (*pipe).clone()).collect()
}

fn by_stream<'a, T>(
    items: impl Iterator<Item = &'a T>,
    stream: impl Fn(&'a T) -> Option<&'a str>,
) -> HashMap<&'a str, Vec<&'a T>> {
    let mut groups = HashMap::<_, Vec<_>>::new();
    for item in items {
        if let Some(stream) = stream(item) {
            groups.entry(stream).or_default().push(item);
        }
    }
    groups
}

/// The traffic of the last minutes.
pub(crate) async fn recent_histories(sources: Sources<'_>, streams: &[Arc<Stream>]) -> PastTraffic {
    let shards: Vec<Arc<Shard>> = streams
        .iter()
        .flat_map(|stream| stream.shards.values())
        .cloned()
        .collect();
    let steps = u32::try_from(CURVE_STEPS).unwrap_or(u32::MAX);
    let since = sources.now.minus(CURVE_STEP * (steps + 1));
    let resolution = Resolution::FiveSeconds;
    let histories = sources.shards.load_history(&shards, resolution, since);
    histories.await
}

/// The open shards with their traffic, by hash key.
pub(crate) fn shards(
    sources: Sources<'_>,
    stream: &Stream,
    histories: &PastTraffic,
) -> Vec<ShardStatus> {
    let limits = sources.limits(stream);
    let since = traffic::last_minute(sources.now);
    let open = open_shards(stream).map(|shard| {
        let periods = histories.of(shard.uid);
        let counts = traffic::sum(periods, since);
        let opened = shard.opened_at.unwrap_or(shard.created);
        let time = traffic::counted_time(opened, sources.now);
        ShardStatus {
            shard_id: shard.id.to_string(),
            starting_hash_key: shard.range.start().to_string(),
            ending_hash_key: shard.range.end().to_string(),
            rates: traffic::rates(counts, time),
            load: traffic::load(counts, time, &limits),
            opened_at: shard.opened_at.map(anabranch_domain::Timestamp::as_millis),
        }
    });
    open.collect()
}

/// `shards` without the load and the throttling that have ended, which are no problem any more.
fn with_lasting_load(
    sources: Sources<'_>,
    stream: &Stream,
    histories: &PastTraffic,
    shards: &[ShardStatus],
) -> Vec<ShardStatus> {
    let limits = sources.limits(stream);
    let lasting = open_shards(stream).zip(shards).map(|(shard, status)| {
        let periods = histories.of(shard.uid);
        let recent_load = traffic::recent_load(periods, &limits, sources.now);
        ShardStatus {
            rates: traffic::lasting_rates(status.rates, periods, sources.now),
            load: status.load.min(recent_load),
            ..status.clone()
        }
    });
    lasting.collect()
}

/// Assesses one stream. `shards` is the result of [`shards`].
pub(crate) async fn status(
    sources: Sources<'_>,
    stream: &Stream,
    histories: &PastTraffic,
    shards: &[ShardStatus],
    readers: StreamReaders<'_>,
    servers: &Servers,
) -> Assessment {
    let StreamReaders {
        consumers,
        pipes,
        queues,
    } = readers;
    let periods: Vec<LoadPeriod> = stream
        .shards
        .values()
        .flat_map(|shard| histories.of(shard.uid))
        .copied()
        .collect();
    let counts = traffic::sum(&periods, traffic::last_minute(sources.now));
    let rates = traffic::rates(counts, traffic::counted_time(stream.created, sources.now));
    let scaling = sources.status.scaling(stream);
    let lasting_rates = traffic::lasting_rates(rates, &periods, sources.now);
    let shards = &with_lasting_load(sources, stream, histories, shards);
    let hot_key_share = match overloaded_shard(lasting_rates, shards) {
        Some(shard) => heaviest_share(sources, stream, shard).await,
        None => None,
    };
    let rejection = sources.status.rejection(stream);
    let recovery = sources.status.recovery_needed(stream);
    let deleted_claims = sources.status.deleted_claims(stream);
    let facts = Facts {
        deleted_claims: deleted_claims.as_deref(),
        recovery: recovery.as_ref(),
        rejection: rejection.as_deref(),
        hot_key_share,
        status: stream.status,
        retention_hours: stream.retention_hours,
        rates: lasting_rates,
        shards,
        scaling: scaling.as_ref(),
        consumers,
        pipes,
    };
    let mut own_problems = Vec::from_iter(crate::size_limit::problem(sources, stream).await);
    own_problems.extend(crate::fault_rules::problems(
        sources.faults,
        stream.name.as_str(),
    ));
    own_problems.extend(problems(&facts));
    own_problems.extend(queues::all_problems(queues, &servers.of_queues));
    let problems = with_problems(stream, servers, own_problems);
    let queues: Vec<_> = queues.iter().map(|it| it.status.clone()).collect();
    let mut health = health(&facts, &problems);
    health.is_shared = problems
        .first()
        .is_some_and(|it| servers.shared.contains(it));
    if problems.is_empty()
        && let Some(summary) = queues::summary(&queues)
    {
        health.text = format!("{} {summary}", health.text);
    }
    let has_unknown_lag = unknown_lag(&facts).is_some();
    let worst = consumers
        .iter()
        .filter_map(|consumer| Some((consumer, consumer.lag?)))
        .max_by_key(|(_, lag)| (lag.seconds, lag.records))
        .filter(|(_, lag)| lag.records > 0 || !has_unknown_lag);
    let steps = u32::try_from(CURVE_STEPS).unwrap_or(u32::MAX);
    let start = Resolution::FiveSeconds.start_of(sources.now.minus(CURVE_STEP * steps));
    let status = StreamStatus {
        stream_name: stream.name.as_str().to_owned(),
        status: stream.status.to_string(),
        mode: stream.mode.to_string(),
        open_shards: stream.open_shard_count(),
        replicas: fewest_replicas(stream),
        rates,
        curve: traffic::curve(periods.iter(), start, CURVE_STEP, CURVE_STEPS),
        worst_consumer: worst.map(|(consumer, lag)| WorstConsumer {
            consumer_name: consumer.consumer_name.clone(),
            lag,
            batch_window_seconds: consumer.batch_window_seconds,
        }),
        has_unknown_lag,
        health,
        queues,
        size: None,
    };
    Assessment { status, problems }
}

fn fewest_replicas(stream: &Stream) -> Option<u32> {
    let open = stream.shards.values().filter(|it| it.status.is_routable());
    let pods = open.map(|shard| shard.replicas.len()).min()?;
    // The shards of a single server name no pod.
    u32::try_from(pods.max(1)).ok()
}

/// Withdraws the claim that no consumer is behind if one of `lags` has no known stream, and may read this one.
pub fn consider_possible_consumers(status: &mut StreamStatus, lags: &[ConsumerLag]) {
    let mut possible = lags.iter().flat_map(|it| &it.possible_streams);
    let claims_no_lag = status
        .worst_consumer
        .as_ref()
        .is_some_and(|it| it.lag.records == 0);
    if !claims_no_lag || !possible.any(|stream| stream.as_str() == status.stream_name) {
        return;
    }
    status.worst_consumer = None;
    status.has_unknown_lag = true;
    if status.health.level == Level::Ok {
        "An application with an unknown lag may read this stream."
            .clone_into(&mut status.health.text);
    }
}

/// The consumers with these lags, the slowest first.
pub fn consumers(lags: &[&ConsumerLag], pipes: &[Pipe], roles: &Roles) -> Vec<Consumer> {
    let windows: HashMap<_, _> = pipes
        .iter()
        .map(|it| (&it.pipe_name, it.batch_window))
        .collect();
    let mut consumers: Vec<_> = lags
        .iter()
        .map(|lag| Consumer {
            consumer_name: lag.consumer.clone(),
            kind: match lag.kind {
                Kind::LeaseTable => ConsumerKind::Application,
                Kind::FanOut => ConsumerKind::FanOut,
                Kind::Pipe => ConsumerKind::Pipe,
            },
            stream_name: lag.stream.as_ref().map(|name| name.as_str().to_owned()),
            role: roles.of_consumer(lag),
            lag: lag.total().map(shape),
            shards: lag.shards.iter().map(shard).collect(),
            batch_window_seconds: match windows.get(&lag.consumer) {
                Some(window) if lag.kind == Kind::Pipe => window.as_secs(),
                _ => 0,
            },
        })
        .collect();
    consumers.sort_by_cached_key(|consumer| {
        let known = consumer.lower_bound();
        std::cmp::Reverse((known.seconds, known.records, consumer.lag.is_none()))
    });
    consumers
}

fn shard(lag: &ShardLag) -> ConsumerShard {
    ConsumerShard {
        shard_id: lag.shard.to_string(),
        owner: lag.owner.clone(),
        renewal: lag.renewal.clone(),
        lag: lag.lag.map(shape),
    }
}

pub(crate) fn shape(lag: anabranch_consumers::Lag) -> Lag {
    Lag {
        records: lag.records,
        seconds: lag.seconds,
    }
}
