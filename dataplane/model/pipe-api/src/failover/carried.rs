//! Keeps what a mirror has learnt about the consumers of its source, and says where each would continue in its target. Pure.

use anabranch_wire::versioned_json::decode;
use serde::{Deserialize, Serialize};

use super::late_copies::LatePeriods;
use super::time::ClockOffset;
use super::timeline::{Point, Timeline};
use super::{
    ConsumerDetail, ConsumerPosition, LocalTime, PositionKind, PositionReport, Role,
    SOURCE_CONSUMERS, SourceTime,
};
use crate::pipe_state::PipeEntries;

/// A consumer starts this much earlier than the timeline says, because the pods of a site date records by different clocks.
const MARGIN_MILLIS: i64 = 10_000;
/// A mirror estimates the time of its server, so the time may go back by this much without a change of the clock.
const JITTER_MILLIS: i64 = 2_000;
/// A consumer that is behind by less than this is taken to be running.
const RUNNING_LAG_MAX_MILLIS: i64 = 15_000;
/// How long the positions in a replaced stream count. Without a failover in this time, the replacement was probably intended.
const FORMER_KEPT_MILLIS: i64 = 24 * 60 * 60 * 1_000;
/// A mirror that keeps up has a smaller lag, even with the rare events of an idle subscription.
const COPY_LAG_MAX_MILLIS: i64 = 15_000;

type Report = PositionReport<SourceTime>;
type Reported = ConsumerPosition<SourceTime>;

/// The entry `source-consumers/PIPE`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct CarriedPositions {
    /// The generation of the mirror's lease.
    generation: u64,
    /// When the mirror asked for `report`.
    pub asked_at: LocalTime,
    /// The last report. A position that it lacks is that of an earlier report.
    pub report: Report,
    timeline: Timeline,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    former: Vec<FormerConsumer>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    jump: Option<ClockJump>,
    /// The first report without the last dead letters of the opposite mirror. Their replay has arrived at the source before it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    replayed_at: Option<SourceTime>,
    #[serde(default, skip_serializing_if = "LatePeriods::is_empty")]
    late_periods: LatePeriods,
}

/// A consumer of the source, as this site sees it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CarriedConsumer {
    /// Its times are moments by the local clock. Only `start` is a position in the copy.
    pub position: ConsumerPosition,
    /// The consumer has processed all copies that arrived in the target before this time.
    pub start: LocalTime,
    /// When the source last knew the position.
    pub seen_at: LocalTime,
    /// It has also processed the originals from this time up to `start`, because an opposite mirror has brought them to the source.
    pub originals_since: LocalTime,
    /// The first original that the consumer may have had at neither site.
    pub(super) unseen_original: Option<LocalTime>,
}

impl CarriedConsumer {
    /// Takes the arrival time of the first original in the periods of [`unseen_periods`](super::rules::unseen_periods).
    pub fn stop_at_original(&mut self, arrival: LocalTime) {
        self.unseen_original = Some(arrival);
        self.start = self.start.min(arrival);
    }
}

/// The local clock has jumped ahead of that of the source, for example when this site returned. The records that wait for the opposite
/// mirror have the times of the old clock, so the old offset applies until that mirror has passed the jump.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
struct ClockJump {
    offset_before: ClockOffset,
    noticed_at: SourceTime,
}

/// A consumer of a stream that the source has lost. A site that returns empty creates its consumers again or not at all, and
/// neither says what they have processed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
struct FormerConsumer {
    consumer: Reported,
    start: LocalTime,
    seen_at: LocalTime,
    expires_at: LocalTime,
    /// A stored entry may lack it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    originals_since: Option<LocalTime>,
}

impl CarriedPositions {
    /// `None` if the entry of `mirror` is missing, or cannot be read.
    pub fn stored(entries: &PipeEntries, mirror: &str) -> Option<Self> {
        let key = format!("{SOURCE_CONSUMERS}{mirror}");
        decode(&key, entries.get(&key)?).ok()
    }

