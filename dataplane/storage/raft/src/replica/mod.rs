//! One running replica: the raft-rs state machine, and its pending writes and messages. It never waits, and runs no task.
//!
//! Callers change it under its lock, on their own tasks. The log in memory changes at once. Writes, messages and outcomes
//! wait for the next round of the [loop](crate::pod_loop), which handles those of many replicas together.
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
mod terms;
mod voters;
mod writes;

use std::collections::VecDeque;
use std::fmt;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::{Arc, LazyLock};

use anabranch_store::entry::{Entry, EntryKind, Position};
use anabranch_store::keys::{LogKey, RaftItem};
use anabranch_store::{Family, LogError, StoreError};
use bytes::Bytes;
use raft::eraftpb::{Message, MessageType};
use raft::{Config, Raft, StateRole};

pub(crate) use self::leading::{Campaign, ChangeRefused};
use self::library_log::LibraryLog;
pub(crate) use self::replication::{Effect, Installed, Sent, Session};
pub(crate) use self::writes::Durable;
use self::writes::{Stored, Writes};
use crate::divergence::Divergence;
use crate::leader_history::LeaderHistory;
use crate::log_state::LogState;
use crate::membership::Membership;
use crate::membership::encoding::membership_in;
use crate::pod_loop::{Durability, JoinedWrite, Round};
use crate::proposal_responder::ProposalResponder;
use crate::stored_values::{encode_position, encode_vote};
use crate::types::{LeaderId, Trim, Vote, end_of};
use crate::{GroupSettings, Journal, Outcome, Peers, state_machine};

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

/// A proposal whose proposer waits for the outcome.
struct Proposal {
    /// The end of its entry. `None` if it was refused: it then ends after the proposals before it.
    end: Option<u64>,
    responder: ProposalResponder,
}

/// What was appended since the commit index was last written.
#[derive(Clone, Copy, Default)]
struct SinceCommitIndex {
    entries: u32,
    bytes: usize,
}

pub(crate) struct Replica {
    raft: Raft<LibraryLog>,
    journal: Arc<Journal>,
    peers: Option<Arc<Peers>>,
    status: Status,
    /// The newest vote, on disk or not. The library's term is that of its leader.
    vote: Option<Vote>,
    /// As in the [`LogState`], without its lock.
    divergence: Option<Divergence>,
    /// The newest membership in the log.
    members: Membership,
    /// The memberships in the log that are not applied yet, with the ends of their entries.
    unapplied_members: VecDeque<(u64, Membership)>,
    writes: Writes,
    /// The end of the entries whose write was submitted.
    submitted_end: u64,
    since_commit_index: SinceCommitIndex,
    /// In the order in which they were made.
    proposals: VecDeque<Proposal>,
    /// Later proposals build on a refused one, so they are refused too.
    has_refused: bool,
    followers: replication::Followers,
    effects: Vec<Effect>,
    /// The effects wait for the write with this number.
    effects_after: u64,
}

