//! How a replica answers leaders and candidates. The caller sends each answer once the writes so far are on disk.

use anabranch_store::LogError;
use anabranch_store::entry::{EntryBuilder, Position};
use raft::StateRole;
use raft::eraftpb::{Message, MessageType};
use smallvec::SmallVec;

use super::Consensus;
use super::comparing::Comparison;
use super::library_log::{library_entry, library_snapshot};
use crate::values::divergence::Difference;
use crate::values::membership_encoding::encode_membership;
use crate::values::messages::{
    AppendEntries, Appended, InstallSnapshot, Payload, RequestVote, SentEntry, Transfer, Voted,
};
use crate::values::types::{LeaderId, Vote, end_of};

impl Consensus {
    /// The vote that outranks a request of `leader`.
    pub(super) fn outranking(&self, leader: LeaderId) -> Option<Vote> {
        let is_own = leader.node == self.raft.id;
        let own = self.vote.unwrap_or_default();
        (own.leader > leader || is_own).then_some(own)
    }

    /// Passes the request of `sender` to the Raft library (`step`), and returns the library's answer.
    fn answer(
        &mut self,
        kind: MessageType,
        sender: LeaderId,
        mut request: Message,
    ) -> Result<Message, LogError> {
        request.term = self.term_of(sender)?;
        request.from = sender.node;
        self.step(kind, request)?;
        let missing = || LogError::Raft("the request got no answer".to_owned());
        self.raft.msgs.pop().ok_or_else(missing)
    }

    fn term_at(&mut self, position: Option<Position>) -> Result<u64, LogError> {
        position.map_or(Ok(0), |position| self.term_of(LeaderId::of(position)))
    }

    /// Whether this replica runs, follows `leader`, and is not known to differ from it.
    pub(crate) fn follows(&self, leader: LeaderId) -> bool {
        self.is_running()
            && self.vote == Some(Vote::for_leader(leader))
            && leader.node != self.raft.id
            && self.divergence().is_none()
    }

    pub(crate) fn ends_with(&self, last: Position) -> bool {
        self.log().position(self.log().end) == Some(last)
    }

    /// Commits the log through `committed`, if it has that entry of its present leader. All earlier entries are then the leader's
    /// too (Raft's log matching property).
    pub(crate) fn commit_through(&mut self, committed: Position) -> bool {
        let has_entry = self.follows(LeaderId::of(committed))
            && committed.index < self.log().end
            && self.log().position(committed.index + 1) == Some(committed);
        if has_entry {
            self.raft.raft_log.commit_to(committed.index + 1);
        }
        has_entry
    }

    pub(crate) fn append_entries(
        &mut self,
        request: AppendEntries,
    ) -> Result<Result<Appended, Difference>, LogError> {
        if let Some(vote) = self.outranking(request.leader) {
            return Ok(Ok(Appended::HigherVote(vote)));
        }
        Ok(match self.compare(&request)? {
            Comparison::Agrees => Ok(self.append_compared(request)?),
            Comparison::DiffersEarlier(index) => Ok(Appended::Conflict(index)),
            Comparison::Differs(difference) => Err(difference),
        })
    }

    /// Accepts `leader`, which no vote of this replica outranks.
    fn follow(&mut self, leader: LeaderId) -> Result<(), LogError> {
        let term = self.term_of(leader)?;
        if self.raft.term != term || self.raft.state != StateRole::Follower {
            self.raft.become_follower(term, leader.node);
        }
        self.raise_vote(Vote::for_leader(leader));
        Ok(())
    }

    /// Appends the entries of `request`, which was already checked against the committed entries.
    fn append_compared(&mut self, request: AppendEntries) -> Result<Appended, LogError> {
        let AppendEntries {
            leader,
            previous,
            mut entries,
            committed,
            shard_start,
        } = request;
        let end = end_of(previous) + entries.len() as u64;
        let last = entries.last().map(|entry| entry.position).or(previous);
        let known = self.raft.raft_log.committed;
        // Committed entries may be trimmed, so the library must not look at them.
        let (previous_end, previous_term) = if end_of(previous) < known {
            entries.retain(|entry| entry.position.index >= known);
            let (_, commit_term) = self.raft.raft_log.commit_info();
            (known, commit_term)
        } else {
            (end_of(previous), self.term_at(previous)?)
        };
        let mut appended = SmallVec::<[_; 1]>::new();
        for SentEntry { position, .. } in &entries {
            let term = self.term_at(Some(*position))?;
            appended.push(library_entry(position.index + 1, term));
        }
        self.follow(leader)?;
        let log = &mut self.raft.raft_log;
        let matched = log.maybe_append(previous_end, previous_term, end_of(committed), &appended);
        if matched.is_none() {
            let latest = previous_end.min(log.last_index());
            let (hint, _) = log.find_conflict_by_term(latest, previous_term);
            return Ok(Appended::Conflict(hint));
        }
        if let Some(first) = self.raft.raft_log.unstable_entries().first() {
            let kept = first.index - 1;
            if kept < self.log().end {
                Self::check_truncate(kept, known)?;
                self.truncate(kept)?;
            }
            for entry in entries.into_iter().filter(|it| it.position.index >= kept) {
                self.append_sent(entry)?;
            }
            self.finish_appending()?;
        }
        self.check_confirm(last)?;
        self.agree_through(end);
        self.store_shard_start(shard_start.min(end));
        Ok(Appended::Done)
    }

