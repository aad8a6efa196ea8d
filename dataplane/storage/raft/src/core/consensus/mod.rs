//! The Raft state of one running replica: the state machine of raft-rs, the log in memory, and the pending writes and messages.
//!
//! The log in memory changes at once. Writes and messages wait for the next round of the [core](super::Core), which handles those of
//! many replicas together.
//!
//! **Invariants.** An answer to another replica waits for all earlier writes. A request waits until the vote under which it
//! is sent is on disk, but not for the leader's own entries. An entry is applied only after its write was submitted, so
//! no snapshot reaches the disk before it.

mod comparing;
mod following;
mod invariants;
mod leading;
mod library_log;
mod replication;
mod room;
mod state_machine;
mod terms;
mod voters;
mod writes;

use std::collections::VecDeque;
use std::fmt;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::LazyLock;

use anabranch_domain::ShardUid;
use anabranch_domain::shard_state::Applied;
use anabranch_store::entry::{Entry, EntryKind, Position};
use anabranch_store::keys::{LogKey, RaftItem};
use anabranch_store::{Family, LogError, StoreError, WriteSet};
use bytes::Bytes;
use raft::eraftpb::{Message, MessageType};
use raft::{Config, Raft, StateRole};

pub(crate) use self::leading::{Campaign, ChangeRefused};
use self::library_log::LibraryLog;
pub(crate) use self::replication::{Effect, Errand, FetchState, Installed, Sent, Session};
use self::writes::{Stored, Writes};
use super::log_state::{LogState, put};
use crate::values::leader_history::LeaderHistory;
use crate::values::members::Membership;
use crate::values::membership_encoding::membership_in;
use crate::values::stored::{encode_position, encode_vote};
use crate::values::types::{LeaderId, Trim, Vote, end_of};

/// How many messages with entries may be in flight to one replica of one shard.
const MESSAGES_IN_FLIGHT_MAX: usize = 8;
/// The commit index is written with the next entries once this many have followed the last one, or this many bytes. An
/// older value is safe: it only leaves more for the next start to read.
const COMMIT_INDEX_ENTRIES: u32 = 8;
const COMMIT_INDEX_BYTES: usize = 64 << 10;

/// The library's own log lines name terms and indexes that mean nothing outside of it.
static NO_LOGGER: LazyLock<slog::Logger> =
    LazyLock::new(|| slog::Logger::root(slog::Discard, slog::o!()));

#[derive(Debug)]
enum Status {
    Running,
    /// The replica only finishes its pending writes.
    Stopped,
    /// The log in memory may differ from that on disk.
    Failed(LogError),
}

/// What was appended since the commit index was last written.
#[derive(Clone, Copy, Default)]
struct SinceCommitIndex {
    entries: u32,
    bytes: usize,
}

pub(crate) struct Consensus {
    shard: ShardUid,
    raft: Raft<LibraryLog>,
    status: Status,
    /// The newest vote, on disk or not. The library's term is that of its leader.
    vote: Option<Vote>,
    /// The newest membership in the log.
    members: Membership,
    /// The memberships in the log that are not applied yet, with the ends of their entries.
    unapplied_members: VecDeque<(u64, Membership)>,
    writes: Writes,
    /// The end of the entries whose write was submitted.
    submitted_end: u64,
    since_commit_index: SinceCommitIndex,
    /// Whether the vote, the members, the status or a transfer have changed since [`Self::take_news`].
    has_news: bool,
    followers: replication::Followers,
    effects: Vec<Effect>,
    /// The effects wait for the write with this number.
    effects_after: u64,
}

impl Consensus {
    /// The follower `node` over `state`, whose unapplied entries are in memory. `firsts`: see [`LibraryLog::new`].
    pub(super) fn new(
        shard: ShardUid,
        node: u64,
        state: LogState,
        firsts: &[Position],
    ) -> Result<Self, LogError> {
        let applied = state.visible_end();
        let vote = state.vote;
        let mut unapplied_members = VecDeque::new();
        for entry in (applied..).map_while(|index| state.in_tail(index)) {
            if let Some(members) = membership_in(entry).transpose()? {
                unapplied_members.push_back((entry.key().index + 1, members));
            }
        }
        let submitted_end = state.next_index();
        let log = LibraryLog::new(state, firsts).ok_or_else(no_term_left)?;
        let config = Config {
            id: node,
            max_inflight_msgs: MESSAGES_IN_FLIGHT_MAX,
            // `LibraryLog` limits the size of messages instead, because the library does not see the data of the entries.
            max_size_per_msg: raft::NO_LIMIT,
            skip_bcast_commit: true,
            ..Config::default()
        };
        let raft = Raft::new(&config, log, &NO_LOGGER).map_err(|error| library_error(&error))?;
        let mut replica = Self {
            shard,
            raft,
            followers: replication::Followers::new(shard),
            status: Status::Running,
            vote,
            members: Membership::default(),
            unapplied_members,
            writes: Writes::default(),
            submitted_end,
            since_commit_index: SinceCommitIndex::default(),
            has_news: true,
            effects: Vec::new(),
            effects_after: 0,
        };
        let log = &mut replica.raft.raft_log;
        log.committed = applied;
        log.applied = applied;
        replica.adopt_newest_members()?;
        if let Some(vote) = vote {
            let term = replica.term_of(vote.leader)?;
            replica.raft.become_follower(term, raft::INVALID_ID);
        }
        Ok(replica)
    }

