//! Loads a shard's log from disk. Reads only the stored values and the last entry, so the time does not grow with the
//! data.
//!
//! With one voter, every entry on disk is committed. An entry that was not acknowledged may be there, intact and with
//! the right index, or be absent. With several voters, only entries up to the stored commit index are applied. The
//! next leader decides about the others.

use std::ops::ControlFlow;
use std::time::Duration;

use anabranch_domain::shard_state::{RecentAppends, RecentCalls, RetryWindow};
use anabranch_domain::{InitialState, ReplicaId, ShardUid};
use anabranch_store::entry::{Close, Entry, EntryKind, Envelope, Tokens, tokens};
use anabranch_store::keys::{LogKey, RaftItem, RaftKey};
use anabranch_store::{Family, LogError, Order, Store, StoreError};

use crate::core::limits::PIPELINE_ENTRIES_MAX;
use crate::core::log_state::{LogState, entry_position_after};
use crate::values::divergence::Divergence;
use crate::values::shard_start;
use crate::values::stored::ShardSnapshot;
use crate::values::stored::{decode_position, decode_vote};
use crate::values::types::Vote;

/// Limits how much of the last [`RetryWindow::MIN`] of the log a start reads. Within that time, gateways and SDKs retry what a
/// crash interrupted. The limit is the most that a process has unfinished, and 12 times what a shard takes in that time at AWS's
/// limits.
const WINDOW_READ_MAX: Amount = Amount {
    entries: 262_144,
    bytes: 256 << 20,
};
/// Limits what a start reads to get the older calls too, up to [`RecentCalls::AGE_MAX`].
const OLDER_READ_MAX: Amount = Amount {
    entries: 16_384,
    bytes: 16 << 20,
};

#[derive(Clone, Copy, Default)]
struct Amount {
    entries: usize,
    bytes: usize,
}

impl Amount {
    fn has_reached(self, limit: Self) -> bool {
        self.entries >= limit.entries || self.bytes >= limit.bytes
    }
}

pub(crate) struct RecoveredLog {
    pub state: LogState,
    /// Entries from this index on lie behind a gap that a failed write left. They were never acknowledged and must be
    /// deleted.
    pub orphans_from: Option<u64>,
}

/// What the state of a shard needs from its last entry.
#[derive(Clone)]
struct LastEntry {
    header: Envelope,
    close: Option<Close>,
}

pub(crate) fn load(
    store: &dyn Store,
    shard: ShardUid,
    initial_state: InitialState,
) -> Result<RecoveredLog, LogError> {
    let values = StoredValues::read(store, shard)?;
    let first = values.purged.map_or(0, |purged| purged.index + 1);
    let has_peers = values.committed.is_some();
    let last = last_entry(store, shard, None, has_peers)?;
    let (last, orphans_from) = match last {
        Some(last) => match gap_before(store, shard, first, last.header.position.index, has_peers)?
        {
            // This replica may have acknowledged the missing entry to the leader. It must be repaired before the log
            // is used.
            Some(gap) if has_peers => return Err(missing(shard, gap).into()),
            Some(gap) => (last_entry(store, shard, Some(gap), has_peers)?, Some(gap)),
            None => (Some(last), None),
        },
        None => (None, None),
    };
    let mut state = match &values.snapshot {
        Some(snapshot) => LogState::of_snapshot(snapshot),
        None => LogState::uninitialized(initial_state),
    };
    // An existing log may contain recent appends, which are loaded later.
    state.has_recent_appends = last.is_none() && values.snapshot.is_none();
    state.purged = values.purged;
    state.shard_start = shard_start::read(store, shard)?;
    state.vote = values.vote;
    state.is_joining = values.is_joining;
    state.committed = values.committed;
    if has_peers {
        state.divergence = Divergence::read(store, shard)?;
    }
    let is_newer = |entry: &LastEntry| Some(entry.header.position) >= state.last;
    if let Some(last) = last.filter(is_newer) {
        match values.committed {
            None => advance_to(&mut state, last),
            Some(committed) => {
                let committed = state.applied.max(Some(committed));
                if let Some(applied) = applied_entry(store, shard, &last, committed)? {
                    advance_to(&mut state, applied);
                }
                state.last = Some(last.header.position);
                state.entry_position = entry_position_after(&last.header);
            }
        }
    }
    state.last = state.last.max(state.purged);
    state.stored_end = state.next_index();
    Ok(RecoveredLog {
        state,
        orphans_from,
    })
}

