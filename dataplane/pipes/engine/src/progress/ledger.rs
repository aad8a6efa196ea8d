//! Keeps all that a pipe stores about its progress, and knows what has changed since the last write. Pure.
//!
//! **Invariant:** the changes of one moment are stored in one write. So the stored positions and the stored plan always fit, and
//! each delivered or expired record is in the stored counts once. No stored position passes a discarded record without its range.

use std::collections::BTreeMap;
use std::ops::Range;

use anabranch_domain::SequenceNumber;
use anabranch_pipe_api::pipe_state::{DISCARDED, FILES, PipeEntries};
use anabranch_pipes_records::{Checkpoint, RunKind, UserRecord};
use anabranch_wire::Text;
use anabranch_wire::lease::Lease as ShardPosition;
use serde_json::{Value, json};

use crate::progress::shard::Progress;
use crate::state::discarded_range::{Discard, OpenRange};
use crate::state::stored::{
    Confirmed, LaneMarks, Plan, PositionBuilder, ShareTotals, StoredPosition, UnconfirmedBatch,
};

/// The states of windows in one write. The server takes 16 MiB.
const STATE_BYTES_MAX: usize = 4 << 20;
/// The unconfirmed batches that a shard remembers. The commit of an earlier worker can arrive after the next one has started.
const UNCONFIRMED_MAX: usize = 8;

#[derive(Debug)]
pub(crate) struct Ledger {
    builder: PositionBuilder,
    shards: BTreeMap<Text, ShardLedger>,
    /// Counts the changes.
    version: u64,
    plan: Option<Plan>,
    /// The version of the last change of the plan, if that change is not stored.
    plan_changed: Option<u64>,
    /// Other entries that are not stored yet.
    entries: BTreeMap<String, PendingEntry>,
    /// False before the first shards are opened, and from the end of a shard until its children are.
    has_all_shards: bool,
    kind: RunKind,
    /// The counts of the share when the run began, and the records that were delivered or have expired since.
    totals: ShareTotals,
}

#[derive(Debug)]
struct PendingEntry {
    value: Value,
    /// The version of the change that set the value.
    version: u64,
    /// The size of the value as JSON.
    bytes: usize,
}

/// A record that was read from a shard.
#[derive(Debug)]
pub(crate) struct ReadRecord {
    pub(crate) sequence_number: Text,
    /// How many of its user records are on their way to the target.
    pub(crate) user_records: usize,
}

#[derive(Debug)]
struct ShardLedger {
    /// The checkpoint before the first record.
    start: &'static str,
    progress: Progress,
    lanes: Vec<LaneMarks>,
    confirmed: Option<Confirmed>,
    unconfirmed: Vec<UnconfirmedBatch>,
    /// Whether the ordinals give the number of records that were sent since the stored `confirmed`.
    counts_by_ordinals: bool,
    /// The ordinals that are counted as expired. The ranges do not overlap.
    expired: Vec<Range<u64>>,
    /// The range that the next discarded record may join.
    discarding: Option<OpenRange>,
    is_ended: bool,
    /// The ordinal of the next record. Ordinals count the records of a shard without gaps.
    next_ordinal: Option<u64>,
    /// The version of the last change, if that is not stored.
    changed: Option<u64>,
}

/// Where a shard continues.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Resume {
    /// All records up to this one are finished.
    pub(crate) position: Option<Text>,
    pub(crate) lanes: Vec<LaneMarks>,
    pub(crate) confirmed: Option<Confirmed>,
    pub(crate) is_ended: bool,
}

/// What a target that stores checkpoints says about a shard.
#[derive(Clone, Debug)]
pub(crate) struct InTarget {
    pub(crate) checkpoint: Option<Checkpoint>,
    /// See [`Confirmed::target`].
    pub(crate) target: u32,
}