    fn log(&self) -> &LibraryLog {
        self.raft.store()
    }

    pub(crate) fn state(&self) -> &LogState {
        &self.log().state
    }

    pub(super) fn state_mut(&mut self) -> &mut LogState {
        &mut self.raft.mut_store().state
    }

    /// The log of a replica that has stopped. `None` after a failure.
    pub(super) fn into_state(self) -> Option<LogState> {
        (!self.has_failed()).then_some(self.raft.r.raft_log.store.state)
    }

    /// The log in memory, and the next write, which will be synced.
    fn state_and_write(&mut self) -> (&mut LogState, &mut WriteSet) {
        (&mut self.raft.mut_store().state, self.writes.synced())
    }

    fn term_of(&mut self, leader: LeaderId) -> Result<u64, LogError> {
        let log = self.raft.mut_store();
        log.term_of(leader).ok_or_else(no_term_left)
    }

    fn step(&mut self, kind: MessageType, mut message: Message) -> Result<(), LogError> {
        message.set_msg_type(kind);
        let stepped = self.raft.step(message);
        stepped.map_err(|error| library_error(&error))
    }

    /// Runs `change`, unless the replica has stopped. An error in the middle of a change stops it, and so do a broken
    /// invariant and a failed assertion of the library.
    pub(crate) fn try_change<T>(
        &mut self,
        change: impl FnOnce(&mut Self) -> Result<T, LogError>,
    ) -> Result<T, LogError> {
        self.check_running()?;
        let before = self.marks();
        let changed = catch_unwind(AssertUnwindSafe(|| change(self)))
            .unwrap_or_else(|_| Err(LogError::Raft("panicked".to_owned())))
            .and_then(|result| self.check_change(before).map(|()| result));
        changed.inspect_err(|error| self.fail(error.clone()))
    }

    /// [`LogError::Reloading`] after a stop.
    pub(crate) fn check_running(&self) -> Result<(), LogError> {
        match &self.status {
            Status::Running => Ok(()),
            Status::Stopped => Err(LogError::Reloading),
            Status::Failed(error) => Err(error.clone()),
        }
    }

    fn is_running(&self) -> bool {
        matches!(self.status, Status::Running)
    }

    pub(crate) fn has_failed(&self) -> bool {
        matches!(self.status, Status::Failed(_))
    }

    pub(super) fn take_news(&mut self) -> bool {
        std::mem::take(&mut self.has_news)
    }

    fn fail(&mut self, error: LogError) {
        self.has_news = true;
        if !self.has_failed() {
            self.status = Status::Failed(error);
        }
        self.effects.clear();
        self.writes.abandon();
    }

    /// Takes no more proposals or messages. The followers still learn the commit index.
    pub(super) fn stop(&mut self) {
        self.has_news = true;
        if self.is_running() {
            self.send_commit_index();
            self.status = Status::Stopped;
        }
    }

    /// The leadership of this replica, if it leads.
    pub(crate) fn leadership(&self) -> Option<LeaderId> {
        let leads = self.is_running() && self.raft.state == StateRole::Leader;
        self.vote.filter(|_| leads).map(|vote| vote.leader)
    }

    /// The newest membership in the log, committed or not.
    pub(crate) fn members(&self) -> &Membership {
        &self.members
    }

    /// Whether the newest membership in the log is applied.
    pub(crate) fn is_membership_applied(&self) -> bool {
        self.unapplied_members.is_empty()
    }

    /// Writes `vote`, unless the replica has a greater one.
    fn raise_vote(&mut self, vote: Vote) {
        if Some(vote) <= self.vote {
            return;
        }
        let before = self.vote.replace(vote);
        self.has_news = true;
        let value = encode_vote(self.shard, &vote);
        put(self.writes.synced(), self.shard, RaftItem::Vote, value);
        if before.is_none_or(|before| before.leader != vote.leader) {
            self.effects_after = self.writes.newest();
            self.followers.clear();
        }
    }

