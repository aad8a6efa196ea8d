//! Compares a leader's requests with the committed entries, which the Raft library takes to be the same on every replica.

use anabranch_store::LogError;
use anabranch_store::entry::Position;

use super::Consensus;
use crate::values::divergence::{Difference, Divergence};
use crate::values::messages::{AppendEntries, InstallSnapshot};
use crate::values::types::{LeaderId, Vote};

/// How a request relates to the committed entries.
pub(super) enum Comparison {
    Agrees,
    /// The logs differ before the entries of the request, at this index or earlier. The leader must probe further back.
    DiffersEarlier(u64),
    Differs(Difference),
}

impl Consensus {
    pub(super) fn divergence(&self) -> Option<Divergence> {
        self.state().divergence
    }

    fn set_divergence(&mut self, divergence: Option<Divergence>) {
        if divergence == self.divergence() {
            return;
        }
        self.state_mut().divergence = divergence;
        let set = self.writes.synced();
        match divergence {
            Some(divergence) => divergence.add_to(set, self.shard),
            None => Divergence::add_deletion(set, self.shard),
        }
    }

    /// Follows `leader`, whose log differs from this one.
    pub(super) fn diverge(&mut self, leader: LeaderId, found: Divergence) -> Result<(), LogError> {
        self.yield_to(Vote::for_leader(leader))?;
        self.raise_vote(Vote::for_leader(leader));
        self.set_divergence(Some(match (self.divergence(), found) {
            (None, found) => found,
            (Some(Divergence::At(known)), Divergence::At(found)) => {
                Divergence::At(known.min(found))
            }
            _ => Divergence::InContent,
        }));
        Ok(())
    }

    /// `leader` has sent other content for a position of this log.
    pub(crate) fn diverge_in_content(&mut self, leader: LeaderId) -> Result<(), LogError> {
        if self.outranking(leader).is_some() {
            return Ok(());
        }
        self.diverge(leader, Divergence::InContent)
    }

    /// Notes that the log through `end` matches that of the current leader, which may be this replica.
    pub(super) fn agree_through(&mut self, end: u64) {
        if matches!(self.divergence(), Some(Divergence::At(index)) if index < end) {
            self.set_divergence(None);
        }
    }

    /// The end of the entries that are known to be committed. The commit index of a restart may be before a divergence.
    fn protected_end(&self) -> u64 {
        let committed = self.raft.raft_log.committed;
        match self.divergence() {
            Some(Divergence::At(index)) => committed.max(index + 1),
            _ => committed,
        }
    }

    /// Whether a log with the entry `theirs` lacks one of the committed entries.
    fn contradicts(&self, theirs: Position) -> bool {
        if theirs.index >= self.protected_end() {
            return false;
        }
        let log = self.log();
        match log.position(theirs.index + 1) {
            Some(own) => own != theirs,
            // Leaders never decrease in a log. An entry of an earlier leader is compared when the requests reach the last trimmed
            // one. Until then its confirmation commits nothing, because a leader counts only replicas with its own entries.
            None => log
                .position(log.start)
                .is_some_and(|purged| LeaderId::of(theirs) > LeaderId::of(purged)),
        }
    }

    /// How a log differs that has `previous` and then `theirs`, which contradicts this log.
    fn difference(&self, previous: Option<Position>, theirs: Position) -> Difference {
        let log = self.log();
        if previous.is_none() || previous != log.position(theirs.index) {
            return Difference::Anywhere;
        }
        let last_leader = log.position(self.protected_end()).map(LeaderId::of);
        if previous.map(LeaderId::of) == last_leader {
            Difference::LostTail(theirs.index)
        } else {
            Difference::From(theirs.index)
        }
    }

    /// If the request contradicts the log, this replica has diverged.
    pub(super) fn compare(&mut self, request: &AppendEntries) -> Result<Comparison, LogError> {
        if self.divergence() == Some(Divergence::InContent) {
            self.diverge(request.leader, Divergence::InContent)?;
            return Ok(Comparison::Differs(Difference::Anywhere));
        }
        let positions = request.entries.iter().map(|entry| entry.position);
        let mut positions = request.previous.into_iter().chain(positions);
        let Some(theirs) = positions.find(|theirs| self.contradicts(*theirs)) else {
            return Ok(Comparison::Agrees);
        };
        self.diverge(request.leader, Divergence::At(theirs.index))?;
        Ok(if theirs.index < self.log().start {
            Comparison::Differs(Difference::Anywhere)
        } else if request.previous == Some(theirs) {
            Comparison::DiffersEarlier(theirs.index)
        } else {
            Comparison::Differs(self.difference(self.log().position(theirs.index), theirs))
        })
    }

    /// Like [`Self::compare`], for a snapshot.
    pub(super) fn compare_snapshot(
        &mut self,
        request: &InstallSnapshot,
    ) -> Result<Option<Difference>, LogError> {
        let history = &request.history;
        let end = self.protected_end();
        let contradiction = history.boundaries(end).find(|it| self.contradicts(*it));
        let (found, difference) = if self.divergence() == Some(Divergence::InContent) {
            (Divergence::InContent, Difference::Anywhere)
        } else if let Some(theirs) = contradiction {
            let difference = self.difference(history.position(theirs.index), theirs);
            (Divergence::At(theirs.index), difference)
        } else if let Some(own) = self.log().position(end)
            && self.cannot_precede(own, request)
        {
            (Divergence::At(own.index), Difference::Anywhere)
        } else {
            return Ok(None);
        };
        self.diverge(request.leader, found)?;
        Ok(Some(difference))
    }

    /// Whether a snapshot that would replace the log lacks `own`, the last committed entry, although no position contradicts it.
    fn cannot_precede(&self, own: Position, request: &InstallSnapshot) -> bool {
        let last = request.history.last();
        if last.index <= own.index || self.log().position(last.index + 1) == Some(last) {
            return false;
        }
        // Neither ordinals nor leaders decrease in a log.
        if request.snapshot.next_ordinal < self.state().shard.next_ordinal {
            return true;
        }
        let oldest = request.history.oldest();
        own.index < oldest.index
            && (LeaderId::of(oldest) < LeaderId::of(own) || self.divergence().is_some())
    }
}