impl Resume {
    /// The stored position wins if it is later, because filtered records and dead letters never reach the target. But if
    /// the target has lost what it confirmed, as after a failover, its own checkpoint wins.
    pub(crate) fn of(
        stored: Option<&StoredPosition>,
        lanes: usize,
        in_target: Option<InTarget>,
    ) -> Self {
        let marks = stored.map(|stored| stored.lanes.clone());
        let mut resume = Self {
            position: stored.and_then(StoredPosition::sequence_number),
            // With another `parallelism`, the keys are in other lanes.
            lanes: marks
                .filter(|marks| marks.len() == lanes)
                .unwrap_or_else(|| vec![LaneMarks::default(); lanes]),
            confirmed: None,
            is_ended: stored.is_some_and(StoredPosition::is_ended),
        };
        let Some(InTarget { checkpoint, target }) = in_target else {
            return resume;
        };

        let confirmed = stored.and_then(|stored| stored.confirmed.as_ref());
        if confirmed.is_some_and(|confirmed| confirmed.is_lost(checkpoint.as_ref(), target)) {
            resume = Self::of(None, lanes, None);
        }

        for lane in &mut resume.lanes {
            lane.done = lane.done.take().max(checkpoint.clone());
        }
        if let Some(whole) = checkpoint
            .as_ref()
            .filter(|checkpoint| checkpoint.within.is_none())
        {
            resume.position = resume.position.max(Some(whole.sequence_number.clone()));
        }
        resume.confirmed = checkpoint.map(|at| Confirmed { at, target });
        resume
    }

    /// The checkpoint from which the shard is read. `None`: the start of the pipe.
    pub(crate) fn floor(&self) -> Option<Checkpoint> {
        let slowest = self.lanes.iter().map(|lane| lane.done.clone()).min();
        let position = self.position.clone().map(Checkpoint::after);
        position.max(slowest.flatten())
    }
}

impl Ledger {
    pub(crate) fn new(builder: PositionBuilder, plan: Option<Plan>) -> Self {
        Self {
            builder,
            shards: BTreeMap::new(),
            version: 0,
            plan,
            plan_changed: None,
            entries: BTreeMap::new(),
            has_all_shards: false,
            kind: RunKind::Live,
            totals: ShareTotals::default(),
        }
    }

    pub(crate) fn of_replay(builder: PositionBuilder, plan: Option<Plan>) -> Self {
        Self {
            kind: RunKind::Replay,
            ..Self::new(builder, plan)
        }
    }

    /// Continues from the counts that are stored with the positions.
    pub(crate) fn count_from(&mut self, totals: ShareTotals) {
        self.totals = totals;
    }

    /// Starts to follow a shard. Its entry is written only if it differs from `stored`.
    pub(crate) fn open(
        &mut self,
        shard: &Text,
        start: &'static str,
        resume: Resume,
        stored: Option<&StoredPosition>,
    ) {
        let next_ordinal = resume.floor().and_then(|floor| {
            Some(ordinal(&floor.sequence_number)? + u64::from(floor.within.is_none()))
        });
        let mut unconfirmed = stored.map(|it| it.unconfirmed.clone()).unwrap_or_default();
        let in_target = resume.confirmed.as_ref().map(|confirmed| &confirmed.at);
        let noted = unconfirmed
            .iter()
            .find(|batch| Some(&batch.end) == in_target);
        let without_gaps = stored.filter(|it| it.counts_by_ordinals);
        let by_ordinals = || ordinals_since(without_gaps?.confirmed.as_ref(), in_target?);
        if let Some(records) = noted.map(|batch| batch.records).or_else(by_ordinals) {
            self.count_delivered(records);
            unconfirmed.clear();
        }
        let mut opened = ShardLedger {
            start,
            next_ordinal,
            progress: Progress::after(resume.position),
            lanes: resume.lanes,
            confirmed: resume.confirmed,
            unconfirmed,
            counts_by_ordinals: without_gaps.is_some(),
            expired: stored.map(|it| it.expired.clone()).unwrap_or_default(),
            discarding: None,
            is_ended: false,
            changed: None,
        };

        let entry = opened.entry(&self.builder, shard);
        if stored.is_none_or(|stored| !stored.has_same_progress(&entry)) {
            self.version += 1;
            opened.changed = Some(self.version);
        }
        self.shards.insert(shard.clone(), opened);
    }

