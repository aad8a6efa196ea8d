//! One shard's log in memory: its first and last position, the applied state and the newest entries.
//!
//! It neither reads the disk nor waits. **Invariant:** `tail` is contiguous and ends at `last`. While the group
//! runs, it contains every entry that is not applied yet or not on disk yet.

use std::collections::VecDeque;

use anabranch_domain::shard_state::RecentAppends;
use anabranch_domain::tiering::ColdRange;
use anabranch_domain::{InitialState, ShardPhase, ShardState, ShardUid, Timestamp};
use anabranch_store::entry::{Entry, EntryKind, EntryPosition, Envelope, Position};
use anabranch_store::keys::{LogKey, RaftItem, RaftKey};
use anabranch_store::{Family, WriteSet};

use crate::values::divergence::Divergence;
use crate::values::members::{Host, StoredMembership};
use crate::values::shard_start;
use crate::values::stored::{ShardSnapshot, encode_position};
use crate::values::types::{Trim, Vote, end_of};

/// Memory that an entry needs besides its payload: its header, its slots in two queues, and their spare room.
const ENTRY_OVERHEAD_BYTES: usize = 456;

#[derive(Debug)]
pub struct LogState {
    /// The last trimmed entry.
    pub purged: Option<Position>,
    /// The trimmed entries that the bucket serves.
    pub cold: Option<ColdRange>,
    /// The entries before this index are to be trimmed: see [`crate::values::shard_start`].
    pub shard_start: u64,
    /// The last entry of the log, or `purged` if the log is empty.
    pub last: Option<Position>,
    /// Where the next entry is placed: the ordinal, time, phase and epoch after the last entry.
    pub entry_position: EntryPosition,
    /// The last applied entry. Readers see the log up to here.
    pub applied: Option<Position>,
    /// The state machine, as of `applied`.
    pub shard: ShardState,
    /// The commit index of a group with peers; the value on disk may be older. `None` in a group with one voter,
    /// where every entry on disk is committed.
    pub committed: Option<Position>,
    /// The index after the last entry on disk. On a slow disk it may be lower than the commit index, because the
    /// other replicas are a majority. Entries from this index on can be read from memory only.
    pub stored_end: u64,
    /// Size of all entries that were appended since the log was loaded.
    pub appended_bytes: u64,
    /// The vote on disk.
    pub vote: Option<Vote>,
    /// Whether this replica lacks entries that were committed before it joined: see [`crate::group::membership::joining`].
    pub is_joining: bool,
    /// Set while the committed entries are known to differ from the leader's.
    pub divergence: Option<Divergence>,
    /// Whether `shard.recent` contains the tokens of the appends at the end of the log.
    pub has_recent_appends: bool,
    /// As of `applied`.
    pub membership: StoredMembership,
    tail: VecDeque<Entry>,
    /// The memory of the entries that the tail cache does not know yet.
    uncounted_bytes: usize,
    /// The tail cache has evicted the entries before this index. They stay until they are applied and on disk.
    evicted_end: Option<u64>,
}

/// Where the entry after one with `envelope` is placed.
pub(crate) fn entry_position_after(envelope: &Envelope) -> EntryPosition {
    EntryPosition {
        first_ordinal: envelope.next_ordinal(),
        time: envelope.time,
        phase: envelope.phase,
        epoch: envelope.epoch,
    }
}

fn entry_position_of(shard: &ShardState) -> EntryPosition {
    EntryPosition {
        first_ordinal: shard.next_ordinal,
        time: shard.last_arrival,
        phase: shard.phase,
        epoch: shard.epoch,
    }
}

impl LogState {
    /// A shard without a log.
    pub fn uninitialized(initial_state: InitialState) -> Self {
        let mut shard = ShardState::new(initial_state.phase);
        shard.last_arrival = initial_state.arrival_floor;
        Self::empty(shard)
    }

