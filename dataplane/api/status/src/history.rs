//! The shards of a stream over time: when they split and merged, why, and how busy each was.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use anabranch_domain::catalog::{self, ReshardKind, ReshardStatus, Shard, Stream};
use anabranch_domain::quota::ShardLimits;
use anabranch_domain::{HashKey, LoadCounts, PastTraffic, Resolution, Timestamp};
use serde::Deserialize;

use crate::shapes::{Reshard, ShardHistory, StreamHistory};
use crate::{Sources, traffic};

/// The most steps of one curve.
const STEPS_MAX: u128 = 300;
/// The limits of a shard allow a burst of one second, so a shorter average would show an overload that does not exist.
const AVERAGED_TIME_MIN: Duration = Duration::from_secs(1);
/// The range without a start and an end.
const DEFAULT_RANGE: Duration = Duration::from_mins(15);

/// Which time to return, in milliseconds since 1970.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct HistoryRange {
    pub start: Option<u64>,
    pub end: Option<u64>,
}

/// A range of time in equal steps.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Steps {
    start: Timestamp,
    end: Timestamp,
    step: Duration,
    resolution: Resolution,
}

impl Steps {
    fn new(range: HistoryRange, now: Timestamp) -> Self {
        let end = range.end.map_or(now, Timestamp::from_millis).min(now);
        let requested_start = range
            .start
            .map_or_else(|| end.minus(DEFAULT_RANGE), Timestamp::from_millis);
        let oldest_kept = now.minus(Resolution::Hour.kept());
        let start = requested_start.min(end).max(oldest_kept);
        let resolution = Resolution::reaching(start, now);
        let periods = end.saturating_since(start).as_millis() / resolution.period().as_millis();
        let periods_per_step = u32::try_from(periods.div_ceil(STEPS_MAX).max(1));
        Self {
            start: resolution.start_of(start),
            end,
            step: resolution.period() * periods_per_step.unwrap_or(u32::MAX),
            resolution,
        }
    }

    fn starts(self) -> impl Iterator<Item = Timestamp> {
        let next = move |time: &Timestamp| Some(time.plus(self.step));
        std::iter::successors(Some(self.start), next).take_while(move |time| *time < self.end)
    }
}

/// The history of `stream`. Shards whose records have expired are missing.
pub async fn describe_history(
    sources: Sources<'_>,
    stream: &Arc<Stream>,
    range: HistoryRange,
) -> StreamHistory {
    let now = sources.now;
    let steps = Steps::new(range, now);
    let is_visible = |shard: &&Arc<Shard>| {
        let opened = shard.opened_at.unwrap_or(shard.created);
        opened <= steps.end && shard.closed_at().is_none_or(|closed| closed >= steps.start)
    };
    let shards: Vec<Arc<Shard>> = stream.shards.values().filter(is_visible).cloned().collect();
    let histories = sources
        .shards
        .load_history(&shards, steps.resolution, steps.start)
        .await;
    let limits = sources.limits(stream);
    let shards = shards
        .iter()
        .map(|shard| shard_history(stream, shard, &histories, steps, &limits, now));
    StreamHistory {
        now: now.as_millis(),
        start: steps.start.as_millis(),
        end: steps.end.as_millis(),
        step: u64::try_from(steps.step.as_millis()).unwrap_or(u64::MAX),
        shards: shards.collect(),
        reshards: reshards(stream),
    }
}

fn shard_history(
    stream: &Stream,
    shard: &Shard,
    histories: &PastTraffic,
    steps: Steps,
    limits: &ShardLimits,
    now: Timestamp,
) -> ShardHistory {
    let mut counts = vec![LoadCounts::default(); steps.starts().count()];
    for period in histories.of(shard.uid) {
        if let Some(counts) = counts.get_mut(traffic::index(period.start, steps.start, steps.step))
        {
            *counts += period.counts;
        }
    }
    let opened = shard.opened_at.unwrap_or(shard.created);
    let closed = shard.closed_at();
    // The traffic of the newest seconds is not counted yet.
    let counted = Resolution::FiveSeconds.start_of(now);
    let measured = |(start, counts): (Timestamp, &LoadCounts)| {
        let end = start.plus(steps.step).min(counted);
        if *counts == LoadCounts::default() && histories.has_gap(shard.uid, &(start..end)) {
            return None;
        }
        averaged_time(start..end, opened..closed.unwrap_or(end), *counts)
    };
    let measured: Vec<_> = steps.starts().zip(&counts).map(measured).collect();
    let with_time = || counts.iter().zip(&measured);
    let load = with_time().map(|(counts, time)| Some(traffic::load(*counts, (*time)?, limits)));
    let incoming = with_time().map(|(counts, time)| per_second(counts.accepted_bytes, (*time)?));
    ShardHistory {
        shard_id: shard.id.to_string(),
        starting_hash_key: shard.range.start().to_string(),
        ending_hash_key: shard.range.end().to_string(),
        from: place(shard.range.start()),
        to: place(shard.range.end()),
        opened_at: shard.opened_at.map(Timestamp::as_millis),
        closed_at: closed.map(Timestamp::as_millis),
        parents: shard.parents().map(|parent| parent.to_string()).collect(),
        reshard_id: origin(stream, shard).map(|it| it.id.number()),
        load: load.collect(),
        incoming_bytes: incoming.collect(),
    }
}