    /// Notes records that were read.
    pub(crate) fn read(&mut self, shard: &Text, records: Vec<ReadRecord>) {
        if let Some((ledger, last)) = self.shards.get_mut(shard).zip(records.last()) {
            ledger.next_ordinal = ordinal(&last.sequence_number).map(|last| last + 1);
        }
        self.move_position(shard, |progress| {
            for record in records {
                progress.add(record.sequence_number, record.user_records);
            }
        });
    }

    /// Counts the records with the ordinals of `gap` as expired. Returns how many of them no earlier run has counted.
    pub(crate) fn expire(&mut self, shard: &Text, gap: Range<u64>) -> u64 {
        let mut count = 0;
        self.change(shard, |shard| count = shard.expire(gap));
        self.totals.records.expired += count;
        count
    }

    /// Counts a shard that has expired with an unknown number of records.
    pub(crate) fn expire_shard(&mut self) {
        self.totals.records.expired += 1;
    }

    /// Notes that all records of a shard were read that arrived before `time`.
    pub(crate) fn read_until(&mut self, shard: &Text, time: i64) {
        if let Some(shard) = self.shards.get_mut(shard) {
            shard.progress.read_until(time);
        }
    }

    /// Notes that a shard had no children at `time`.
    pub(crate) fn was_open_at(&mut self, shard: &Text, time: i64) {
        if let Some(shard) = self.shards.get_mut(shard) {
            shard.progress.was_open_at(time);
        }
    }

    /// Notes that each shard of the stream is open here, is finished, or waits for one that is open.
    pub(crate) fn opened_all(&mut self) {
        self.has_all_shards = true;
    }

    /// Whether the positions of `changes` cover each record that has been read.
    pub(crate) fn ends_with(&self, changes: &Changes) -> bool {
        self.version == changes.version && !self.has_unfinished_records()
    }

    pub(crate) fn has_unfinished_records(&self) -> bool {
        let mut shards = self.shards.values();
        shards.any(|shard| !shard.progress.is_finished())
    }

    /// The time before which the records of all shards are finished, if it is known.
    pub(crate) fn finished_until(&self) -> Option<i64> {
        let open = self.shards.values().filter(|shard| !shard.is_ended);
        let earliest = open.map(|shard| shard.progress.finished_until()).min();
        earliest.flatten().filter(|_| self.has_all_shards)
    }

    pub(crate) fn next_ordinal(&self, shard: &Text) -> Option<u64> {
        self.shards.get(shard)?.next_ordinal
    }

    /// Notes that the records before `ordinal` are not the pipe's.
    pub(crate) fn expect(&mut self, shard: &Text, ordinal: Option<u64>) {
        if let Some(shard) = self.shards.get_mut(shard) {
            shard.next_ordinal = shard.next_ordinal.max(ordinal);
        }
    }

    /// Notes that `count` user records take the place of one. With 0, it is dropped or dead-lettered.
    pub(crate) fn replace(&mut self, record: &UserRecord, count: usize) {
        self.move_position(&record.shard, |progress| {
            progress.replace(&record.sequence_number, count);
        });
    }

    /// Adds a record to the ranges of discarded records, before it is finished. Returns whether it begins a range.
    pub(crate) fn discard(&mut self, record: &UserRecord, discard: &Discard<'_>) -> bool {
        let Some(shard) = self.shards.get_mut(&record.shard) else {
            return false;
        };
        let open = shard.discarding.take();
        let extended = open.and_then(|open| open.extended(record, discard));
        let is_new = extended.is_none();
        let open = extended.unwrap_or_else(|| OpenRange::new(&self.builder, record, discard));
        let key = open.key.clone();
        let range = json!(open.range);
        shard.discarding = Some(open);
        self.set(key, range);
        is_new
    }