    /// A log without entries. The next one applies to `shard`.
    fn empty(shard: ShardState) -> Self {
        Self {
            purged: None,
            cold: None,
            shard_start: 0,
            last: None,
            entry_position: entry_position_of(&shard),
            applied: None,
            shard,
            committed: None,
            stored_end: 0,
            appended_bytes: 0,
            vote: None,
            is_joining: false,
            divergence: None,
            has_recent_appends: true,
            membership: StoredMembership::default(),
            tail: VecDeque::new(),
            uncounted_bytes: 0,
            evicted_end: None,
        }
    }

    /// Corrects the initial state. Has no effect once the log has an entry.
    pub fn set_initial_state(&mut self, initial_state: InitialState) {
        if self.last.is_none() {
            let uninitialized = Self::uninitialized(initial_state);
            self.entry_position = uninitialized.entry_position;
            self.shard.last_arrival = uninitialized.shard.last_arrival;
        }
    }

    /// A log that starts after `snapshot`.
    pub fn of_snapshot(snapshot: &ShardSnapshot) -> Self {
        let shard = ShardState {
            next_ordinal: snapshot.next_ordinal,
            last_arrival: snapshot.last_arrival,
            phase: snapshot.phase,
            epoch: snapshot.epoch,
            children: snapshot.children.clone(),
            recent: RecentAppends::default(),
        };
        Self {
            last: snapshot.position,
            applied: snapshot.position,
            has_recent_appends: false,
            cold: snapshot.cold,
            membership: snapshot.membership.clone(),
            ..Self::empty(shard)
        }
    }

    /// Whether the group never ran.
    pub fn is_uninitialized(&self) -> bool {
        self.last.is_none() && self.vote.is_none()
    }

    /// The index after the last trimmed entry.
    pub fn first_index(&self) -> u64 {
        self.purged.map_or(0, |purged| purged.index + 1)
    }

    /// The index of the oldest entry that the log or the bucket serves.
    pub fn oldest_index(&self) -> u64 {
        (self.cold).map_or(self.first_index(), |cold| cold.start_index)
    }

    /// The index of the next entry.
    pub fn next_index(&self) -> u64 {
        self.last.map_or(0, |last| last.index + 1)
    }

    /// The index after the last applied entry.
    pub fn visible_end(&self) -> u64 {
        self.applied.map_or(0, |applied| applied.index + 1)
    }

    /// The first index of the entries in memory; the index of the next entry if there are none.
    pub fn tail_start(&self) -> u64 {
        self.tail
            .front()
            .map_or(self.next_index(), |entry| entry.key().index)
    }

    pub fn in_tail(&self, index: u64) -> Option<&Entry> {
        let offset = index.checked_sub(self.tail_start())?;
        self.tail.get(usize::try_from(offset).ok()?)
    }

    /// Like [`Self::in_tail`], together with the state that the entry changes.
    pub(super) fn in_tail_with_shard(&mut self, index: u64) -> Option<(&Entry, &mut ShardState)> {
        let offset = usize::try_from(index.checked_sub(self.tail_start())?).ok()?;
        Some((self.tail.get(offset)?, &mut self.shard))
    }

    pub fn append(&mut self, entry: Entry) {
        let envelope = *entry.envelope();
        self.last = Some(envelope.position);
        self.entry_position = entry_position_after(&envelope);
        self.appended_bytes += entry.payload().len() as u64;
        self.uncounted_bytes += entry.payload().len() + ENTRY_OVERHEAD_BYTES;
        self.tail.push_back(entry);
    }

    /// Puts `entries`, which end right before those in memory, back into memory.
    pub fn restore_tail(&mut self, entries: Vec<Entry>) {
        for entry in entries.into_iter().rev() {
            self.uncounted_bytes += entry.payload().len() + ENTRY_OVERHEAD_BYTES;
            self.tail.push_front(entry);
        }
    }

    /// The memory of the entries that were added since the last call.
    pub(super) fn take_uncounted_bytes(&mut self) -> usize {
        std::mem::take(&mut self.uncounted_bytes)
    }

    /// Drops all entries after `last`, which is the last applied one or a later one.
    pub fn truncate(&mut self, last: Option<Position>) {
        let end = end_of(last);
        while self
            .tail
            .back()
            .is_some_and(|entry| entry.key().index >= end)
        {
            self.tail.pop_back();
        }
        self.last = last;
        self.entry_position = match self.tail.back() {
            Some(kept) => entry_position_after(kept.envelope()),
            None => entry_position_of(&self.shard),
        };
        self.stored_end = self.stored_end.min(end);
    }

