//! A restore point: one consistent state of an installation, and how a round arrives at it.
//!
//! A round first notes the end of the internal shard, then takes the catalog, and then notes the ends of the other shards. So no
//! checkpoint is ahead of the records, and each parent is complete if its child has a record. If a shard keeps an earlier span, the
//! internal shards keep theirs too.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use serde::{Deserialize, Serialize};

use super::{Claim, Loss, TailError};
use crate::catalog::{Shard, ShardStatus, Snapshot, Stream, StreamStatus};
use crate::tiering::{Archive, Rewind, ShardEnd};
use crate::{ShardUid, StreamUid, Timestamp};

/// Asks the leaders of shards to upload all their committed entries.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TailRequest {
    pub generation: u32,
    pub round: u64,
    pub shards: Vec<BackedUp>,
}

/// What the last point has of a shard.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackedUp {
    pub uid: ShardUid,
    pub span: ShardEnd,
    pub is_internal: bool,
    /// A person has given up the records that the log may have lost.
    pub is_loss_accepted: bool,
    /// The bucket has lost entries from this index on.
    pub resend_from: Option<u64>,
}

/// How a log relates to its backup.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Continuity {
    Continues,
    /// It has lost entries, and no client has a position in those that follow. The backup adopts the log.
    Rewound,
    /// It has lost entries, and new records would get their sequence numbers. The backup stays as it is.
    Broken,
    /// A closed or internal log has lost records. The volumes may have been rolled back by mistake, and any reshard closes a shard.
    /// So the backup stays as it is until a person accepts the loss.
    Waits,
}

impl BackedUp {
    /// Whether the log that ends at `end` has the same last record.
    pub fn is_unchanged(&self, end: &ShardEnd) -> bool {
        has_same_last_record(end, &self.span) && end.end_index >= self.span.end_index
    }

    /// `has_last_entry` says whether the log has the entry with `span.last_checksum`.
    pub fn continuity(&self, end: &ShardEnd, has_last_entry: bool) -> Continuity {
        // Its children may have had records.
        let has_lost_close = self.span.is_closed && !end.is_closed;
        if has_last_entry && end.end_index >= self.span.end_index && !has_lost_close {
            Continuity::Continues
        } else if !end.is_closed && !self.is_internal {
            Continuity::Broken
        } else if self.is_loss_accepted || has_same_last_record(end, &self.span) {
            Continuity::Rewound
        } else {
            Continuity::Waits
        }
    }
}

fn has_same_last_record(one: &ShardEnd, other: &ShardEnd) -> bool {
    (one.next_ordinal, one.last_arrival) == (other.next_ordinal, other.last_arrival)
}

/// For each shard, the entries that the bucket has now, or why it lacks some. Entries after the last record are left out.
pub type TailReport = Vec<(ShardUid, Result<ShardEnd, TailError>)>;

/// Identifies a point. Points sort by generation and round, whatever the clock did.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct PointName {
    pub claim: Claim,
    pub round: u64,
    /// When the round began. A complete point has everything that was acknowledged before.
    pub time: Timestamp,
}

impl PointName {
    /// The inverse of `to_string`.
    pub fn parse(text: &str) -> Option<Self> {
        let (claim, rest) = text.split_once('/')?;
        let (round, time) = rest.split_once('-')?;
        let name = Self {
            claim: claim.parse().ok()?,
            round: round.parse().ok()?,
            time: Timestamp::from_millis(time.parse().ok()?),
        };
        (name.to_string() == text).then_some(name)
    }
}

impl fmt::Display for PointName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let claim = self.claim;
        let round = self.round;
        let time = self.time.as_millis();
        write!(f, "{claim}/{round:012}-{time:015}")
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Point {
    pub name: PointName,
    /// The name of the catalog object.
    pub catalog: String,
    /// All shards of the catalog.
    pub shards: BTreeMap<ShardUid, ShardEnd>,
    /// The shards that have the span of an earlier round. The point is partial if there are any.
    pub behind: BTreeSet<ShardUid>,
    /// The time of the newest complete point of this generation, which may be this one.
    pub complete_at: Option<Timestamp>,
    /// The time that had certainly come for the processes with the records. After a stop or a jump of the clock, it is before `name.time`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub earliest: Option<Timestamp>,
}

impl Point {
    /// The records have aged until this time. A restore treats all later time as a stop (ADR 14).
    pub fn stopped_at(&self) -> Timestamp {
        self.earliest.unwrap_or(self.name.time)
    }
}

/// The spans of the point that a round is about to write.
#[derive(Clone, Debug, Default)]
pub struct RoundSpans {
    previous: BTreeMap<ShardUid, ShardEnd>,
    is_loss_accepted: bool,
    reported: BTreeMap<ShardUid, Result<ShardEnd, TailError>>,
}