    /// Notes that the target has taken records of a lane. They are `is_in_order` if no record before them is left in the lane.
    /// `target` is set if the target stores checkpoints.
    pub(crate) fn delivered(
        &mut self,
        lane: usize,
        records: &[UserRecord],
        is_in_order: bool,
        target: Option<u32>,
    ) {
        self.count_delivered(records.len() as u64);
        for of_shard in records.chunk_by(|a, b| a.shard == b.shard) {
            let last = &of_shard[of_shard.len() - 1];
            self.change(&last.shard, |shard| {
                for record in of_shard {
                    shard.progress.replace(&record.sequence_number, 0);
                }
                if is_in_order {
                    shard.lanes[lane].done = Some(last.checkpoint());
                }
                let at = last.checkpoint();
                shard.confirmed = target.map(|target| Confirmed { at, target });
                shard.unconfirmed.clear();
            });
        }
    }

    fn count_delivered(&mut self, records: u64) {
        match self.kind {
            RunKind::Live => self.totals.records.delivered += records,
            RunKind::Replay => self.totals.replayed += records,
        }
    }

    /// Notes a batch that a target with checkpoints is about to get. If it takes the batch, no later run reads these records,
    /// but one may have to count them. Returns whether the ledger must be stored first. That is rare if the target gets one record
    /// for each ordinal.
    #[must_use]
    pub(crate) fn committing(&mut self, records: &[UserRecord]) -> bool {
        let Some(last) = records.last() else {
            return false;
        };
        let batch = UnconfirmedBatch {
            end: last.checkpoint(),
            records: records.len() as u64,
        };
        if let Some(shard) = self.shards.get(&last.shard)
            && shard.unconfirmed.is_empty()
            && records.iter().all(|it| (it.part, it.piece) == (0, 0))
            && ordinals_since(shard.confirmed.as_ref(), &batch.end) == Some(batch.records)
        {
            let must_store = !shard.counts_by_ordinals;
            if must_store {
                self.change(&last.shard, |shard| shard.counts_by_ordinals = true);
            }
            // A discarded part leaves no gap in the ordinals, and the checkpoint of the target passes it.
            return must_store || self.entries.keys().any(|key| key.starts_with(DISCARDED));
        }
        self.change(&last.shard, |shard| {
            shard.counts_by_ordinals = false;
            shard.unconfirmed.retain(|earlier| earlier.end != batch.end);
            shard.unconfirmed.insert(0, batch);
            shard.unconfirmed.truncate(UNCONFIRMED_MAX);
        });
        true
    }

    /// Notes that a lane has dead-lettered `record`, and has no record before it left.
    pub(crate) fn passed(&mut self, lane: usize, record: &UserRecord) {
        let done = Some(record.checkpoint());
        self.change(&record.shard, |shard| shard.lanes[lane].done = done);
    }

    /// Notes the end of the batch that a lane is about to send.
    pub(crate) fn sending(&mut self, shard: &Text, lane: usize, end: Option<Checkpoint>) {
        let known = self.shards.get(shard);
        if known.is_some_and(|known| known.lanes[lane].sending != end) {
            self.change(shard, |shard| shard.lanes[lane].sending = end);
        }
    }

    /// Takes the stored plan of this worker's shards. Returns it if it `is_current`, and removes it otherwise.
    pub(crate) fn take_over(&mut self, plan: Option<Plan>, is_current: bool) -> Option<Plan> {
        self.plan.clone_from(&plan);
        self.plan_changed = None;
        let plan = plan.filter(|_| is_current);
        self.set_plan(plan.clone());
        plan
    }

    pub(crate) fn has_plan(&self) -> bool {
        self.plan.is_some()
    }

