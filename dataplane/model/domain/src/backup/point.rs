//! Defines the restore point, one consistent state of an installation, and the rules by which a backup round builds it.
//!
//! A round first notes the end of the internal shard, then takes the catalog, and then notes the ends of the other shards. So no
//! checkpoint is ahead of the records, and each parent is complete if its child has a record. If a shard keeps an earlier span, the
//! internal shards keep their earlier spans too.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use serde::{Deserialize, Serialize};

use super::{Claim, Loss, TailError};
use crate::catalog::{PurgeEnd, Shard, ShardStatus, Snapshot, Stream, StreamStatus};
use crate::tiering::{Archive, Rewind, ShardEnd};
use crate::{ShardUid, StreamUid, Timestamp};

/// Asks the leaders of shards to upload all their committed entries.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TailRequest {
    pub generation: u32,
    pub round: u64,
    pub shards: Vec<BackedUp>,
}

/// The part of a shard that the last restore point covers. The shard's leader compares its log with this before it uploads.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackedUp {
    pub uid: ShardUid,
    pub span: ShardEnd,
    pub is_internal: bool,
    /// An administrator has accepted the loss of the records that the log may lack.
    pub is_loss_accepted: bool,
    /// Set if the bucket has lost entries: the leader must upload again from this index.
    pub resend_from: Option<u64>,
    /// Whether the stream was ever encrypted. Only then does the leader read entries just to learn their keys.
    #[serde(default)]
    pub may_need_keys: bool,
}

/// How a log relates to its backup.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Continuity {
    /// The log has all entries of the backup.
    Continues,
    /// The log has lost entries, and no client has a position in those that follow. The backup adopts the log.
    Rewound,
    /// The log has lost entries, and new records would get their sequence numbers. The backup stays as it is.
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

    /// Compares the log that ends at `end` with its backup. `has_last_entry` says whether the log has the entry with
    /// `span.last_checksum`.
    pub fn continuity(&self, end: &ShardEnd, has_last_entry: bool) -> Continuity {
        // A lost close counts as a loss, because the children of the shard may have had records.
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

/// For each shard, the entries that the bucket has now, or why the bucket lacks some. Entries after the last record are left out.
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

/// A restore point, as it is stored in the bucket.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Point {
    pub name: PointName,
    /// The name of the catalog object.
    pub catalog: String,
    /// The span of each shard of the catalog.
    pub shards: BTreeMap<ShardUid, ShardEnd>,
    /// The shards that have the span of an earlier round. The point is partial if there are any.
    pub behind: BTreeSet<ShardUid>,
    /// The time of the newest complete point of this generation, which may be this one.
    pub complete_at: Option<Timestamp>,
    /// A lower bound of the real time, according to the clocks of the processes that hold the records. After downtime or a clock
    /// jump, it is before `name.time`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub earliest: Option<Timestamp>,
}

impl Point {
    /// The time up to which the records count as having aged. A restore treats all later time as downtime (ADR 14).
    pub fn stopped_at(&self) -> Timestamp {
        self.earliest.unwrap_or(self.name.time)
    }
}

/// The spans of the point that a round is about to write.
#[derive(Clone, Debug, Default)]
pub struct RoundSpans {
    /// The spans of the previous point.
    previous: BTreeMap<ShardUid, ShardEnd>,
    is_loss_accepted: bool,
    /// What the leaders have answered in this round.
    reported: BTreeMap<ShardUid, Result<ShardEnd, TailError>>,
}

/// The result of a round.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct FinishedSpans {
    /// The span of each shard of the catalog.
    pub spans: BTreeMap<ShardUid, ShardEnd>,
    /// The shards that keep the span of an earlier round.
    pub behind: BTreeSet<ShardUid>,
    /// The first error that has kept a shard behind.
    pub reason: Option<String>,
}

impl RoundSpans {
    /// Starts the round that follows the point `previous`.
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