impl RoundSpans {
    pub fn after(previous: Option<&Point>) -> Self {
        previous.map_or_else(Self::default, |point| Self {
            previous: point.shards.clone(),
            ..Self::default()
        })
    }

    /// Lets closed and internal logs replace records of the backup that they have lost.
    pub fn accept_loss(&mut self) {
        self.is_loss_accepted = true;
    }

    /// The shards to ask. A child that is not open in the catalog counts as empty: it may get records at any time, and its
    /// parents may have been asked before they closed.
    /// Chunks have all of an archived shard. One that `is_unchanged` keeps its span.
    pub fn wanted<'a>(
        &self,
        streams: impl Iterator<Item = &'a Stream>,
        is_unchanged: impl Fn(&Stream, &Shard) -> bool,
    ) -> Vec<BackedUp> {
        let mut wanted = Vec::new();
        for stream in streams.filter(|stream| stream.is_serving()) {
            let shards = stream
                .shards
                .values()
                .filter(|it| !is_unchanged(stream, it));
            let opened =
                shards.filter(|it| it.status != ShardStatus::Creating && it.archive.is_none());
            wanted.extend(opened.map(|shard| BackedUp {
                uid: shard.uid,
                span: self.previous.get(&shard.uid).cloned().unwrap_or_default(),
                is_internal: stream.name.is_internal(),
                is_loss_accepted: self.is_loss_accepted,
                resend_from: None,
            }));
        }
        wanted
    }

    /// Takes the answers for the shards in `asked`.
    pub fn note(&mut self, asked: &[BackedUp], report: TailReport) {
        let mut report: BTreeMap<_, _> = report.into_iter().collect();
        for BackedUp { uid, .. } in asked {
            let silent = || Err("its leader did not respond".to_owned().into());
            let answer = report.remove(uid).unwrap_or_else(silent);
            self.reported.insert(*uid, answer);
        }
    }

    /// The streams that have lost records of the backup. One of `before` stays while a leader fails to answer for it.
    pub fn rolled_back(
        &self,
        catalog: &Snapshot,
        before: &BTreeSet<StreamUid>,
    ) -> BTreeSet<StreamUid> {
        let has_loss = |stream: &Stream, shard: &Shard| match self.reported.get(&shard.uid) {
            Some(Ok(_)) => false,
            Some(Err(error)) => before.contains(&stream.uid) || error.loss.is_some(),
            None => self.has_archived_loss(shard),
        };
        let streams = backed_up_streams(catalog);
        let with_loss = streams.filter(|it| it.shards.values().any(|shard| has_loss(it, shard)));
        with_loss.map(|it| it.uid).collect()
    }

    /// A log that was rolled back to its cold range is archived without an upload, which would have shown the loss.
    fn has_archived_loss(&self, shard: &Shard) -> bool {
        let ends = shard.archive.zip(self.previous.get(&shard.uid));
        !self.is_loss_accepted && ends.is_some_and(|(it, span)| it.next_ordinal < span.next_ordinal)
    }

    /// The spans of all shards of `catalog`, those that are behind, and the reason for the first of them.
    pub fn finish(
        self,
        catalog: &Snapshot,
    ) -> (
        BTreeMap<ShardUid, ShardEnd>,
        BTreeSet<ShardUid>,
        Option<String>,
    ) {
        let mut spans = BTreeMap::new();
        let mut behind = BTreeSet::new();
        let mut reason = None;
        for stream in backed_up_streams(catalog) {
            // Parents have lower IDs than their children.
            for shard in stream.shards.values() {
                let previous = self.previous.get(&shard.uid).cloned().unwrap_or_default();
                let mut parents = shard.parents().filter_map(|id| stream.shards.get(&id));
                // Once a shard is in a point, its parents are complete.
                let follows_gap =
                    previous.end_index == 0 && parents.any(|it| behind.contains(&it.uid));
                let loss = (self.has_archived_loss(shard)).then(|| Err(Loss::NotAccepted.into()));
                let gap = loss.or_else(|| {
                    let why = || Err("the catalog does not show it as open yet".to_owned().into());
                    may_be_handed_over(stream, shard, &spans).then(why)
                });
                let span = match self.reported.get(&shard.uid).or(gap.as_ref()) {
                    None => match &shard.archive {
                        Some(archive) => archived_span(*archive, &previous),
                        None => previous,
                    },
                    Some(Ok(span)) if !follows_gap => with_later_start(span, &previous),
                    Some(answer) => {
                        if let (None, Err(error)) = (&reason, answer) {
                            let id = shard.id;
                            let name = &stream.name;
                            reason = Some(format!("{id} of the stream {name}: {error}"));
                        }
                        behind.insert(shard.uid);
                        let waits = answer
                            .as_ref()
                            .is_err_and(|it| it.loss == Some(Loss::NotAccepted));
                        ShardEnd {
                            has_diverged: previous.has_diverged || waits,
                            ..previous
                        }
                    }
                };
                spans.insert(shard.uid, span);
            }
        }
        let streams = backed_up_streams(catalog).filter(|it| !it.name.is_internal());
        let mut with_records = streams.flat_map(|it| it.shards.values());
        if with_records.any(|shard| behind.contains(&shard.uid)) {
            self.hold_back_positions(catalog, &mut spans);
        }
        (spans, behind, reason)
    }

    /// Gives the internal shards their previous spans, whose checkpoints name only records that the previous point had.
    fn hold_back_positions(&self, catalog: &Snapshot, spans: &mut BTreeMap<ShardUid, ShardEnd>) {
        let internal = backed_up_streams(catalog).filter(|it| it.name.is_internal());
        for shard in internal.flat_map(|it| it.shards.values()) {
            // A rewind has set the chunks of the previous span aside.
            if let Some(Ok(reported)) = self.reported.get(&shard.uid)
                && reported.rewind.is_none()
            {
                let mut span = self.previous.get(&shard.uid).cloned().unwrap_or_default();
                span.has_diverged = false;
                spans.insert(shard.uid, span);
            }
        }
    }
}