    /// Marks a user record as the last one of its record if those behind it are dropped or dead-lettered.
    pub(crate) fn mark_last(&self, records: &mut [UserRecord]) {
        for of_record in records.chunk_by_mut(UserRecord::is_followed_by) {
            let count = of_record.len();
            if let Some(last) = of_record.last_mut().filter(|last| !last.is_last) {
                let shard = self.shards.get(&last.shard);
                last.is_last =
                    shard.is_some_and(|shard| shard.progress.left(&last.sequence_number) == count);
            }
        }
    }

    pub(crate) fn set_plan(&mut self, plan: Option<Plan>) {
        if self.plan != plan {
            self.version += 1;
            self.plan = plan;
            self.plan_changed = Some(self.version);
        }
    }

    /// Notes that a closed shard is processed. Returns false, and changes nothing, if a record is left.
    pub(crate) fn end(&mut self, shard: &Text) -> bool {
        let known = self.shards.get(shard);
        let is_finished = known.is_some_and(|known| known.progress.is_finished());
        if is_finished {
            self.has_all_shards = false;
            self.change(shard, |shard| shard.is_ended = true);
        }
        is_finished
    }

    /// Sets any other entry. `null` removes it.
    pub(crate) fn set(&mut self, key: String, value: Value) {
        self.version += 1;
        let bytes = value.to_string().len();
        self.entries.insert(
            key,
            PendingEntry {
                value,
                version: self.version,
                bytes,
            },
        );
    }

    pub(crate) fn version(&self) -> u64 {
        self.version
    }

    /// The next write, if a change up to the version `needed` is not stored.
    pub(crate) fn changes(&self, needed: u64) -> Option<Changes> {
        let shards = self
            .shards
            .iter()
            .filter(|(_, shard)| shard.changed.is_some());
        let is_needed = self.plan_changed.is_some()
            || shards.clone().next().is_some()
            || self.entries.values().any(|entry| entry.version <= needed);
        if !is_needed {
            return None;
        }

        let mut entries = PipeEntries::new();
        for (id, shard) in shards {
            let entry = json!(shard.entry(&self.builder, id));
            entries.insert(self.builder.entry_name(id), entry);
        }
        if self.plan_changed.is_some() {
            entries.insert(format!("{FILES}{}", self.builder.pipe), json!(self.plan));
        }
        // The oldest of the other entries come first, as far as one write has room for them.
        let mut others: Vec<_> = self.entries.iter().collect();
        others.sort_by_key(|(_, entry)| entry.version);
        let mut total = 0;
        let mut is_complete = true;
        for (key, entry) in others {
            if total > STATE_BYTES_MAX && !key.starts_with(DISCARDED) {
                is_complete &= entry.version > needed;
                continue;
            }
            total += entry.bytes;
            entries.insert(key.clone(), entry.value.clone());
        }
        Some(Changes {
            entries,
            totals: self.totals,
            version: self.version,
            is_complete,
        })
    }

    /// Notes that a write has succeeded. What has changed again since stays changed.
    pub(crate) fn stored(&mut self, changes: &Changes) {
        let is_later = |version: &u64| *version > changes.version;
        self.plan_changed = self.plan_changed.filter(is_later);
        self.shards.retain(|_, shard| {
            shard.changed = shard.changed.filter(is_later);
            shard.changed.is_some() || !shard.is_ended
        });
        self.entries
            .retain(|key, entry| is_later(&entry.version) || !changes.entries.contains_key(key));
    }

    fn change(&mut self, shard: &Text, change: impl FnOnce(&mut ShardLedger)) {
        if let Some(shard) = self.shards.get_mut(shard) {
            change(shard);
            self.version += 1;
            shard.changed = Some(self.version);
        }
    }

    /// Changes the progress of a shard. That counts as a change only if the position moves.
    fn move_position(&mut self, shard: &Text, change: impl FnOnce(&mut Progress)) {
        if let Some(shard) = self.shards.get_mut(shard) {
            let before = shard.progress.position().cloned();
            change(&mut shard.progress);
            if shard.progress.position() != before.as_ref() {
                self.version += 1;
                shard.changed = Some(self.version);
            }
        }
    }
}