/// The last entry of the log that may be applied: the one at `committed`, if the log contains it with the same term.
fn applied_entry(
    store: &dyn Store,
    shard: ShardUid,
    last: &LastEntry,
    committed: Option<anabranch_store::entry::Position>,
) -> Result<Option<LastEntry>, LogError> {
    let Some(committed) = committed else {
        return Ok(None);
    };
    if committed.index >= last.header.position.index {
        return Ok(Some(last.clone()).filter(|last| last.header.position <= committed));
    }
    let at = last_entry(store, shard, Some(committed.index + 1), true)?;
    Ok(at.filter(|entry| entry.header.position == committed))
}

/// Derives the state from the last applied entry.
fn advance_to(state: &mut LogState, last: LastEntry) {
    let envelope = &last.header;
    state.last = Some(envelope.position);
    state.applied = state.last;
    state.entry_position = entry_position_after(envelope);
    state.shard.next_ordinal = envelope.next_ordinal();
    state.shard.last_arrival = envelope.time;
    state.shard.phase = envelope.phase;
    state.shard.epoch = envelope.epoch;
    if let Some(close) = last.close {
        state.shard.children = close.children;
    }
}

/// The last entry of the log, or the last one before index `before`.
fn last_entry(
    store: &dyn Store,
    shard: ShardUid,
    before: Option<u64>,
    has_peers: bool,
) -> Result<Option<LastEntry>, LogError> {
    let range = match before {
        Some(before) => LogKey::between(shard, 0, before),
        None => LogKey::all(shard),
    };
    let mut found = Ok(None);
    let scanned = store.scan(Family::Log, &range, Order::Backward, &mut |key, value| {
        found = decode(key, &value).map(Some);
        ControlFlow::Break(())
    });
    match scanned.map_err(LogError::from).and(found) {
        Ok(None) => Ok(None),
        Ok(Some(entry)) => {
            let header = *entry.envelope();
            let is_close = header.kind == EntryKind::Close;
            let close = is_close.then(|| Close::decode(&entry)).transpose()?;
            Ok(Some(LastEntry { header, close }))
        }
        // The error starts a repair from another replica.
        Err(error) if has_peers => Err(error),
        Err(error) => {
            let header = header_of_damaged_records(store, &error).ok_or(error)?;
            Ok(Some(LastEntry {
                header,
                close: None,
            }))
        }
    }
}

/// The header of the entry that `error` names, if only its records are damaged.
fn header_of_damaged_records(store: &dyn Store, error: &LogError) -> Option<Envelope> {
    let key = error.damaged_entry()?;
    let header = Envelope::decode(key, &store.head(&key.encode()).ok()??).ok()?;
    (header.kind == EntryKind::Append).then_some(header)
}

pub(crate) fn decode(key: &[u8], value: &bytes::Bytes) -> Result<Entry, LogError> {
    Ok(Entry::decode(LogKey::decode(key)?, value)?)
}

/// The error for an entry that should be on disk.
pub(crate) fn missing(shard: ShardUid, index: u64) -> StoreError {
    StoreError::Corrupt {
        doing: "read a log",
        family: Family::Log,
        entry: Some(LogKey::new(shard, index)),
        detail: "the entry is missing".into(),
    }
}

/// The replicas in the stored snapshot. Empty on a disk that has just joined.
pub(crate) fn hosts(store: &dyn Store, shard: ShardUid) -> Result<Vec<ReplicaId>, LogError> {
    let snapshot = StoredValues::read(store, shard)?.snapshot;
    let nodes = snapshot.iter().flat_map(|it| it.membership.members.hosts());
    let hosts = nodes.filter_map(|(node, host)| host.replica(*node));
    Ok(hosts.collect())
}

/// The first index missing among the last few before `last`.
fn gap_before(
    store: &dyn Store,
    shard: ShardUid,
    first: u64,
    last: u64,
    has_peers: bool,
) -> Result<Option<u64>, StoreError> {
    for index in first.max(last.saturating_sub(PIPELINE_ENTRIES_MAX))..last {
        match store.head(&LogKey::new(shard, index).encode()) {
            Ok(None) => return Ok(Some(index)),
            Ok(Some(_)) => {}
            // A damaged entry was written, so it is no gap. No other replica can repair it, and later entries do not need it.
            Err(StoreError::Corrupt { entry: Some(_), .. }) if !has_peers => {}
            Err(error) => return Err(error),
        }
    }
    Ok(None)
}