    /// Stops leading or campaigning, if another replica has a vote for a later candidate.
    fn yield_to(&mut self, other: Vote) -> Result<(), LogError> {
        if self.vote.is_none_or(|own| own.leader < other.leader) {
            let term = self.term_of(other.leader)?;
            self.raft.become_follower(term, raft::INVALID_ID);
            self.raise_vote(Vote::for_candidate(other.leader));
        }
        Ok(())
    }

    /// Adds an entry that the library has appended under `term` to the log in memory and to the next write.
    fn append(&mut self, entry: Entry, bytes: Bytes, term: u64) -> Result<(), LogError> {
        self.check_append(entry.envelope())?;
        let key = entry.key();
        let position = entry.envelope().position;
        if let Some(members) = membership_in(&entry).transpose()? {
            if members.hosts().len() > 1 {
                self.begin_commit_index();
            }
            self.unapplied_members.push_back((key.index + 1, members));
        }
        self.raft.mut_store().push(position, term);
        self.since_commit_index.entries += 1;
        self.since_commit_index.bytes += bytes.len();
        // Asynchronous durability may lose only records. Other shards and replicas act on a close or a membership, and the first
        // entry of a leader makes all earlier ones durable.
        if entry.envelope().kind != EntryKind::Append {
            self.writes.synced();
        }
        self.state_mut().append(entry);
        // Critical: the shard has already checked the free space, and a refused write would leave a gap in the log.
        let set = self.writes.entries();
        set.put_critical(Family::Log, key.encode(), bytes);
        Ok(())
    }

    /// Tells the library that the log has all entries that it appended, and adopts a membership among them.
    fn finish_appending(&mut self) -> Result<(), LogError> {
        let log = &mut self.raft.raft_log;
        let (Some(first), Some(last)) = (log.unstable.entries.first(), log.unstable.entries.last())
        else {
            return Ok(());
        };
        let first_end = first.index;
        let last_end = last.index;
        let last_term = last.term;
        log.stable_entries(last_end, last_term);
        match self.unapplied_members.back() {
            Some((end, _)) if *end >= first_end => self.adopt_newest_members(),
            _ => Ok(()),
        }
    }

    /// From its second replica on, a group may have uncommitted entries on disk, and needs a commit index there. Without
    /// one, a restart would resume this term, so no other replica gets an entry before it is written.
    fn begin_commit_index(&mut self) {
        if self.state().committed.is_none() {
            let committed = self.state().applied.unwrap_or_default();
            self.state_mut().committed = Some(committed);
            self.writes.synced();
            self.write_commit_index(committed);
            self.effects_after = self.writes.newest();
        }
    }

    fn write_commit_index(&mut self, committed: Position) {
        let value = encode_position(self.shard, committed);
        put(
            self.writes.entries(),
            self.shard,
            RaftItem::Committed,
            value,
        );
        self.since_commit_index = SinceCommitIndex::default();
    }

    fn adopt_newest_members(&mut self) -> Result<(), LogError> {
        self.members = match self.unapplied_members.back() {
            Some((_, members)) => members.clone(),
            None => self.state().membership.members.clone(),
        };
        self.has_news = true;
        let tracker = voters::tracker(&self.members, self.raft.prs(), self.log().end.max(1));
        *self.raft.mut_prs() = tracker.map_err(|error| library_error(&error))?;
        self.update_followers();
        self.raft.post_conf_change();
        Ok(())
    }

    /// Trims the log through `purged`, an applied entry. A follower that lacks it gets a snapshot.
    pub(crate) fn trim_through(&mut self, purged: Position, trim: Trim) {
        if purged.index >= self.log().start {
            let shard = self.shard;
            let (state, set) = self.state_and_write();
            state.trim_stored(shard, set, purged, trim);
            self.raft.mut_store().trim(purged);
        }
    }

    /// Moves the start of the shard forward to `index`, which is committed. Returns whether it was lower.
    fn store_shard_start(&mut self, index: u64) -> bool {
        let is_news = index > self.state().shard_start;
        if is_news {
            let shard = self.shard;
            let (state, set) = self.state_and_write();
            state.move_shard_start(shard, set, index);
        }
        is_news
    }

    /// Stores the history for a trim, unless a snapshot has brought a later one meanwhile.
    pub(crate) fn store_history(&mut self, history: &LeaderHistory) {
        if history.last().index >= self.log().start {
            history.add_to(self.writes.synced(), self.shard);
        }
    }

    pub(crate) fn store_snapshot(&mut self) {
        let shard = self.shard;
        let (state, set) = self.state_and_write();
        state.store_snapshot(shard, set);
    }

