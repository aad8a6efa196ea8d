//! How a replica becomes the leader, takes proposals, and gives its leadership to another one.

use std::collections::BTreeSet;

use anabranch_store::LogError;
use anabranch_store::entry::{EntryBuilder, EntryKind};
use bytes::Bytes;
use raft::StateRole;
use raft::eraftpb::{self, Message, MessageType};

use super::Consensus;
use crate::values::divergence::Divergence;
use crate::values::members::Membership;
use crate::values::membership_encoding::encode_membership;
use crate::values::messages::{Transfer, Voted};
use crate::values::types::{LeaderId, Vote};

/// A caught-up follower may lack this many entries: they are being sent.
const LAG_ENTRIES_MAX: u64 = 64;

/// Why a replica starts an election.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Campaign {
    /// The group has no leader that is alive.
    Election,
    /// The leader has asked this replica to take over.
    Transfer,
}

/// Why a membership was not proposed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum ChangeRefused {
    #[error("this replica does not lead, or is transferring its leadership")]
    NotLeading,
    #[error("an earlier change of the replicas is not committed yet")]
    InProgress,
    #[error("the replicas do not form a valid membership")]
    Invalid,
}

impl Consensus {
    /// Leads under the stored vote, without an election and without a new entry. Safe only if the disk has every entry that
    /// was ever sent under that vote.
    pub(crate) fn resume(&mut self) -> Result<(), LogError> {
        let own = self.raft.id;
        let is_elected = self.vote.is_some_and(|vote| vote.elected(own));
        let Some(progress) = self.raft.mut_prs().get_mut(own).filter(|_| is_elected) else {
            return Ok(());
        };
        progress.become_replicate();
        self.raft.state = StateRole::Leader;
        self.raft.leader_id = own;
        self.update_followers();
        self.raft.maybe_commit();
        self.raft.bcast_append();
        self.send_requests()
    }

    /// Starts an election in the next term, or in `term_min` if that is later. Does nothing on a leader, on a replica that is no
    /// voter, and while entries are not on disk.
    pub(crate) fn campaign(&mut self, campaign: Campaign, term_min: u64) -> Result<(), LogError> {
        let own = self.raft.id;
        let is_stored = self.raft.raft_log.persisted == self.log().end;
        if self.leadership().is_some() || !self.members.has_voter(own) || !is_stored {
            return Ok(());
        }
        // Voters compare only log positions, so they cannot detect a log that differs in content. Such a replica must not
        // campaign. If the positions differ, the voters see whether this log lacks a committed entry.
        if self.divergence() == Some(Divergence::InContent) {
            return Ok(());
        }
        let term = self.vote.map_or(0, |vote| vote.leader.term);
        let vote = Vote::new(term.saturating_add(1).max(term_min), own);
        // The library increments its term when it campaigns, so start one below the wanted number.
        let number = self.term_of(vote.leader)?;
        self.raft.become_follower(number - 1, raft::INVALID_ID);
        self.raise_vote(vote);
        self.raft.campaign(match campaign {
            Campaign::Transfer => raft::CAMPAIGN_TRANSFER,
            Campaign::Election => raft::CAMPAIGN_ELECTION,
        });
        self.begin_leading()
    }

    /// Handles the answer of `voter` to the request for the vote `asked`.
    pub(crate) fn on_voted(
        &mut self,
        voter: u64,
        asked: Vote,
        ballot: Voted,
    ) -> Result<(), LogError> {
        self.yield_to(ballot.vote)?;
        if self.vote != Some(asked) || self.raft.state != StateRole::Candidate {
            return Ok(());
        }
        let answer = Message {
            from: voter,
            term: self.raft.term,
            reject: !ballot.is_granted || ballot.vote.leader != asked.leader,
            ..Message::default()
        };
        self.step(MessageType::MsgRequestVoteResponse, answer)?;
        self.begin_leading()
    }

    /// If the election is won, the library has appended the first entry of the term.
    fn begin_leading(&mut self) -> Result<(), LogError> {
        if let Some(leader) = self.leadership() {
            self.raise_vote(Vote::for_leader(leader));
            self.agree_through(u64::MAX);
            self.update_followers();
            let entry_position = self.state().entry_position;
            self.place(leader, EntryBuilder::blank(entry_position))?;
        }
        self.send_requests()
    }

    /// Gives `builder` the position of the entry that the library has just appended. Returns the encoded entry.
    fn place(&mut self, leader: LeaderId, builder: EntryBuilder) -> Result<Bytes, LogError> {
        let position = leader.at(self.log().end);
        let (entry, bytes) = builder.place_as_entry(self.shard, position);
        self.append(entry, bytes.clone(), self.raft.term)?;
        self.finish_appending()?;
        Ok(bytes)
    }