fn ordinal(sequence_number: &str) -> Option<u64> {
    let number = sequence_number.parse::<SequenceNumber>();
    number.ok().map(|number| number.ordinal())
}

/// By how many ordinals `end` is ahead of `confirmed`, if it is.
fn ordinals_since(confirmed: Option<&Confirmed>, end: &Checkpoint) -> Option<u64> {
    let start = ordinal(&confirmed?.at.sequence_number)?;
    let count = ordinal(&end.sequence_number)?.checked_sub(start)?;
    (count > 0).then_some(count)
}

/// One write.
#[derive(Debug)]
pub(crate) struct Changes {
    pub(crate) entries: PipeEntries,
    pub(crate) totals: ShareTotals,
    version: u64,
    /// Whether it has all changes that were asked for.
    pub(crate) is_complete: bool,
}

impl ShardLedger {
    fn expire(&mut self, gap: Range<u64>) -> u64 {
        let Range { start, end } = gap;
        let mut count = end - start;
        let mut merged = gap;
        let touches = |known: &mut Range<u64>| known.start <= end && start <= known.end;
        for known in self.expired.extract_if(.., touches) {
            let overlap = known.end.min(end).saturating_sub(known.start.max(start));
            count = count.saturating_sub(overlap);
            merged = merged.start.min(known.start)..merged.end.max(known.end);
        }
        self.expired.push(merged);
        self.expired = self.expired_behind_position();
        self.next_ordinal = self.next_ordinal.max(Some(end));
        count
    }

    /// The gaps that the next run would find again.
    fn expired_behind_position(&self) -> Vec<Range<u64>> {
        let passed = || ordinal(self.progress.position()?);
        let behind = self.expired.iter().filter(|gap| Some(gap.end) > passed());
        behind.cloned().collect()
    }

    fn entry(&self, builder: &PositionBuilder, shard: &str) -> StoredPosition {
        let position = self.progress.position();
        let checkpoint = match position {
            _ if self.is_ended => ShardPosition::SHARD_END,
            Some(number) => number.as_str(),
            None => self.start,
        };

        let position = position.cloned().map(Checkpoint::after);
        let ahead = |mark: &Option<Checkpoint>| mark.clone().filter(|_| *mark > position);
        let mut lanes: Vec<_> = self
            .lanes
            .iter()
            .map(|lane| LaneMarks {
                done: ahead(&lane.done),
                sending: ahead(&lane.sending),
            })
            .collect();
        if self.is_ended || lanes.iter().all(|lane| *lane == LaneMarks::default()) {
            lanes.clear();
        }
        StoredPosition {
            position: builder.position(shard, checkpoint),
            last_record: position.filter(|_| self.is_ended),
            lanes,
            confirmed: self.confirmed.clone(),
            unconfirmed: self.unconfirmed.clone(),
            counts_by_ordinals: self.counts_by_ordinals,
            expired: self.expired_behind_position(),
        }
    }
}

#[cfg(test)]
mod tests {
    use anabranch_domain::{ShardId, Timestamp};

    use super::*;

    fn builder() -> PositionBuilder {
        PositionBuilder {
            pipe: "p".to_owned(),
            worker: "w".to_owned(),
            stream: "0:s:0".to_owned(),
        }
    }

    #[test]
    fn a_gap_that_the_next_run_finds_again_counts_once() {
        let shard = Text::from("shard");
        let mut stored = None;
        for (gap, expected) in [(5..9, 4), (5..9, 0), (12..13, 1), (3..15, 7), (3..15, 0)] {
            let mut ledger = Ledger::new(builder(), None);
            ledger.open(&shard, "", Resume::of(None, 1, None), stored.as_ref());
            assert_eq!(ledger.expire(&shard, gap), expected);
            stored = Some(ledger.shards[&shard].entry(&builder(), &shard));
        }
    }