    /// Handles the result of the oldest write.
    pub(super) fn on_written(&mut self, result: &Result<(), StoreError>) {
        let Stored { end, vote } = self.writes.finish();
        if let Err(error) = result {
            self.fail(LogError::Store(error.clone()));
        }
        if self.has_failed() {
            return;
        }
        self.has_news |= self.state().vote != vote;
        let state = self.state_mut();
        state.stored_end = state.stored_end.max(end);
        state.vote = vote;
        // The error can be ignored, because `try_change` records it in the replica's status.
        let _ = self.try_change(|replica| {
            let term = replica.raft.raft_log.term(end).unwrap_or_default();
            replica.raft.on_persist_entries(end, term);
            replica.send_requests()
        });
    }

    /// Whether it has entries to apply, changes to write or effects to pass on.
    pub(super) fn needs_round(&self) -> bool {
        self.writes.has_next() || self.can_apply() || self.has_effects()
    }

    fn has_effects(&self) -> bool {
        !self.effects.is_empty() && self.writes.has_finished(self.effects_after)
    }

    fn can_apply(&self) -> bool {
        let log = &self.raft.raft_log;
        log.applied < log.committed.min(self.submitted_end) && self.is_running()
    }

    /// Whether changes wait for the next round.
    pub(super) fn has_next_write(&self) -> bool {
        self.writes.has_next()
    }

    /// Whether the next write has more than records, so that asynchronous durability is not enough.
    pub(super) fn needs_sync(&self) -> bool {
        self.writes.needs_sync()
    }

    /// Whether no write is unfinished, and no round is needed.
    pub(super) fn is_at_rest(&self) -> bool {
        self.writes.has_finished(self.writes.newest()) && !self.needs_round()
    }

    /// Moves the changes since the last round to `set`. Its result must come to [`Self::on_written`].
    pub(super) fn submit_write(&mut self, set: &mut WriteSet) {
        let SinceCommitIndex { entries, bytes } = self.since_commit_index;
        if entries >= COMMIT_INDEX_ENTRIES || bytes >= COMMIT_INDEX_BYTES {
            self.since_commit_index = SinceCommitIndex::default();
            if let Some(committed) = self.state().committed {
                self.write_commit_index(committed);
            }
        }
        self.submitted_end = self.log().end;
        let stored = Stored {
            end: self.submitted_end,
            vote: self.vote,
        };
        self.writes.submit(set, stored);
    }

    /// Applies what is committed, and passes the end and the result of each entry to `on_applied`.
    pub(super) fn apply(&mut self, mut on_applied: impl FnMut(u64, Applied)) {
        if !self.can_apply() {
            return;
        }
        // The error can be ignored, because `try_change` records it in the replica's status.
        let _ = self.try_change(|replica| {
            while replica.can_apply() {
                let applied = replica.apply_next()?;
                on_applied(replica.raft.raft_log.applied, applied);
            }
            replica.announce_commit_index();
            Ok(())
        });
    }

    fn apply_next(&mut self) -> Result<Applied, LogError> {
        let index = self.raft.raft_log.applied;
        let entry = state_machine::apply(self.state_mut(), index)?;
        let end = index + 1;
        self.raft.raft_log.applied = end;
        let members = self.unapplied_members.pop_front_if(|(at, _)| *at == end);
        self.has_news |= members.is_some();
        if entry.needs_snapshot {
            self.store_snapshot();
        }
        Ok(entry.applied)
    }

    /// Deletes the entries after `end`, none of which is applied.
    fn truncate(&mut self, end: u64) -> Result<(), LogError> {
        let last = self.log().position(end);
        self.state_mut().truncate(last);
        let set = self.writes.synced();
        set.delete_range(Family::Log, LogKey::from(self.shard, end));
        self.raft.mut_store().truncate(end_of(last));
        self.writes.truncate(end);
        self.submitted_end = self.submitted_end.min(end);
        let memberships = self.unapplied_members.len();
        self.unapplied_members.retain(|(at, _)| *at <= end);
        if self.unapplied_members.len() < memberships {
            self.adopt_newest_members()?;
        }
        Ok(())
    }
}

fn no_term_left() -> LogError {
    LogError::Raft("the term is out of range".to_owned())
}

fn library_error(error: &raft::Error) -> LogError {
    LogError::Raft(error.to_string())
}

impl fmt::Debug for Consensus {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let log = &self.raft.raft_log;
        let progress: Vec<_> = self.raft.prs().iter().collect();
        f.debug_struct("Consensus")
            .field("status", &self.status)
            .field("role", &self.raft.state)
            .field("vote", &self.vote)
            .field("members", &self.members)
            .field("log", &(self.log().start..self.log().end))
            .field("committed", &log.committed)
            .field("applied", &log.applied)
            .field("progress", &progress)
            .finish_non_exhaustive()
    }
}