    /// Adds a report to what was known `before`.
    pub fn after(
        before: Option<Self>,
        generation: u64,
        asked_at: LocalTime,
        mut report: Report,
    ) -> Self {
        let former = before.as_ref().map(|it| it.former_after(asked_at, &report));
        let jump = before
            .as_ref()
            .and_then(|it| it.jump_after(asked_at, &report));
        let periods = before.as_ref().map(|it| it.late_periods.clone());
        let mut late_periods = periods.unwrap_or_default();
        let before = before.filter(|before| before.report.origin_id == report.origin_id);
        if before.is_none() {
            late_periods.reopen(asked_at);
        }
        if let Some(before) = &before {
            for consumer in &mut report.consumers {
                before.complete(consumer);
            }
        }

        let replayed_at = before.as_ref().and_then(|before| {
            let had_dead_letters = before.has_dead_letters_on_way_back();
            had_dead_letters
                .then_some(report.time)
                .or(before.replayed_at)
        });

        let continued = before.filter(|before| {
            // The earlier points say nothing about the originals that a new or moved opposite mirror brings.
            let has_new_way_back = way_back_since(&report) < way_back_since(&before.report);
            let has_clock_gone_back = asked_at < before.asked_at.minus(JITTER_MILLIS);
            before.generation == generation && !has_new_way_back && !has_clock_gone_back
        });
        let mut timeline = continued.map(|it| it.timeline).unwrap_or_default();
        if let Some(point) = point(asked_at, &report, jump) {
            timeline.push(point);
        }
        Self {
            generation,
            asked_at,
            report,
            timeline,
            former: former.unwrap_or_default(),
            jump,
            replayed_at,
            late_periods,
        }
    }

    /// Notes that the mirror has copied the records that arrived at the source before `until`.
    pub fn note_copied(&mut self, until: LocalTime, now: LocalTime) {
        if now.millis_since(until) < COPY_LAG_MAX_MILLIS {
            self.late_periods.close(until, now);
        }
        let offset = self.offset();
        for consumer in &mut self.report.consumers {
            if consumer
                .began
                .is_some_and(|it| offset.to_local(it) <= until)
            {
                consumer.began_in_copy.get_or_insert(self.report.time);
            }
        }
    }

    /// Notes that this site takes the consumers, so that its originals overtake the records that the mirror has yet to copy.
    pub fn note_failover(&mut self, now: LocalTime) {
        self.late_periods.open(self.asked_at, now);
    }

    /// Whether the mirror has yet to catch up after a failover.
    pub fn expects_late_copies(&self) -> bool {
        self.late_periods.open_since().is_some()
    }

    /// Whether the source has not reported since a failover, so that its pipes may have gone on beyond the copies.
    pub fn is_silent_since_failover(&self) -> bool {
        let failover = self.late_periods.open_since();
        failover.is_some_and(|failover| self.asked_at < failover)
    }

    /// Whether a copy of this mirror can be older than an original before it. Both arguments are arrival times.
    pub fn is_late(&self, copy: LocalTime, original: LocalTime) -> bool {
        self.late_periods.is_late(copy, original)
    }

    /// Whether the source may have taken `pipe`, which runs here with the role `own`.
    pub fn may_have_taken(&self, pipe: &str, own: Option<Role>, now: LocalTime) -> bool {
        let Some(there) = self
            .consumers()
            .find(|it| it.position.is(PositionKind::Pipe, pipe))
        else {
            return false;
        };
        let there = there.position;
        if Role::is_taken(there.role, own) {
            // This site is about to stand by, unless it is a third one.
            return self.report.way_back.is_some();
        }
        // A user who takes the pipe knows that the source does not run it.
        let known_at = own
            .and_then(|it| it.placed_at)
            .filter(|it| *it > self.asked_at);
        let is_silent = now.millis_since(self.asked_at) > COPY_LAG_MAX_MILLIS;
        there.is_standby() && is_silent && known_at.is_none()
    }

    /// The opposite mirror has left out no original that arrived from this time on, apart from its dead letters.
    pub fn originals_since(&self) -> LocalTime {
        match way_back_since(&self.report) {
            SourceTime(i64::MAX) => LocalTime::NEVER,
            SourceTime(0) => LocalTime::OLDEST,
            time => self.offset().to_local(time).plus(MARGIN_MILLIS),
        }
    }