/// The time over which the `counts` of a `step` are averaged. `None` if the step tells nothing about the load of the shard.
fn averaged_time(
    step: Range<Timestamp>,
    open: Range<Timestamp>,
    counts: LoadCounts,
) -> Option<Duration> {
    let start = step.start.max(open.start);
    let time = step.end.min(open.end).saturating_since(start);
    let has_puts = !time.is_zero() && counts.accepted_records + counts.refused_records > 0;
    (has_puts || time >= AVERAGED_TIME_MIN).then(|| time.max(AVERAGED_TIME_MIN))
}

fn per_second(count: u64, time: Duration) -> Option<u64> {
    let rate = (u128::from(count) * 1_000).checked_div(time.as_millis())?;
    u64::try_from(rate).ok()
}

/// The place of a key in the hash key space, from 0 to 1.
#[allow(clippy::cast_precision_loss, reason = "a place in a diagram")]
pub(crate) fn place(key: HashKey) -> f64 {
    key.value() as f64 / u128::MAX as f64
}

/// The reshard that created a shard, if it is still known: the last one that started before.
fn origin<'a>(stream: &'a Stream, shard: &Shard) -> Option<&'a Arc<catalog::Reshard>> {
    shard.parent?;
    let opened = shard.opened_at?;
    let reshards = stream.reshards.values().rev();
    let mut before = reshards.filter(|reshard| reshard.created <= opened);
    before.next().filter(|reshard| match reshard.status {
        ReshardStatus::Running => true,
        ReshardStatus::Done { finished_at } => opened <= finished_at,
    })
}

pub(crate) fn reshards(stream: &Stream) -> Vec<Reshard> {
    let reshards = stream.reshards.values();
    reshards.map(|it| reshard(it)).collect()
}

fn reshard(reshard: &catalog::Reshard) -> Reshard {
    let trigger = reshard.trigger().unwrap_or_default();
    let reason = reshard
        .reason
        .strip_prefix(trigger)
        .unwrap_or(&reshard.reason);
    let before = reshard.shard_count_before;
    let count = |keys: &[HashKey]| u32::try_from(keys.len()).unwrap_or(u32::MAX);
    Reshard {
        reshard_id: reshard.id.number(),
        started_at: reshard.created.as_millis(),
        finished_at: match reshard.status {
            ReshardStatus::Running => None,
            ReshardStatus::Done { finished_at } => Some(finished_at.as_millis()),
        },
        trigger: trigger.to_owned(),
        reason: reason.trim_start_matches([':', ' ']).to_owned(),
        shard_count_before: before,
        shard_count_after: match &reshard.kind {
            ReshardKind::Split { .. } => before + 1,
            ReshardKind::Merge { .. } => before.saturating_sub(1),
            ReshardKind::Uniform { target } => *target,
            ReshardKind::Boundaries { added, removed } => {
                (before + count(added)).saturating_sub(count(removed))
            }
        },
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_and_the_last_puts_of_a_shard_have_a_rate() {
        let times = |millis: Range<u64>| {
            Timestamp::from_millis(millis.start)..Timestamp::from_millis(millis.end)
        };
        for (open, accepted_records, expected) in [
            (0..20_000, 3, Some(600)),
            (0..20_000, 0, Some(0)),
            (8_500..20_000, 3, Some(2_000)),
            (9_700..20_000, 3, Some(3_000)),
            (0..5_300, 3, Some(3_000)),
            (9_700..20_000, 0, None),
            (0..4_000, 0, None),
        ] {
            let counts = LoadCounts {
                accepted_records,
                accepted_bytes: accepted_records * 1_000,
                ..LoadCounts::default()
            };
            let time = averaged_time(times(5_000..10_000), times(open.clone()), counts);
            let rate = time.and_then(|time| per_second(counts.accepted_bytes, time));
            assert_eq!(rate, expected, "open during {open:?}");
        }
    }

    #[test]
    fn every_range_has_a_resolution_that_is_kept_and_few_steps() {
        let now = Timestamp::from_secs(1_700_000_003);
        for (age, length, step) in [
            (15, 15, 5),
            (60, 60, 60),
            (360, 360, 120),
            (24 * 60, 24 * 60, 600),
            (7 * 24 * 60, 7 * 24 * 60, 3_600),
            (30 * 24 * 60, 60, 3_600),
            (0, 0, 5),
        ] {
            let start = now.minus(Duration::from_mins(age));
            let range = HistoryRange {
                start: Some(start.as_millis()),
                end: Some(start.plus(Duration::from_mins(length)).as_millis()),
            };
            let steps = Steps::new(range, now);
            assert_eq!(steps.step.as_secs(), step, "{age} {length}");
            assert!(steps.starts().count() <= 302);
        }
        assert_eq!(Steps::new(HistoryRange::default(), now).step.as_secs(), 5);
    }
}
