//! Reads discarded records from their stream again, in the order of shards and sequence numbers.

use std::collections::{BTreeSet, VecDeque};
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use anabranch_client::{CallError, Position, ShardEvent};
use anabranch_crds::DesiredPipe;
use anabranch_pipe_api::dead_letters::discard_id;
use anabranch_pipes_records::{RecordError, Source};
use anabranch_wire::Text;
use anabranch_wire::shapes::{Record, StreamDescriptionSummary};
use futures_util::stream::{BoxStream, empty, try_unfold};
use futures_util::{StreamExt as _, TryStreamExt as _};
use tokio::time::timeout;

use crate::dead_letters::{DeadLetter, Stage};
use crate::model::intake::{Decoded, Intake};
use crate::run::services::{Reading, Services, ShardEvents};
use crate::state::discarded_range::{DiscardedRange, StoredRange};
use crate::state::pipe_state::PipeState;
use crate::state::stored::input_key;

/// After this time without a record, the server is asked whether the shard has any left.
const SILENCE: Duration = Duration::from_secs(2);
/// A shard that has records left, and sends none for this many times [`SILENCE`], has failed.
const SILENCES_MAX: u32 = 60;

/// A record of the stream.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct RecordPlace {
    pub shard: Text,
    pub sequence_number: Text,
}

/// A discarded user record.
#[derive(Debug)]
pub(crate) struct Recalled {
    pub letter: DeadLetter,
    pub error: String,
}

/// The discarded records of a pipe in its present stream. It is `None` if the pipe has no such ranges.
pub(crate) struct Discards(Option<Loaded>);

struct Loaded {
    /// In the order of their first records.
    ranges: Vec<DiscardedRange>,
    services: Arc<dyn Services>,
    intake: Arc<Intake>,
    source: Source,
    stream: String,
    /// A record that has arrived before this time may have expired.
    horizon: i64,
}

/// The retention of a stream, in milliseconds.
pub(super) fn retention(summary: &StreamDescriptionSummary) -> i64 {
    i64::from(summary.retention_period_hours) * 3_600_000
}

impl Discards {
    /// Reads the ranges from the time `since` on. An unreadable one is an error, because a replay would mark it as handled.
    /// `services` has the stream that the pipe reads.
    pub(crate) async fn load(
        state: &PipeState,
        pipe: &DesiredPipe,
        services: &Arc<dyn Services>,
        intake: &Arc<Intake>,
        since: i64,
    ) -> Result<Self, String> {
        let stored = StoredRange::all(state, &pipe.name).await.map_err(failure)?;
        let wanted = stored.into_iter().filter(|it| it.time >= since);
        let ranges: Result<Vec<_>, _> = wanted.map(|it| it.range).collect();
        let mut ranges = ranges.map_err(|error| error.to_string())?;
        if ranges.is_empty() {
            return Ok(Self(None));
        }
        let summary = services.summary(&pipe.stream).await.map_err(failure)?;
        let listed = services.shards(&pipe.stream).await.map_err(failure)?;
        let shards: BTreeSet<_> = listed.iter().map(|it| it.shard_id.as_str()).collect();
        let stream = input_key(pipe, &summary);

        ranges.retain(|range| range.stream == stream && shards.contains(range.shard.as_str()));
        ranges.sort_by(|a, b| (&a.shard, &a.first).cmp(&(&b.shard, &b.first)));
        Ok(Self(Some(Loaded {
            ranges,
            services: Arc::clone(services),
            intake: Arc::clone(intake),
            source: Source::new(pipe, &summary),
            stream: pipe.stream.clone(),
            horizon: services.server_now() - retention(&summary),
        })))
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_none()
    }

    /// The records from `start` on that were discarded within `time`, and that the stream still has.
    pub(crate) fn read(
        &self,
        time: &Range<i64>,
        start: Option<RecordPlace>,
    ) -> BoxStream<'_, Result<Recalled, String>> {
        let Some(loaded) = &self.0 else {
            return empty().boxed();
        };
        let is_wanted = |range: &&DiscardedRange| {
            let ends_before = |start: &RecordPlace| {
                (&range.shard, &range.last.sequence_number) < (&start.shard, &start.sequence_number)
            };
            time.contains(&range.time) && !start.as_ref().is_some_and(ends_before)
        };
        let recall = Recall {
            loaded,
            ahead: loaded.ranges.iter().filter(is_wanted).collect(),
            begun: Vec::new(),
            start,
            cursor: None,
            found: VecDeque::new(),
        };
        let records = try_unfold(recall, |mut recall| async move {
            Ok(recall.next().await?.map(|found| (found, recall)))
        });
        records.map_err(failure).boxed()
    }
}

#[expect(clippy::needless_pass_by_value, reason = "it is passed to `map_err`")]
fn failure(error: CallError) -> String {
    format!("cannot read the discarded records: {error}")
}

/// The state of [`Discards::read`]. Ranges can overlap, because a crash can discard a record twice.
struct Recall<'a> {
    loaded: &'a Loaded,
    /// The ranges that begin behind the last record that was read.
    ahead: VecDeque<&'a DiscardedRange>,
    /// The ranges that continue behind that record, each with the serial of its next part.
    begun: Vec<(&'a DiscardedRange, u64)>,
    start: Option<RecordPlace>,
    cursor: Option<Cursor>,
    found: VecDeque<Recalled>,
}