    /// Records that every entry up to `index` is on disk.
    pub fn note_stored_through(&mut self, index: u64) {
        self.stored_end = self.stored_end.max(index + 1);
    }

    /// Replaces the log with `snapshot`.
    pub fn install(&mut self, snapshot: &ShardSnapshot) {
        let installed = Self::of_snapshot(snapshot);
        self.shard = installed.shard;
        self.applied = installed.applied;
        self.cold = installed.cold;
        self.membership = installed.membership;
        self.committed = self.committed.max(installed.applied);
        self.truncate(None);
        if let Some(position) = snapshot.position {
            self.purge(position);
        }
    }

    /// The cold range after the first entries of the log have left it.
    pub(crate) fn cold_after(&self, trim: Trim) -> Option<ColdRange> {
        let Trim::Offloaded { newest } = trim else {
            return None;
        };
        let earlier = self.cold.unwrap_or(ColdRange {
            start_index: self.first_index(),
            expired_before: Timestamp::EPOCH,
            newest,
        });
        Some(ColdRange {
            newest: earlier.newest.max(newest),
            ..earlier
        })
    }

    /// Trims the log through `purged`.
    pub(crate) fn trim(&mut self, purged: Position, trim: Trim) {
        self.cold = self.cold_after(trim);
        self.purge(purged);
    }

    /// Drops the entries up to `purged`.
    fn purge(&mut self, purged: Position) {
        while self
            .tail
            .front()
            .is_some_and(|entry| entry.key().index <= purged.index)
        {
            self.tail.pop_front();
        }
        self.purged = self.purged.max(Some(purged));
        self.last = self.last.max(Some(purged));
    }

    /// Drops the entries up to `index` from memory, once they are applied and on disk.
    pub fn evict_through(&mut self, index: u64) {
        let end = self.next_index().min(index.saturating_add(1));
        self.evicted_end = self.evicted_end.max(Some(end));
        self.drop_evicted();
    }

    pub(super) fn drop_evicted(&mut self) {
        let Some(evicted_end) = self.evicted_end else {
            return;
        };
        let end = evicted_end.min(self.stored_end).min(self.visible_end());
        self.evicted_end.take_if(|_| end == evicted_end);
        while self
            .tail
            .front()
            .is_some_and(|entry| entry.key().index < end)
        {
            self.tail.pop_front();
        }
        // Shrink the queue, because the tail cache accounts for entries but not for unused capacity.
        if self.tail.len() * 4 <= self.tail.capacity() {
            self.tail.shrink_to(self.tail.len() * 2);
        }
    }

    /// Whether the log has entries that are not applied yet.
    pub fn is_behind(&self) -> bool {
        self.applied < self.last
    }

    /// The voters and learners, as of the last applied entry.
    pub fn hosts(&self) -> impl Iterator<Item = (u64, &Host)> {
        self.membership
            .members
            .hosts()
            .iter()
            .map(|(node, host)| (*node, host))
    }

    /// The snapshot at `position`, the last trimmed entry. Its values come from `next`, the header of the entry after
    /// it. Without `next`, they are the newest ones.
    ///
    /// It contains the newest membership and not the one at `position`. This is safe, because that membership is
    /// committed.
    pub fn snapshot_at(&self, position: Position, next: Option<&Envelope>) -> ShardSnapshot {
        let newest = self.snapshot();
        let membership = StoredMembership {
            position: newest.membership.position.min(Some(position)),
            members: newest.membership.members.clone(),
        };
        let Some(next) = next else {
            return ShardSnapshot {
                position: Some(position),
                membership,
                ..newest
            };
        };
        let phase = match next.kind {
            EntryKind::Close => ShardPhase::Open,
            EntryKind::Activate => ShardPhase::AwaitingActivation,
            EntryKind::Append | EntryKind::Blank | EntryKind::Membership => next.phase,
        };
        let is_closed = phase == ShardPhase::Closed;
        ShardSnapshot {
            position: Some(position),
            next_ordinal: next.first_ordinal,
            last_arrival: next.time,
            phase,
            // A close or an activation raises the epoch, and `next` has the value after it.
            epoch: if phase == next.phase {
                next.epoch
            } else {
                next.epoch.saturating_sub(1)
            },
            children: if is_closed {
                newest.children
            } else {
                Vec::new()
            },
            membership,
            cold: self.cold,
        }
    }