impl Replica {
    /// A follower over `journal`, whose unapplied entries are in memory. `firsts`: see [`LibraryLog::new`].
    pub(crate) fn new(
        journal: Arc<Journal>,
        settings: &GroupSettings,
        firsts: &[Position],
    ) -> Result<Self, LogError> {
        let known = journal.with(|state| {
            let unapplied = (state.visible_end()..).map_while(|index| state.in_tail(index));
            let members = unapplied.filter_map(|entry| Some((entry, membership_in(entry)?)));
            let members: Result<_, LogError> = members
                .map(|(entry, members)| Ok((entry.key().index + 1, members?)))
                .collect();
            let indexes = state.first_index()..state.next_index();
            (indexes, state.visible_end(), state.vote, members)
        });
        let (indexes, applied, vote, unapplied_members) = known.ok_or(LogError::Reloading)?;
        let submitted_end = indexes.end;
        let log = LibraryLog::new(journal.clone(), firsts, indexes).ok_or_else(no_term_left)?;
        let config = Config {
            id: settings.node,
            max_inflight_msgs: MESSAGES_IN_FLIGHT_MAX,
            // `LibraryLog` limits the size of messages instead, because the library does not see the data of the entries.
            max_size_per_msg: raft::NO_LIMIT,
            skip_bcast_commit: true,
            ..Config::default()
        };
        let raft = Raft::new(&config, log, &NO_LOGGER).map_err(|error| library_error(&error))?;
        let mut replica = Self {
            raft,
            divergence: journal.divergence(),
            followers: replication::Followers::new(journal.shard()),
            journal,
            peers: settings.peers.clone(),
            status: Status::Running,
            vote,
            members: Membership::default(),
            unapplied_members: unapplied_members?,
            writes: Writes::default(),
            submitted_end,
            since_commit_index: SinceCommitIndex::default(),
            proposals: VecDeque::new(),
            has_refused: false,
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

    fn state<T>(&self, change: impl FnOnce(&mut LogState) -> T) -> Result<T, LogError> {
        self.journal.with_mut(change).ok_or(LogError::Reloading)
    }

    fn term_of(&mut self, leader: LeaderId) -> Result<u64, LogError> {
        let terms = &mut self.raft.mut_store().terms;
        terms.number(leader).ok_or_else(no_term_left)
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

    fn fail(&mut self, error: LogError) {
        if let LogError::BrokenInvariant(invariant) = error {
            self.report_broken(invariant);
        }
        if !self.has_failed() {
            self.status = Status::Failed(error);
        }
        self.effects.clear();
        self.writes.abandon();
    }

    /// Takes no more proposals or messages. The followers still learn the commit index.
    pub(crate) fn stop(&mut self) {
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

    /// Makes `durable` wait for the writes so far.
    pub(crate) fn add_writes_to(&mut self, durable: &Durable) {
        self.writes.add_to(durable);
    }

    /// Writes `vote`, unless the replica has a greater one.
    fn raise_vote(&mut self, vote: Vote) {
        if Some(vote) <= self.vote {
            return;
        }
        let before = self.vote.replace(vote);
        let journal = &self.journal;
        let value = encode_vote(self.journal.shard(), &vote);
        let set = self.writes.synced(journal);
        set.put_critical(Family::Raft, journal.key(RaftItem::Vote), value);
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
                self.begin_commit_index()?;
            }
            self.unapplied_members.push_back((key.index + 1, members));
        }
        self.raft.mut_store().push(position, term);
        self.since_commit_index.entries += 1;
        self.since_commit_index.bytes += bytes.len();
        // Asynchronous durability may lose only records. Other shards and replicas act on a close or a membership, and the first
        // entry of a leader makes all earlier ones durable.
        if entry.envelope().kind != EntryKind::Append {
            self.writes.synced(&self.journal);
        }
        self.journal.append(entry, bytes.len());
        // Critical: the shard has already checked the free space, and a refused write would leave a gap in the log.
        let set = self.writes.entries(&self.journal);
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
    fn begin_commit_index(&mut self) -> Result<(), LogError> {
        let first = self.state(|state| {
            let first = state.committed.is_none();
            first.then(|| *state.committed.insert(state.applied.unwrap_or_default()))
        })?;
        if let Some(committed) = first {
            self.writes.synced(&self.journal);
            self.write_commit_index(committed);
            self.effects_after = self.writes.newest();
        }
        Ok(())
    }

    fn write_commit_index(&mut self, committed: Position) {
        let journal = &self.journal;
        let value = encode_position(journal.shard(), committed);
        let set = self.writes.entries(journal);
        set.put_critical(Family::Raft, journal.key(RaftItem::Committed), value);
        self.since_commit_index = SinceCommitIndex::default();
    }

    fn adopt_newest_members(&mut self) -> Result<(), LogError> {
        self.members = match self.unapplied_members.back() {
            Some((_, members)) => members.clone(),
            None => self.state(|state| state.membership.members.clone())?,
        };
        let tracker = voters::tracker(&self.members, self.raft.prs(), self.log().end.max(1));
        *self.raft.mut_prs() = tracker.map_err(|error| library_error(&error))?;
        self.update_followers();
        self.raft.post_conf_change();
        Ok(())
    }

    /// Trims the log through `purged`, an applied entry. A follower that lacks it gets a snapshot.
    pub(crate) fn trim_through(&mut self, purged: Position, trim: Trim) -> Result<(), LogError> {
        if purged.index >= self.log().start {
            let journal = &self.journal;
            journal.add_purge(self.writes.synced(journal), purged, trim);
            self.state(|state| state.trim(purged, trim))?;
            self.raft.mut_store().trim(purged);
        }
        Ok(())
    }

    /// Moves the start of the shard forward to `index`, which is committed. Returns whether it was lower.
    fn store_shard_start(&mut self, index: u64) -> bool {
        let journal = &self.journal;
        let is_news = index > 0 && index > journal.shard_start();
        if is_news {
            journal.move_shard_start(self.writes.synced(journal), index);
        }
        is_news
    }

    /// Stores the history for a trim, unless a snapshot has brought a later one meanwhile.
    pub(crate) fn store_history(&mut self, history: &LeaderHistory) {
        if history.last().index >= self.log().start {
            let journal = &self.journal;
            history.add_to(self.writes.synced(journal), journal.shard());
        }
    }

    pub(crate) fn store_snapshot(&mut self) {
        let journal = &self.journal;
        journal.add_snapshot(self.writes.synced(journal));
    }

    /// Handles the result of the write `number`.
    pub(crate) fn on_written(&mut self, number: u64, result: &Result<(), StoreError>) {
        if let Err(error) = result {
            self.journal.record_failure(error);
            self.fail(LogError::Store(error.clone()));
        }
        let stored = self.writes.finish(number);
        if let Some(Stored { end, vote }) = stored.filter(|_| !self.has_failed()) {
            self.journal.with_mut(|state| {
                state.stored_end = state.stored_end.max(end);
                state.vote = vote;
            });
            // The error can be ignored, because `try_change` records it in the replica's status.
            let _ = self.try_change(|replica| {
                let term = replica.raft.raft_log.term(end).unwrap_or_default();
                replica.raft.on_persist_entries(end, term);
                replica.send_requests()
            });
        }
        self.writes.release();
    }

    /// Whether [`Self::take_part`] has something to do.
    pub(crate) fn needs_round(&self) -> bool {
        self.writes.has_next()
            || self.can_apply()
            || self.has_ended_proposal()
            || (!self.effects.is_empty() && self.writes.has_finished(self.effects_after))
    }

    fn can_apply(&self) -> bool {
        let log = &self.raft.raft_log;
        self.is_running() && log.applied < log.committed.min(self.submitted_end)
    }

    /// Whether the oldest proposal will get no outcome. One that was refused for a leadership transfer waits for its end: the
    /// shard stops the group when a proposal fails.
    fn has_ended_proposal(&self) -> bool {
        self.proposals.front().is_some_and(|proposal| {
            self.leadership().is_none()
                || (proposal.end.is_none() && self.raft.lead_transferee.is_none())
        })
    }

    /// Applies what is committed, and adds the outcomes, the next write and the effects to `round`. Returns `None` if there
    /// is nothing to write.
    pub(crate) fn take_part(&mut self, round: &mut Round) -> Option<JoinedWrite> {
        self.end_proposals(round);
        if self.can_apply() {
            // The error can be ignored, because `try_change` records it in the replica's status.
            let _ = self.try_change(|replica| replica.apply(round));
            self.end_proposals(round);
            self.announce_commit_index();
        }
        if self.writes.has_finished(self.effects_after) {
            round.effects.append(&mut self.effects);
        }
        if !self.writes.has_next() {
            return None;
        }
        let SinceCommitIndex { entries, bytes } = self.since_commit_index;
        if (entries >= COMMIT_INDEX_ENTRIES || bytes >= COMMIT_INDEX_BYTES)
            && let Some(committed) = self.journal.with(|state| state.committed)
        {
            self.since_commit_index = SinceCommitIndex::default();
            if let Some(committed) = committed {
                self.write_commit_index(committed);
            }
        }
        let durability = if self.writes.needs_sync() || !self.journal.has_async_durability() {
            Durability::Synced
        } else {
            Durability::Unsynced
        };
        self.submitted_end = self.log().end;
        let stored = Stored {
            end: self.submitted_end,
            vote: self.vote,
        };
        let number = self.writes.submit(round.set(durability), stored);
        Some(JoinedWrite { number, durability })
    }

    fn end_proposals(&mut self, round: &mut Round) {
        while self.has_ended_proposal() {
            let ended = self.proposals.pop_front();
            round
                .outcomes
                .extend(ended.map(|proposal| (proposal.responder, None)));
        }
    }

    fn apply(&mut self, round: &mut Round) -> Result<(), LogError> {
        while self.can_apply() {
            let index = self.raft.raft_log.applied;
            let state_machine::AppliedEntry {
                applied,
                needs_snapshot,
            } = state_machine::apply(&self.journal, index)?;
            let end = index + 1;
            self.raft.raft_log.applied = end;
            self.unapplied_members.pop_front_if(|(at, _)| *at == end);
            if needs_snapshot {
                let journal = &self.journal;
                journal.add_snapshot(self.writes.synced(journal));
            }
            if let Some(Proposal { responder, .. }) = self
                .proposals
                .pop_front_if(|proposal| proposal.end == Some(end))
            {
                round.outcomes.push((responder, Some(Outcome { applied })));
            }
        }
        self.journal.advanced().notify_waiters();
        Ok(())
    }

    /// Deletes the entries after `end`, none of which is applied.
    fn truncate(&mut self, end: u64) -> Result<(), LogError> {
        let last = self.log().position(end);
        self.state(|state| state.truncate(last))?;
        let set = self.writes.synced(&self.journal);
        set.delete_range(Family::Log, LogKey::from(self.journal.shard(), end));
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

impl fmt::Debug for Replica {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let log = &self.raft.raft_log;
        let progress: Vec<_> = self.raft.prs().iter().collect();
        f.debug_struct("Replica")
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