/// Whether gateways may put records into `child`, which no round asks yet. `spans` has those of its parents.
fn may_be_handed_over(
    stream: &Stream,
    child: &Shard,
    spans: &BTreeMap<ShardUid, ShardEnd>,
) -> bool {
    let mut parents = child.parents().filter_map(|id| stream.shards.get(&id));
    child.status == ShardStatus::Creating
        && child.has_final_creation_time()
        && parents.all(|parent| spans.get(&parent.uid).is_some_and(|it| it.is_closed))
}

/// An archive has no checksum, and may end in entries without records. So the span keeps its end.
fn archived_span(archive: Archive, previous: &ShardEnd) -> ShardEnd {
    let mut span = with_later_start(&archive.to_end(), previous);
    let ends = span.start_index + 1..=span.end_index;
    if has_same_last_record(previous, &span) && ends.contains(&previous.end_index) {
        span.end_index = previous.end_index;
        span.last_checksum = previous.last_checksum;
    }
    span
}

/// A new leader may know an earlier start, but the collector may have deleted what is before the later one.
fn with_later_start(span: &ShardEnd, previous: &ShardEnd) -> ShardEnd {
    // The other history may have been trimmed further.
    if let Some(new) = span.rewind {
        let earlier = previous.rewind.map_or(u64::MAX, |it| it.start_index);
        let start_index = new.start_index.min(earlier);
        let rewind = Some(Rewind { start_index, ..new });
        return ShardEnd {
            rewind,
            ..span.clone()
        };
    }
    ShardEnd {
        rewind: previous.rewind,
        start_index: span.start_index.max(previous.start_index),
        start_ordinal: span.start_ordinal.max(previous.start_ordinal),
        expired_before: span.expired_before.max(previous.expired_before),
        ..span.clone()
    }
}

pub(super) fn backed_up_streams(catalog: &Snapshot) -> impl Iterator<Item = &Stream> {
    let streams = catalog.streams.values().map(|stream| &**stream);
    streams.filter(|stream| stream.status != StreamStatus::Deleting)
}

/// The shards of `before` that have expired or were deleted with their stream. That `after` lacks a shard is no proof of either:
/// `is_deleted` must confirm it for a stream, and the time for a closed shard.
pub fn deleted_shards(
    before: &Snapshot,
    after: &Snapshot,
    now: Timestamp,
    is_deleted: impl Fn(StreamUid) -> bool,
) -> Vec<ShardUid> {
    let mut deleted = Vec::new();
    for stream in backed_up_streams(before) {
        let current = after.streams.get(&stream.name);
        let shards = stream.shards.values();
        match current.filter(|it| it.uid == stream.uid && it.status != StreamStatus::Deleting) {
            Some(current) => {
                let hours = stream.retention_hours.min(current.retention_hours);
                let horizon = crate::retention::trim_horizon(now, hours);
                let gone = shards.filter(|shard| !current.shards.contains_key(&shard.id));
                let expired = gone.filter(|it| it.closed_at().is_some_and(|at| at < horizon));
                deleted.extend(expired.map(|shard| shard.uid));
            }
            None if is_deleted(stream.uid) => deleted.extend(shards.map(|shard| shard.uid)),
            None => {}
        }
    }
    deleted
}