    fn has_dead_letters_on_way_back(&self) -> bool {
        self.report.way_back.is_some_and(|it| it.has_dead_letters)
    }

    const fn offset(&self) -> ClockOffset {
        ClockOffset::between(self.asked_at, self.report.time)
    }

    /// The jump that still counts after `report`.
    fn jump_after(&self, asked_at: LocalTime, report: &Report) -> Option<ClockJump> {
        let offset_before = self.offset();
        let expected = offset_before.to_local(report.time);
        let new = (asked_at.millis_since(expected) > JITTER_MILLIS).then(|| ClockJump {
            offset_before: self
                .jump
                .map_or(offset_before, |it| it.offset_before.min(offset_before)),
            noticed_at: report.time,
        });
        let copied_until = report.way_back.and_then(|it| it.copied_until);
        new.or(self.jump)
            .filter(|it| copied_until < Some(it.noticed_at))
    }

    /// A consumer that has a role at the source has failed over since the loss.
    fn former_after(&self, asked_at: LocalTime, report: &Report) -> Vec<FormerConsumer> {
        let mut former = self.former.clone();
        if self.report.origin_id != report.origin_id {
            let lost = (self.report.consumers.iter()).filter(|it| self.former(it).is_none());
            former.extend(lost.map(|consumer| {
                let carried = self.carried(consumer);
                FormerConsumer {
                    consumer: consumer.clone(),
                    start: carried.start,
                    seen_at: carried.seen_at,
                    expires_at: asked_at.plus(FORMER_KEPT_MILLIS),
                    originals_since: Some(carried.originals_since),
                }
            }));
        }
        former.retain(|it| {
            let now = report.find(it.consumer.kind, &it.consumer.name);
            asked_at < it.expires_at && now.and_then(|now| now.role).is_none()
        });
        former
    }

    fn former(&self, consumer: &Reported) -> Option<&FormerConsumer> {
        let mut former = self.former.iter();
        former.find(|it| it.consumer.is(consumer.kind, &consumer.name))
    }

    /// Gives `consumer` what only the mirror knows, and its last known position if the source cannot tell it now.
    fn complete(&self, consumer: &mut Reported) {
        let known = self.report.find(consumer.kind, &consumer.name);
        let with_same_start = known.filter(|known| known.began == consumer.began);
        consumer.began_in_copy = with_same_start.and_then(|known| known.began_in_copy);
        if let Some(known) = known.filter(|_| consumer.processed_until.is_none()) {
            consumer.processed_until = known.processed_until;
            let measured_at = known.measured_at.unwrap_or(self.report.time);
            consumer.measured_at = known.processed_until.map(|_| measured_at);
            if consumer.detail == ConsumerDetail::IsAmbiguous {
                consumer.detail = known.detail;
            }
        }
    }

    /// The consumers that a failover takes.
    pub fn consumers(&self) -> impl Iterator<Item = CarriedConsumer> {
        let former = self.former.iter().map(|it| &it.consumer);
        let missing = former.filter(|it| self.report.find(it.kind, &it.name).is_none());
        let all = self.report.consumers.iter().chain(missing);
        all.map(|consumer| self.carried(consumer))
    }

    /// The consumers that the source has taken from this site, whose stream has the origin ID `own_id`, each with its role there.
    ///
    /// A rebuilt stream has a new ID. It differs from the stream of a third site in that the source mirrors it.
    pub fn taken_from(&self, own_id: i64) -> impl Iterator<Item = (CarriedConsumer, Role)> {
        self.report.consumers.iter().filter_map(move |consumer| {
            let taken_from = consumer.role?.taken_from?;
            let is_own = taken_from == own_id || self.report.way_back.is_some();
            let carried = is_own.then(|| self.carried(consumer))?;
            let role = carried.position.role?;
            Some((carried, role))
        })
    }