    /// The shards whose leaders the round must ask for an upload. These shards are left out:
    ///
    /// * A child that is not open in the catalog counts as empty. It may get records at any time, and its parents may have been
    ///   asked before they closed.
    /// * An archived shard has all its entries in chunks.
    /// * A shard for which `is_unchanged` is true keeps its span.
    pub fn wanted<'a>(
        &self,
        streams: impl Iterator<Item = &'a Stream>,
        is_unchanged: impl Fn(&Stream, &Shard) -> bool,
    ) -> Vec<BackedUp> {
        let mut wanted = Vec::new();
        for stream in streams.filter(|stream| stream.is_serving()) {
            let with_logs = stream
                .shards
                .values()
                .filter(|shard| !is_unchanged(stream, shard))
                .filter(|shard| shard.status != ShardStatus::Creating && shard.archive.is_none());
            wanted.extend(with_logs.map(|shard| BackedUp {
                uid: shard.uid,
                span: self.previous_span(shard),
                is_internal: stream.name.is_internal(),
                is_loss_accepted: self.is_loss_accepted,
                resend_from: None,
                may_need_keys: stream.may_have_encrypted_records(stream.created),
            }));
        }
        wanted
    }

    /// Records the answers for the shards in `asked`. A shard that `report` lacks has failed.
    pub fn note(&mut self, asked: &[BackedUp], report: TailReport) {
        let mut report: BTreeMap<_, _> = report.into_iter().collect();
        for BackedUp { uid, .. } in asked {
            let silent = || Err("its leader did not respond".to_owned().into());
            let answer = report.remove(uid).unwrap_or_else(silent);
            self.reported.insert(*uid, answer);
        }
    }

    /// The streams whose logs have lost records that the backup has. `before` is the result of the previous round. A stream from
    /// there stays in the result while the upload of one of its shards fails for any reason.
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
        backed_up_streams(catalog)
            .filter(|stream| stream.shards.values().any(|shard| has_loss(stream, shard)))
            .map(|stream| stream.uid)
            .collect()
    }

    /// Whether the archive of `shard` has fewer records than the backup. A log that was rolled back to its cold range is archived
    /// without an upload, so no leader reports that loss.
    fn has_archived_loss(&self, shard: &Shard) -> bool {
        let Some((archive, span)) = shard.archive.zip(self.previous.get(&shard.uid)) else {
            return false;
        };
        !self.is_loss_accepted && archive.next_ordinal < span.next_ordinal
    }

    /// The span of `shard` in the previous point. It is empty for a new shard.
    fn previous_span(&self, shard: &Shard) -> ShardEnd {
        self.previous.get(&shard.uid).cloned().unwrap_or_default()
    }

    /// Decides the span of each shard of `catalog`.
    pub fn finish(self, catalog: &Snapshot) -> FinishedSpans {
        let mut finished = FinishedSpans::default();
        for stream in backed_up_streams(catalog) {
            // Parents have lower IDs than their children, so they are decided first.
            for shard in stream.shards.values() {
                let mut span = self.decide_span(stream, shard, &mut finished);
                if let Some(end) = stream.purge_end(shard) {
                    leave_out_purged(&mut span, end);
                }
                finished.spans.insert(shard.uid, span);
            }
        }

        let are_records_behind = backed_up_streams(catalog)
            .filter(|stream| !stream.name.is_internal())
            .flat_map(|stream| stream.shards.values())
            .any(|shard| finished.behind.contains(&shard.uid));
        if are_records_behind {
            self.hold_back_positions(catalog, &mut finished.spans);
        }
        finished
    }

    /// The span of `shard` in the new point. If the shard keeps its previous span because of a failure, `finished` notes that.
    fn decide_span(
        &self,
        stream: &Stream,
        shard: &Shard,
        finished: &mut FinishedSpans,
    ) -> ShardEnd {
        let previous = self.previous_span(shard);

        // A shard enters a point only when its parents are complete there.
        let mut parents = shard.parents().filter_map(|id| stream.shards.get(&id));
        let follows_gap =
            previous.end_index == 0 && parents.any(|parent| finished.behind.contains(&parent.uid));

        // These failures concern shards whose leaders were not asked.
        let unreported_failure = if self.has_archived_loss(shard) {
            Some(Err(Loss::NotAccepted.into()))
        } else if may_be_handed_over(stream, shard, &finished.spans) {
            Some(Err("the catalog does not show it as open yet"
                .to_owned()
                .into()))
        } else {
            None
        };

        match self
            .reported
            .get(&shard.uid)
            .or(unreported_failure.as_ref())
        {
            None => match &shard.archive {
                Some(archive) => archived_span(*archive, &previous),
                None => previous,
            },
            Some(Ok(span)) if !follows_gap => with_later_start(span, &previous),
            Some(answer) => {
                finished.behind.insert(shard.uid);
                if let (None, Err(error)) = (&finished.reason, answer) {
                    finished.reason = Some(format!(
                        "{} of the stream {}: {error}",
                        shard.id, stream.name
                    ));
                }
                let awaits_acceptance = answer
                    .as_ref()
                    .is_err_and(|error| error.loss == Some(Loss::NotAccepted));
                ShardEnd {
                    has_diverged: previous.has_diverged || awaits_acceptance,
                    ..previous
                }
            }
        }
    }

    /// Resets the internal shards to their previous spans, so that no consumer checkpoint is ahead of the backed-up records.
    fn hold_back_positions(&self, catalog: &Snapshot, spans: &mut BTreeMap<ShardUid, ShardEnd>) {
        let internal = backed_up_streams(catalog).filter(|stream| stream.name.is_internal());
        for shard in internal.flat_map(|stream| stream.shards.values()) {
            // A shard that was rewound cannot go back, because the rewind has set the chunks of its previous span aside.
            if let Some(Ok(reported)) = self.reported.get(&shard.uid)
                && reported.rewind.is_none()
            {
                let mut span = self.previous_span(shard);
                span.has_diverged = false;
                spans.insert(shard.uid, span);
            }
        }
    }
}