    /// Appends an entry and sends it to the followers. Returns its end.
    fn append_own(&mut self, leader: LeaderId, builder: EntryBuilder) -> Result<u64, LogError> {
        if !self.raft.append_entry(&mut [eraftpb::Entry::default()]) {
            return Err(LogError::Raft("the entry was dropped".to_owned()));
        }
        let has_records = builder.envelope().kind == EntryKind::Append;
        let bytes = self.place(leader, builder)?;
        self.send_newest(has_records.then_some(&bytes))?;
        Ok(self.log().end)
    }

    pub(crate) fn is_transferring(&self) -> bool {
        self.raft.lead_transferee.is_some()
    }

    fn takes_proposals(&self, leader: LeaderId) -> bool {
        self.leadership() == Some(leader) && !self.is_transferring()
    }

    /// Proposes an entry that was made for the leadership `leader`. Under another one, its ordinals might be wrong. Returns the end
    /// of the entry, or `None` if it is refused.
    pub(crate) fn propose(&mut self, leader: LeaderId, builder: EntryBuilder) -> Option<u64> {
        let is_next = builder.envelope().first_ordinal == self.state().entry_position.first_ordinal;
        if !is_next || !self.takes_proposals(leader) {
            return None;
        }
        let appended = self.try_change(|replica| replica.append_own(leader, builder));
        appended.ok()
    }

    /// Proposes the membership that `change` makes of the newest one. This replica must stay a voter.
    pub(crate) fn propose_members(
        &mut self,
        leader: LeaderId,
        change: impl FnOnce(&Membership) -> Option<Membership>,
    ) -> Result<Result<(), ChangeRefused>, LogError> {
        if !self.takes_proposals(leader) {
            return Ok(Err(ChangeRefused::NotLeading));
        }
        if !self.unapplied_members.is_empty() {
            return Ok(Err(ChangeRefused::InProgress));
        }
        let Some(members) = change(&self.members).filter(|it| it.has_voter(leader.node)) else {
            return Ok(Err(ChangeRefused::Invalid));
        };
        let entry_position = self.state().entry_position;
        let builder = EntryBuilder::membership(entry_position, &encode_membership(&members));
        self.append_own(leader, builder).map(|_| Ok(()))
    }

    /// Moves the [start of the shard](crate::values::shard_start). A leader appends a blank entry, whose requests carry the start.
    pub(crate) fn move_shard_start(&mut self, index: u64) -> Result<(), LogError> {
        if self.store_shard_start(index)
            && self.members.hosts().len() > 1
            && let Some(leader) = self.leadership()
            && self.takes_proposals(leader)
        {
            let entry_position = self.state().entry_position;
            self.append_own(leader, EntryBuilder::blank(entry_position))?;
        }
        Ok(())
    }

    /// Takes no more proposals, so that `target` can get the whole log. Returns the request that makes it campaign.
    pub(crate) fn begin_transfer(&mut self, target: u64) -> Option<Transfer> {
        let from = Vote::for_leader(self.leadership()?);
        self.raft.lead_transferee = Some(target);
        Some(Transfer {
            from,
            to: target,
            last: self.log().position(self.log().end),
        })
    }

    pub(crate) fn abort_transfer(&mut self) {
        self.raft.abort_leader_transfer();
        self.has_news = true;
    }

    /// The end of the entries that `node` is known to have.
    pub(crate) fn matched(&self, node: u64) -> u64 {
        let progress = self.raft.prs().get(node);
        progress.map_or(0, |progress| progress.matched)
    }

    /// Whether a majority has answered this leader since it started.
    pub(crate) fn has_quorum(&self) -> bool {
        let has_answered = |node| node == self.raft.id || self.followers.has_answered(node);
        self.leadership().is_some() && self.members.has_majority(has_answered)
    }

    /// Whether every replica has the whole log. True on a follower, which does not know.
    pub(crate) fn is_fully_replicated(&self) -> bool {
        let mut all = self.raft.prs().iter();
        self.leadership().is_none() || all.all(|(_, progress)| progress.matched == self.log().end)
    }

    pub(crate) fn log_end(&self) -> u64 {
        self.log().end
    }

    /// Whether all of `nodes` have shown that they have the log through `end`, except for at most [`LAG_ENTRIES_MAX`] entries.
    pub(crate) fn have_reached(&self, nodes: &BTreeSet<u64>, end: u64) -> bool {
        nodes.iter().all(|&node| {
            (node == self.raft.id || self.followers.has_answered(node))
                && self.matched(node) + LAG_ENTRIES_MAX >= end
        })
    }
}