    fn record(ordinal: u64) -> UserRecord {
        let time = Timestamp::from_secs(1_700_000_000);
        let number = SequenceNumber::record(time, ShardId::new(0).expect("valid"), ordinal, time);
        UserRecord {
            shard: "shard".into(),
            sequence_number: number.text().as_str().into(),
            is_last: true,
            ..UserRecord::default()
        }
    }

    /// The ledger of a new run, whose target has `checkpoint`.
    fn start(
        stored: Option<&StoredPosition>,
        totals: ShareTotals,
        checkpoint: Option<Checkpoint>,
    ) -> Ledger {
        let mut ledger = Ledger::new(builder(), None);
        ledger.count_from(totals);
        let in_target = InTarget {
            checkpoint,
            target: 1,
        };
        let resume = Resume::of(stored, 1, Some(in_target));
        ledger.open(&"shard".into(), "", resume, stored);
        ledger
    }

    #[test]
    fn filtered_records_do_not_count_if_the_target_is_ahead_of_a_restored_state() {
        let shard = Text::from("shard");
        let mut ledger = start(None, ShareTotals::default(), None);
        ledger.delivered(0, &[record(0), record(10)], true, Some(1));
        let stored = ledger.shards[&shard].entry(&builder(), &shard);
        let restored = start(Some(&stored), ledger.totals, Some(record(90).checkpoint()));
        assert_eq!(restored.totals.records.delivered, 2);
    }

    #[test]
    fn batches_without_gaps_need_no_write_and_still_count_after_a_crash() {
        let shard = Text::from("shard");
        let mut stored = None;
        let mut totals = ShareTotals::default();
        let mut in_target = None;
        let mut ledger = start(None, totals, None);
        for (ordinals, needs_write) in [
            (&[0, 1][..], true),
            (&[2], true),
            (&[3, 4], false),
            (&[5], false),
            // A filter has dropped a record.
            (&[6, 8], true),
            (&[9], true),
            (&[10, 11], false),
            // An aggregate has two members.
            (&[12, 12], true),
        ] {
            let batch: Vec<_> = ordinals.iter().copied().map(record).collect();
            assert_eq!(ledger.committing(&batch), needs_write, "{ordinals:?}");
            if needs_write {
                stored = Some(ledger.shards[&shard].entry(&builder(), &shard));
                totals = ledger.totals;
            }
            let before_commit = start(stored.as_ref(), totals, in_target);
            assert_eq!(before_commit.totals, ledger.totals, "{ordinals:?}");

            in_target = batch.last().map(UserRecord::checkpoint);
            ledger.delivered(0, &batch, true, Some(1));
            let after_commit = start(stored.as_ref(), totals, in_target.clone());
            assert_eq!(after_commit.totals, ledger.totals, "{ordinals:?}");
        }
    }

    #[test]
    fn a_target_that_lost_what_it_confirmed_gets_it_again() {
        let builder = builder();
        let at = |text: &str| text.parse::<Checkpoint>().ok();
        for (confirmed, (in_target, target), expected) in [
            ("50", ("50", 1), "70"),
            ("50", ("80", 1), "80"),
            ("50", ("80.3.0", 1), "80.3.0"),
            ("50", ("40", 1), "40"),
            ("50", ("40.3.0", 2), "40.3.0"),
            ("50", ("", 1), ""),
            // Another database.
            ("50", ("", 2), "70"),
            // A position without `confirmed`.
            ("", ("40", 1), "70"),
        ] {
            let stored = StoredPosition {
                position: builder.position("shard", "70"),
                lanes: Vec::new(),
                unconfirmed: Vec::new(),
                counts_by_ordinals: false,
                last_record: None,
                expired: Vec::new(),
                confirmed: at(confirmed).map(|at| Confirmed { at, target: 1 }),
            };
            let checkpoint = at(in_target);
            let resume = Resume::of(Some(&stored), 1, Some(InTarget { checkpoint, target }));
            assert_eq!(resume.floor(), at(expected), "{confirmed} {in_target}");
        }
    }
}