/// A round does not ask every shard, and a leader may not have carried out the purge yet.
fn leave_out_purged(span: &mut ShardEnd, end: PurgeEnd) {
    // Only the leader knows whether later records have taken the purged positions.
    if span.last_arrival > end.last_arrival {
        return;
    }
    span.start_index = span.start_index.max(end.log_index.min(span.end_index));
    span.start_ordinal = span.start_ordinal.max(end.ordinal.min(span.next_ordinal));
}

/// Whether gateways may already put records into `child`, although the catalog does not show it as open and so no round asks its
/// leader. `spans` must have the spans of its parents.
fn may_be_handed_over(
    stream: &Stream,
    child: &Shard,
    spans: &BTreeMap<ShardUid, ShardEnd>,
) -> bool {
    let mut parents = child.parents().filter_map(|id| stream.shards.get(&id));
    child.status == ShardStatus::Creating
        && child.has_final_creation_time()
        && parents.all(|parent| spans.get(&parent.uid).is_some_and(|span| span.is_closed))
}

/// The span of an archived shard. An archive has no checksum, and may end in entries without records. So the span keeps its
/// previous end and checksum if the archive has the same last record.
fn archived_span(archive: Archive, previous: &ShardEnd) -> ShardEnd {
    let mut span = with_later_start(&archive.to_end(), previous);
    let ends = span.start_index + 1..=span.end_index;
    if has_same_last_record(previous, &span) && ends.contains(&previous.end_index) {
        span.end_index = previous.end_index;
        span.last_checksum = previous.last_checksum;
    }
    span
}

/// `span`, with a start that is not before that of `previous`. A new leader may know an earlier start, but the garbage collector
/// may have deleted the entries before the later one.
fn with_later_start(span: &ShardEnd, previous: &ShardEnd) -> ShardEnd {
    // After a rewind the log has another history. The previous start says nothing about it, and may be further on.
    if let Some(new) = span.rewind {
        let earlier = previous
            .rewind
            .map_or(u64::MAX, |rewind| rewind.start_index);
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

/// All streams except those that are being deleted.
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
        match current
            .filter(|current| current.uid == stream.uid && current.status != StreamStatus::Deleting)
        {
            Some(current) => {
                let hours = stream.retention_hours.min(current.retention_hours);
                let horizon = crate::retention::trim_horizon(now, hours);
                let gone = shards.filter(|shard| !current.shards.contains_key(&shard.id));
                let expired =
                    gone.filter(|shard| shard.closed_at().is_some_and(|closed| closed < horizon));
                deleted.extend(expired.map(|shard| shard.uid));
            }
            None if is_deleted(stream.uid) => deleted.extend(shards.map(|shard| shard.uid)),
            None => {}
        }
    }
    deleted
}