    fn append_sent(&mut self, sent: SentEntry) -> Result<(), LogError> {
        let shard = self.shard;
        let position = sent.position;
        let at = self.state().entry_position;
        let (entry, bytes) = match sent.payload {
            Payload::Blank => EntryBuilder::blank(at).place_as_entry(shard, position),
            Payload::Membership(members) => {
                let builder = EntryBuilder::membership(at, &encode_membership(&members));
                builder.place_as_entry(shard, position)
            }
            Payload::Stored(entry, bytes) if entry.envelope().first_ordinal == at.first_ordinal => {
                (entry, bytes)
            }
            Payload::Stored(entry, _) => {
                return Err(LogError::Raft(format!(
                    "entry {} of shard {shard} starts at ordinal {}, expected {}",
                    position.index,
                    entry.envelope().first_ordinal,
                    at.first_ordinal
                )));
            }
        };
        let term = self.term_at(Some(position))?;
        self.append(entry, bytes, term)
    }

    /// Answers a vote request. `is_open` says whether this replica may vote at all.
    pub(crate) fn vote(&mut self, request: RequestVote, is_open: bool) -> Result<Voted, LogError> {
        let candidate = request.vote.leader;
        let last = self.log().position(self.log().end);
        // The library would adopt the term of a candidate that it refuses, which ends the present leadership.
        let is_granted =
            is_open && request.last >= last && self.outranking(candidate).is_none() && {
                let message = Message {
                    index: end_of(request.last),
                    log_term: self.term_at(request.last)?,
                    ..Message::default()
                };
                let answer = self.answer(MessageType::MsgRequestVote, candidate, message)?;
                self.raise_vote(Vote::for_candidate(candidate));
                !answer.reject
            };
        Ok(Voted {
            vote: self.vote.unwrap_or(Vote::new(0, self.raft.id)),
            is_granted,
            last,
        })
    }

    /// Replaces the log with the snapshot, unless the log has its last entry. Returns this replica's vote.
    pub(crate) fn install_snapshot(
        &mut self,
        request: &InstallSnapshot,
    ) -> Result<Result<Vote, Difference>, LogError> {
        let leader = request.leader;
        let snapshot = &request.snapshot;
        if let Some(vote) = self.outranking(leader) {
            return Ok(Ok(vote));
        }
        if let Some(difference) = self.compare_snapshot(request)? {
            return Ok(Err(difference));
        }
        let end = end_of(snapshot.position);
        let term = self.term_at(snapshot.position)?;
        let mut seen = library_snapshot(end, term);
        // The library refuses a snapshot without this replica, but a learner may need one from before it was added.
        seen.mut_metadata().mut_conf_state().voters = vec![self.raft.id];
        let mut message = Message::default();
        message.set_snapshot(seen);
        self.answer(MessageType::MsgSnapshot, leader, message)?;
        self.raise_vote(Vote::for_leader(leader));
        if let Some(position) = snapshot.position.filter(|_| self.raft.snap().is_some()) {
            self.store_history(&request.history);
            let shard = self.shard;
            let (state, set) = self.state_and_write();
            state.install_stored(shard, set, snapshot, position);
            self.raft.mut_store().restart(position, term);
            self.raft.raft_log.stable_snap(end);
            self.raft.raft_log.applied = end;
            self.writes.truncate(0);
            self.submitted_end = 0;
            self.unapplied_members.clear();
            self.adopt_newest_members()?;
        }
        self.agree_through(end);
        Ok(Ok(Vote::for_leader(leader)))
    }

    /// Whether the leader of `request` still leads, and this replica has its log on disk. `None` while it may still arrive.
    pub(crate) fn can_take_over(&self, request: &Transfer) -> Option<bool> {
        if self.vote > Some(request.from) || !self.is_running() || self.divergence().is_some() {
            return Some(false);
        }
        let stored = self.log().position(self.raft.raft_log.persisted);
        let is_whole = self.raft.raft_log.persisted == self.log().end && stored >= request.last;
        (self.vote == Some(request.from) && is_whole).then_some(true)
    }
}