    fn carried(&self, consumer: &Reported) -> CarriedConsumer {
        let to_local = |time| self.offset().to_local(time);
        if let Some(former) = self.former(consumer) {
            return CarriedConsumer {
                position: former.consumer.with_times(to_local),
                start: former.start,
                seen_at: former.seen_at,
                originals_since: former.originals_since.unwrap_or(LocalTime::NEVER),
                unseen_original: None,
            };
        }
        let position = consumer.processed_until;
        let local = position.and_then(|position| self.timeline.translate(position));
        let start = local.map(|local| local.minus(MARGIN_MILLIS));
        let lacks_dead_letters = self.has_dead_letters_on_way_back() || position < self.replayed_at;
        CarriedConsumer {
            position: consumer.with_times(to_local),
            start: start.unwrap_or(LocalTime::OLDEST).max(LocalTime::OLDEST),
            seen_at: consumer.measured_at.map_or(self.asked_at, to_local),
            unseen_original: None,
            originals_since: if lacks_dead_letters {
                LocalTime::NEVER
            } else {
                self.originals_since()
            },
        }
    }

    /// The consumers whose positions the source has not known since `time`.
    pub fn unknown_since(&self, time: LocalTime) -> impl Iterator<Item = (PositionKind, &str)> {
        let is_unknown = move |consumer: &&Reported| {
            let measured_at = consumer.measured_at.map(|it| self.offset().to_local(it));
            consumer.processed_until.is_none() || measured_at.is_some_and(|it| it < time)
        };
        let unknown = self.report.consumers.iter().filter(is_unknown);
        unknown.map(|it| (it.kind, it.name.as_str()))
    }

    /// The source had the records that arrived in the target before this time, or no mirror copies them.
    pub fn copied_back_until(&self) -> Option<LocalTime> {
        self.timeline.newest().map(|newest| newest.local)
    }

    /// Whether the source had records at its last report that a mirror at `copied_until` should have copied by then.
    pub fn was_copy_behind(&self, copied_until: LocalTime) -> bool {
        let last_arrival = self.report.last_arrival.unwrap_or(self.report.time);
        copied_until < self.offset().to_local(last_arrival)
            && copied_until < self.asked_at.minus(COPY_LAG_MAX_MILLIS)
    }

    /// Whether `consumer` runs, but would repeat a backlog that one of the two mirrors has lately caught up with. This mirror had
    /// its last one at `behind_at`.
    pub fn is_settling(&self, consumer: &CarriedConsumer, behind_at: Option<LocalTime>) -> bool {
        let reported = (self.report).find(consumer.position.kind, &consumer.position.name);
        let reported = reported.filter(|it| self.former(it).is_none());
        let position = reported.and_then(|it| it.processed_until);
        let Some((newest, position)) = self.timeline.newest().zip(position) else {
            return false;
        };
        let lag = newest.source.millis_since(position);
        let ordinary_start = newest.local.minus(lag).minus(MARGIN_MILLIS);
        let start = consumer.start;
        lag < RUNNING_LAG_MAX_MILLIS
            && (start < ordinary_start.minus(MARGIN_MILLIS) || Some(start) < behind_at)
    }
}

/// The time from which the opposite mirror copies all originals. The latest possible one if there is no such time.
fn way_back_since(report: &Report) -> SourceTime {
    let complete = report.way_back.filter(|it| !it.has_dropped_records);
    complete.map_or(SourceTime(i64::MAX), |way_back| {
        way_back.copied_since.unwrap_or(SourceTime(0))
    })
}

/// What a report proves about a consumer that has processed all records before `report.time`. `None` if it proves nothing.
///
/// Each copy that arrived in the target before `asked_at` has an original from before the report, so the consumer has processed it.
/// But the target can also have originals, such as those of an outage. The consumer has seen only those that the opposite mirror
/// had copied by then.
fn point(asked_at: LocalTime, report: &Report, jump: Option<ClockJump>) -> Option<Point> {
    let mut local = asked_at;
    if let Some(way_back) = report.way_back {
        let offset = ClockOffset::between(asked_at, report.time);
        let offset = jump.map_or(offset, |it| it.offset_before.min(offset));
        local = local.min(offset.to_local(way_back.copied_until?));
    }
    Some(Point {
        source: report.time,
        local,
    })
}

#[cfg(test)]
#[path = "carried_test.rs"]
mod carried_test;