    /// The snapshot at the last applied entry.
    pub fn snapshot(&self) -> ShardSnapshot {
        ShardSnapshot {
            position: self.applied,
            next_ordinal: self.shard.next_ordinal,
            last_arrival: self.shard.last_arrival,
            phase: self.shard.phase,
            epoch: self.shard.epoch,
            children: self.shard.children.clone(),
            membership: self.membership.clone(),
            cold: self.cold,
        }
    }
}

/// Changes that take effect in memory now, and on disk with a write set.
impl LogState {
    /// Moves the start of the shard forward to `index`.
    pub(crate) fn move_shard_start(&mut self, shard: ShardUid, set: &mut WriteSet, index: u64) {
        self.shard_start = self.shard_start.max(index);
        shard_start::add_write(set, shard, self.shard_start);
        // A new replica that began after the start has never had the entries.
        if !self.is_joining || self.first_index() < index {
            shard_start::Unerased::add_write(set, shard, index);
        }
    }

    /// Replaces the log with the leader's `snapshot` at `position`.
    pub(super) fn install_stored(
        &mut self,
        shard: ShardUid,
        set: &mut WriteSet,
        snapshot: &ShardSnapshot,
        position: Position,
    ) {
        let position = encode_position(shard, position);
        put(set, shard, RaftItem::Snapshot, snapshot.encode(shard));
        put(set, shard, RaftItem::Purged, position.clone());
        put(set, shard, RaftItem::Committed, position);
        set.delete_range(Family::Log, LogKey::all(shard));
        self.install(snapshot);
    }

    /// Stores a snapshot of the applied state.
    pub(crate) fn store_snapshot(&self, shard: ShardUid, set: &mut WriteSet) {
        put(
            set,
            shard,
            RaftItem::Snapshot,
            self.snapshot().encode(shard),
        );
    }

    /// Deletes the entries up to `purged`, and stores a snapshot.
    pub(crate) fn trim_stored(
        &mut self,
        shard: ShardUid,
        set: &mut WriteSet,
        purged: Position,
        trim: Trim,
    ) {
        let entries = LogKey::between(shard, self.first_index(), purged.index + 1);
        self.trim(purged, trim);
        put(set, shard, RaftItem::Purged, encode_position(shard, purged));
        self.store_snapshot(shard, set);
        set.delete_range(Family::Log, entries);
    }
}

/// Stores one of the Raft values of `shard`.
pub(super) fn put(set: &mut WriteSet, shard: ShardUid, item: RaftItem, value: Vec<u8>) {
    set.put_critical(Family::Raft, RaftKey::new(shard, item).encode(), value);
}

#[cfg(test)]
mod tests {
    use anabranch_domain::ShardUid;
    use anabranch_store::entry::EntryBuilder;

    use super::*;

    #[test]
    fn an_applied_entry_stays_in_memory_until_it_is_on_disk() {
        let mut state = LogState::uninitialized(InitialState::open(Timestamp::from_millis(1_000)));
        for index in 0..3 {
            let position = Position {
                term: 1,
                leader: 7,
                index,
            };
            let builder = EntryBuilder::blank(state.entry_position);
            let (entry, _) = builder.place_as_entry(ShardUid::from_bits(42), position);
            state.append(entry);
            state.applied = Some(position);
        }
        state.note_stored_through(0);
        state.evict_through(1);
        assert_eq!(state.tail_start(), 1, "only the first entry is on disk");
        state.note_stored_through(2);
        state.drop_evicted();
        assert_eq!(state.tail_start(), 2);
        state.truncate(None);
        assert_eq!(state.stored_end, 0);
    }
}