pub(crate) struct RecoveredAppends {
    pub recent: RecentAppends,
    /// The error of the damaged entry at which the read stopped.
    pub damage: Option<LogError>,
}

/// Reads the recent appends before index `end`, the end of the applied entries: later ones may still be removed.
/// Stops at a damaged entry.
pub(crate) fn recent_appends(
    store: &dyn Store,
    shard: ShardUid,
    end: u64,
) -> Result<RecoveredAppends, LogError> {
    let mut entries: Vec<(Envelope, Option<Tokens>)> = Vec::new();
    let mut amount = Amount::default();
    let mut failed = None;
    let mut age = Duration::ZERO;
    let read = |key: &[u8], value: &bytes::Bytes| {
        let entry = decode(key, value)?;
        let is_append = entry.envelope().kind == EntryKind::Append;
        let appends = is_append.then(|| tokens(&entry)).transpose()?;
        Ok::<_, LogError>((*entry.envelope(), appends.map(Tokens::detached)))
    };
    let scanned = store.scan(
        Family::Log,
        &LogKey::between(shard, 0, end),
        Order::Backward,
        &mut |key, value| {
            amount.entries += 1;
            amount.bytes += value.len();
            match read(key, &value) {
                Ok(entry) => entries.push(entry),
                Err(error) => failed = Some(error),
            }
            if let [.., (after, _), (before, _)] = entries.as_slice() {
                age += RecentAppends::step(before.time, after.time);
            }
            let has_calls = matches!(entries.as_slice(), [(newest, _), .., (oldest, _)]
                if newest.time.saturating_since(oldest.time) > RecentCalls::AGE_MAX);
            let is_enough = amount.has_reached(WINDOW_READ_MAX)
                || (age > RetryWindow::MIN && (has_calls || amount.has_reached(OLDER_READ_MAX)));
            if is_enough || failed.is_some() {
                ControlFlow::Break(())
            } else {
                ControlFlow::Continue(())
            }
        },
    );
    let failed = failed.or(scanned.err().map(LogError::from));
    if let Some(error) = &failed
        && error.damaged_entry().is_none()
    {
        return Err(error.clone());
    }
    let mut recent = RecentAppends::default();
    for (envelope, appends) in entries.into_iter().rev() {
        for run in appends.clone().into_iter().flat_map(Tokens::runs) {
            recent
                .calls
                .insert(envelope.time, envelope.first_ordinal, run);
        }
        for append in appends.into_iter().flatten() {
            let first_ordinal = envelope.first_ordinal + u64::from(append.first_record);
            recent.insert(envelope.time, append.token, first_ordinal);
        }
    }
    Ok(RecoveredAppends {
        recent,
        damage: failed,
    })
}

/// The values that are stored besides the entries.
#[derive(Default)]
struct StoredValues {
    vote: Option<Vote>,
    committed: Option<anabranch_store::entry::Position>,
    purged: Option<anabranch_store::entry::Position>,
    snapshot: Option<ShardSnapshot>,
    is_joining: bool,
}

impl StoredValues {
    fn read(store: &dyn Store, shard: ShardUid) -> Result<Self, LogError> {
        let mut values = Self::default();
        let mut failed = None;
        store.scan(
            Family::Raft,
            &RaftKey::all(shard),
            Order::Forward,
            &mut |key, value| match values.take(key, &value) {
                Ok(()) => ControlFlow::Continue(()),
                Err(error) => {
                    failed = Some(error);
                    ControlFlow::Break(())
                }
            },
        )?;
        failed.map_or(Ok(values), Err)
    }

    fn take(&mut self, key: &[u8], value: &[u8]) -> Result<(), LogError> {
        let key = RaftKey::decode(key)?;
        match key.item {
            RaftItem::Vote => self.vote = Some(decode_vote(key.shard, value)?),
            RaftItem::Purged => {
                self.purged = Some(decode_position("purge position", key.shard, value)?);
            }
            RaftItem::Snapshot => self.snapshot = Some(ShardSnapshot::decode(key.shard, value)?),
            RaftItem::Committed => {
                self.committed = Some(decode_position("committed position", key.shard, value)?);
            }
            RaftItem::Joining => self.is_joining = true,
            // This value is stored only for diagnosis, so recovery ignores it.
            RaftItem::InitialState => {}
        }
        Ok(())
    }
}
