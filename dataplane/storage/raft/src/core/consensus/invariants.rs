//! Checks the invariants of replication where they could first break, in every build.
//!
//! The checks run inside [`Consensus::try_change`]. A failure therefore drops the writes, requests and answers of that change.

use anabranch_domain::retention::arrival_after;
use anabranch_store::LogError;
use anabranch_store::entry::{EntryKind, Envelope, Position};

use super::Consensus;
use crate::values::types::{LeaderId, Vote, end_of};

fn ensure(holds: bool, invariant: &'static str) -> Result<(), LogError> {
    if holds {
        Ok(())
    } else {
        Err(LogError::BrokenInvariant(invariant))
    }
}

/// The values of a replica that only grow.
#[derive(Clone, Copy)]
pub(super) struct Marks {
    vote: Option<Vote>,
    committed: u64,
    applied: u64,
}

impl Consensus {
    pub(super) fn marks(&self) -> Marks {
        Marks {
            vote: self.vote,
            committed: self.raft.raft_log.committed,
            applied: self.raft.raft_log.applied,
        }
    }

    /// The leader that appended the entry with the end `end`.
    fn leader_at(&self, end: u64) -> Option<LeaderId> {
        self.log().position(end).map(LeaderId::of)
    }

    pub(super) fn check_change(&self, before: Marks) -> Result<(), LogError> {
        let now = self.marks();
        ensure(now.vote >= before.vote, "a vote never decreases")?;
        ensure(
            now.committed >= before.committed,
            "the commit index never decreases",
        )?;
        ensure(
            now.committed <= self.log().end,
            "the log has every committed entry",
        )?;
        if now.applied != before.applied {
            let visible_end = self.state().visible_end();
            ensure(
                visible_end == now.applied && now.applied <= now.committed,
                "readers see only committed and applied entries",
            )?;
        }
        match self.leadership() {
            Some(leader) if now.committed > before.committed => self.check_commit(leader),
            _ => Ok(()),
        }
    }

    /// Counts by the membership in the log, and not by the library's copy of it.
    fn check_commit(&self, leader: LeaderId) -> Result<(), LogError> {
        let log = &self.raft.raft_log;
        let has_stored = |node| {
            self.matched(node) >= log.committed
                && (node != leader.node || log.persisted >= log.committed)
        };
        ensure(
            self.members.has_majority(has_stored),
            "a majority has stored a committed entry",
        )?;
        ensure(
            self.leader_at(log.committed) == Some(leader),
            "a leader counts replicas only for its own entries",
        )
    }

    pub(super) fn check_append(&self, envelope: &Envelope) -> Result<(), LogError> {
        let end = self.log().end;
        let next = self.state().entry_position;
        let leader = Some(LeaderId::of(envelope.position));
        ensure(envelope.position.index == end, "a log has no holes")?;
        ensure(
            envelope.first_ordinal == next.first_ordinal,
            "positions have no gaps",
        )?;
        ensure(
            leader >= self.leader_at(end),
            "the leaders in a log never decrease",
        )?;
        if envelope.kind != EntryKind::Append || self.leadership().is_none() {
            return Ok(());
        }
        ensure(
            self.leader_at(self.raft.raft_log.applied) == leader,
            "a leader accepts puts only after it has applied all earlier entries",
        )?;
        ensure(
            arrival_after(next.time, envelope.time) == envelope.time,
            "arrival times decrease only after a clock that was ahead",
        )
    }

    /// The entries after `end` are about to be deleted. `committed` is the commit index before the leader's request.
    pub(super) fn check_truncate(end: u64, committed: u64) -> Result<(), LogError> {
        ensure(end >= committed, "no leader overwrites a committed entry")
    }

    /// This follower is about to confirm the leader's log through `last`. It cannot look at an entry that it has trimmed.
    pub(super) fn check_confirm(&self, last: Option<Position>) -> Result<(), LogError> {
        let end = end_of(last);
        ensure(
            end < self.log().start || self.log().position(end) == last,
            "a follower confirms only entries that it has",
        )
    }

    /// This replica is about to send its vote for `candidate`.
    pub(crate) fn check_grant(&self, candidate: LeaderId) -> Result<(), LogError> {
        let stored = self.state().vote;
        ensure(
            stored >= Some(Vote::for_candidate(candidate)),
            "a vote is stored before it is granted",
        )
    }
}

#[cfg(test)]
mod tests {
    use anabranch_store::FaultyStore;
    use anabranch_store::entry::EntryBuilder;

    use super::*;
    use crate::core::consensus::Campaign;
    use crate::replica_test::{FIRST, OWN, entries, follower, last, send, started_on};
    use crate::values::messages::Voted;

    type Bug = fn(&mut Consensus) -> Result<(), LogError>;

    fn append_blank(replica: &mut Consensus, position: Position, gap: u64) -> Result<(), LogError> {
        let mut next = replica.state().entry_position;
        next.first_ordinal += gap;
        let (entry, bytes) = EntryBuilder::blank(next).place_as_entry(replica.shard, position);
        replica.append(entry, bytes, replica.raft.term)
    }

    fn commit_alone(replica: &mut Consensus) -> Result<(), LogError> {
        replica.campaign(Campaign::Election, 0)?;
        let vote = Vote::new(2, OWN);
        let ballot = Voted {
            vote,
            is_granted: true,
            last: None,
        };
        replica.on_voted(2, vote, ballot)?;
        replica.raft.raft_log.committed = replica.log().end;
        Ok(())
    }

    #[tokio::test]
    async fn a_broken_invariant_stops_the_replica_and_stores_nothing() {
        const LATER: LeaderId = LeaderId { term: 2, node: 2 };
        let bugs: [(&str, Bug); 9] = [
            ("no holes", |it| append_blank(it, FIRST.at(4), 0)),
            ("no gaps", |it| append_blank(it, FIRST.at(3), 1)),
            ("leaders in a log", |it| {
                append_blank(it, LeaderId::default().at(3), 0)
            }),
            ("every committed entry", |it| it.truncate(1)),
            ("a majority", commit_alone),
            ("confirms only", |it| it.check_confirm(Some(LATER.at(2)))),
            ("before it is granted", |replica| {
                replica.raise_vote(Vote::for_candidate(LATER));
                replica.check_grant(LATER)
            }),
            ("vote never decreases", |replica| {
                replica.vote = None;
                Ok(())
            }),
            ("readers see", |replica| {
                replica.raft.raft_log.applied = 3;
                Ok(())
            }),
        ];
        for (name, bug) in bugs {
            let disk = FaultyStore::new();
            let group = started_on(&disk).await;
            send(&group, entries(FIRST, FIRST.at(0), 2, FIRST.at(1))).await;
            let replica = group.receiver().0.replica().expect("it runs");
            let error = replica.try_change(bug).expect_err(name);
            assert!(error.to_string().contains(name), "{name}: {error}");
            // The first request stops the group, and the second would start it.
            for _ in 0..2 {
                let request = entries(FIRST, FIRST.at(2), 1, FIRST.at(1));
                let answer = group.receiver().append_entries(request, None).await;
                assert!(
                    matches!(answer, Err(LogError::BrokenInvariant(_))),
                    "{name}"
                );
            }
            let restarted = follower(disk);
            restarted.journal().load().await.expect("it loads");
            assert_eq!(last(&restarted), Some(FIRST.at(2)), "{name}");
        }
    }
}