/// Reads one shard.
struct Cursor {
    shard: Text,
    events: ShardEvents,
    records: VecDeque<Record>,
    /// Where the record behind `records` is.
    position: Position,
}

impl Recall<'_> {
    async fn next(&mut self) -> Result<Option<Recalled>, CallError> {
        while self.found.is_empty() {
            let last = self.cursor.take();
            let mut cursor = match (last, self.ahead.front()) {
                (Some(cursor), _) if !self.begun.is_empty() => cursor,
                (last, Some(range)) => self.seek(last, range),
                (_, None) => break,
            };
            if let Some(record) = cursor.next(self.loaded).await? {
                // A record that was skipped for its schema stays undecoded.
                let _ = self.loaded.intake.fetch_schemas(&record.data).await;
                self.take(&cursor.shard, record);
                self.cursor = Some(cursor);
            } else {
                self.begun.clear();
                self.ahead.retain(|range| range.shard != cursor.shard);
            }
        }
        Ok(self.found.pop_front())
    }

    /// A cursor at or before the next record of `range`.
    fn seek(&self, last: Option<Cursor>, range: &DiscardedRange) -> Cursor {
        let start = self
            .start
            .as_ref()
            .filter(|start| start.shard == range.shard);
        let first = &range.first.sequence_number;
        let from = start.map_or(first, |start| first.max(&start.sequence_number));
        // Not every server takes the number of an expired record.
        let may_have_expired = range.first_arrival < self.loaded.horizon && from == first;
        let is_near = |cursor: &Cursor| {
            let has_it = cursor
                .records
                .back()
                .is_some_and(|it| it.sequence_number >= *from);
            cursor.shard == range.shard && (has_it || may_have_expired)
        };
        last.filter(is_near).unwrap_or_else(|| {
            let position = if may_have_expired {
                Position::TrimHorizon
            } else {
                Position::At(from.to_string())
            };
            let Loaded {
                services, source, ..
            } = self.loaded;
            Cursor {
                events: services.read(source, &range.shard, position.clone(), Reading::Again),
                shard: range.shard.clone(),
                records: VecDeque::new(),
                position,
            }
        })
    }

    /// Adds the discarded user records of `record` to `found`.
    fn take(&mut self, shard: &Text, record: Record) {
        let number = record.sequence_number.clone();
        let has_begun = |range: &mut &DiscardedRange| {
            range.shard == *shard && range.first.sequence_number <= number
        };
        while let Some(range) = self.ahead.pop_front_if(has_begun) {
            // A random serial makes no record a neighbour of one from another read.
            self.begun.push((range, fastrand::u64(1..u64::MAX / 2)));
        }

        let intake = &self.loaded.intake;
        let parts = if self.begun.is_empty() {
            Vec::new()
        } else {
            intake.split_all(shard, record)
        };
        for part in &parts {
            for (range, serial) in &mut self.begun {
                if part.record.is_filtered && range.passes(intake.filter_checksum) {
                    continue;
                }
                let found = self.loaded.recalled(range, part, *serial);
                *serial += u64::from(found.is_some());
                self.found.extend(found);
            }
        }
        self.begun
            .retain(|(range, _)| range.last.sequence_number > number);
    }
}

impl Loaded {
    /// `None` if no piece of `part` is in the range.
    fn recalled(&self, range: &DiscardedRange, part: &Decoded, serial: u64) -> Option<Recalled> {
        let pieces = range.pieces_of(&part.record)?;
        let mut record = part.record.clone();
        let name = format!("{}-{}-{}", record.shard, record.id(), pieces.start());
        record.serial = serial;
        if pieces != (0..=u32::MAX) {
            record.wanted_pieces.push(pieces);
        }
        let has_own_error =
            !range.has_other_errors || record.sequence_number == range.first.sequence_number;
        Some(Recalled {
            letter: DeadLetter {
                id: discard_id(&self.source.pipe, range.time, &name),
                pipe: self.source.pipe.clone(),
                stream_arn: self.source.stream_arn.clone(),
                time: range.time,
                stage: Stage {
                    is_transformed: false,
                    is_decoded: part.error.is_none() && !record.is_filtered,
                },
                records: vec![record],
            },
            error: if part.record.is_filtered {
                RecordError::Filtered.to_string()
            } else if has_own_error {
                range.error.clone()
            } else {
                format!("not kept; an earlier record got: {}", range.error)
            },
        })
    }
}

impl Cursor {
    /// `None` if the shard has no more records.
    async fn next(&mut self, loaded: &Loaded) -> Result<Option<Record>, CallError> {
        for _ in 0..SILENCES_MAX {
            if let Ok(received) = timeout(SILENCE, self.receive()).await {
                return received;
            }
            let asking = loaded
                .services
                .is_caught_up(&loaded.stream, &self.shard, &self.position);
            if asking.await? {
                return Ok(None);
            }
        }
        Err(CallError::TimedOut {
            action: "SubscribeToShard",
            after: SILENCE * SILENCES_MAX,
        })
    }

    /// Waits for a record, or for the end of the shard.
    async fn receive(&mut self) -> Result<Option<Record>, CallError> {
        while self.records.is_empty() {
            match self.events.try_next().await? {
                Some(ShardEvent::Records(records)) => self.records = records.into(),
                Some(ShardEvent::Ended { .. }) | None => return Ok(None),
                Some(_) => {}
            }
            if let Some(last) = self.records.back() {
                self.position = Position::After(last.sequence_number.to_string());
            }
        }
        Ok(self.records.pop_front())
    }
}
