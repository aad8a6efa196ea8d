//! Handles the Raft messages of other replicas: entries, votes, pre-votes, snapshots and leadership transfers.
//!
//! A message starts a stopped group. If a message finds that the group has failed, the group stops and reads its log
//! from disk again.

use std::time::Duration;

use anabranch_domain::{PodName, Timestamp};
use anabranch_store::LogError;
use tokio::time::Instant;

use crate::core::consensus::{Campaign, Consensus};
use crate::core::log_state::LogState;
use crate::group::divergence;
use crate::group::leadership::{Leader, Leadership};
use crate::group::lifecycle::Lifecycle;
use crate::group::membership::joining;
use crate::group::state::GroupState;
use crate::journal::ReplicaHandle;
use crate::values::divergence::Difference;
use crate::values::messages::{
    AppendEntries, Appended, InstallSnapshot, Readers, RequestVote, Transfer, Voted,
};
use crate::values::proto::response::Answer;
use crate::values::types::{LeaderId, Vote, end_of};

/// How long the target of a leadership transfer waits for the rest of the leader's log.
const TAKE_OVER_TIMEOUT: Duration = Duration::from_millis(400);

/// How a replica would answer a vote request.
pub(crate) struct PreVoted {
    pub is_granted: bool,
    /// The working leader that the replica follows, if that is why it would refuse.
    pub leader: Option<PodName>,
}

impl PreVoted {
    const REFUSED: Self = Self {
        is_granted: false,
        leader: None,
    };
}

/// Handles the messages for one group. See the [module](self).
#[derive(Clone, Copy)]
pub(crate) struct Receiver<'a>(pub &'a GroupState);

impl Receiver<'_> {
    /// Does not wait if the group runs, so that the requests of one stream keep their order.
    async fn replica(self) -> Result<ReplicaHandle, LogError> {
        let now = Instant::now().into_std();
        self.0.watch(|watch| watch.last_message_at = Some(now));
        match self.0.replica() {
            Some(replica) => Ok(replica),
            // Boxed, because most requests find the group running.
            None => Box::pin(Lifecycle(self.0).running_or_start()).await,
        }
    }

    /// Lets `replica` handle a request. Returns its answer once everything that the answer rests on is on disk.
    async fn answer<T>(
        self,
        replica: &ReplicaHandle,
        handle: impl FnOnce(&mut Consensus) -> Result<T, LogError>,
    ) -> Result<T, LogError> {
        match replica.change_durably(handle).await {
            Ok(answer) => Ok(answer),
            Err(_) => Err(Box::pin(Lifecycle(self.0).stop_if_failed(replica)).await),
        }
    }

    /// The answer to entries, with what the leader must know about this replica.
    pub(crate) fn answer_with(self, appended: Appended) -> Answer {
        let readers = Readers::if_any(self.0.journal.look(|replica| replica.has_readers));
        let has_room = self.0.settings.room.has(self.0.journal.shard());
        Answer::Appended(appended.to_proto(readers, has_room))
    }

    /// Like [`Self::answer`], for a request of `leader` that may contradict the log.
    async fn answer_or_repair<T>(
        self,
        replica: &ReplicaHandle,
        leader: LeaderId,
        handle: impl FnOnce(&mut Consensus) -> Result<Result<T, Difference>, LogError>,
    ) -> Result<T, LogError> {
        match self.answer(replica, handle).await? {
            Ok(answer) => Ok(answer),
            Err(difference) => {
                Err(Box::pin(divergence::repair(self.0, replica, leader, difference)).await)
            }
        }
    }

    /// Entries from a leader. `created_at` is the creation time of the shard, if its first entry is among them.
    pub(crate) async fn append_entries(
        self,
        request: AppendEntries,
        created_at: Option<Timestamp>,
    ) -> Result<Appended, LogError> {
        let replica = self.replica().await?;
        if let Some(created_at) = created_at {
            self.0.journal.set_created_at(created_at);
        }
        let journal = &self.0.journal;
        let leader = request.leader;
        let now = Instant::now().into_std();
        journal.change(|replica| replica.note_leader(leader, now))?;
        // Only a repeated request has entries that the log has already.
        let log_end = journal.with(LogState::next_index).unwrap_or(0);
        if let Some(sent) = request.last_header_before(log_end)
            && Box::pin(divergence::has_other_content(journal, sent)).await
        {
            replica.try_change(|it| it.diverge_in_content(leader))?;
        }
        // The replica can apply only what this request shows to be in the leader's log.
        let end = end_of(request.previous) + request.entries.len() as u64;
        let committed = request.committed.filter(|at| at.index < end);
        let answer = self
            .answer_or_repair(&replica, leader, |it| it.append_entries(request))
            .await?;
        if answer == Appended::Done && self.0.is_joining() {
            Box::pin(joining::finish_if_caught_up(self.0, leader, committed)).await?;
        }
        Ok(answer)
    }

    /// A vote request. This replica refuses it while it follows a working leader, unless the leader itself asked for
    /// the election: a candidate that is partitioned from the leader must not replace it.
    pub(crate) async fn vote(self, request: RequestVote) -> Result<Voted, LogError> {
        let replica = self.replica().await?;
        let candidate = request.vote.leader.node;
        let follows_leader =
            !request.is_transfer && self.leader_other_than(candidate, &replica).is_some();
        let is_open = !follows_leader && !self.0.is_joining();
        let voted = self
            .answer(&replica, |it| it.vote(request, is_open))
            .await?;
        if voted.is_granted {
            replica.try_change(|it| it.check_grant(request.vote.leader))?;
        }
        Ok(voted)
    }

    /// A pre-vote: tells a candidate whether an election would succeed, and changes no vote.
    pub(crate) async fn pre_vote(self, request: RequestVote) -> Result<PreVoted, LogError> {
        if Leadership(self.0).gives_way() {
            // This replica could not store the vote.
            return Ok(PreVoted::REFUSED);
        }
        let replica = self.replica().await?;
        let candidate = request.vote.leader.node;
        if let Some(leader) = self.leader_other_than(candidate, &replica) {
            // See `Election::wake_leader`.
            replica.try_change(|replica| {
                replica.repeat_commit_index(candidate);
                Ok(())
            })?;
            return Ok(PreVoted {
                is_granted: false,
                leader: Some(leader),
            });
        }
        if self.0.is_joining() {
            return Ok(PreVoted::REFUSED);
        }
        if Leadership(self.0).is_here() {
            self.0
                .journal
                .unsettle(|it| it.watch.is_asked_to_lead = true);
        }
        let known = self.0.journal.with(|state| (state.vote, state.last));
        let (vote, last) = known.ok_or(LogError::Reloading)?;
        if vote.is_some_and(|vote| vote.elected(candidate)) {
            // The last known leader asks for votes, so it no longer leads.
            self.0
                .journal
                .unsettle(|it| it.watch.leader_is_candidate = true);
        }
        Ok(PreVoted {
            is_granted: request.last >= last && !Leadership(self.0).can_do_better_than(candidate),
            leader: None,
        })
    }

    /// The working leader that this replica follows, unless that is `candidate`.
    fn leader_other_than(self, candidate: u64, replica: &ReplicaHandle) -> Option<PodName> {
        if replica.leadership().is_some() {
            let peers = self.0.settings.peers.as_ref();
            return peers.map(|peers| peers.pod().clone());
        }
        let vote = self.0.journal.with(|state| state.vote).flatten();
        match Leadership(self.0).leader() {
            Leader::Other(pod) if vote.is_some_and(|vote| vote.leader.node != candidate) => {
                Some(pod)
            }
            _ => None,
        }
    }

    pub(crate) async fn install_snapshot(
        self,
        request: &InstallSnapshot,
    ) -> Result<Vote, LogError> {
        let replica = self.replica().await?;
        self.answer_or_repair(&replica, request.leader, |it| it.install_snapshot(request))
            .await
    }

    /// A leader that transfers its leadership. Returns the reason for a refusal; empty if this replica campaigns.
    pub(crate) async fn transfer_leader(self, request: Transfer) -> Result<&'static str, LogError> {
        if request.to != self.0.settings.node {
            return Ok("the request is for another replica");
        }
        let replica = self.replica().await?;
        if self.0.is_joining() {
            return Ok("the replica has not finished joining");
        }
        let term_min = self.0.settings.term_clock.term_min();
        let deadline = Instant::now() + TAKE_OVER_TIMEOUT;
        match replica
            .wait_for(deadline, |it| it.can_take_over(&request))
            .await
        {
            Some(true) => replica
                .try_change(|it| it.campaign(Campaign::Transfer, term_min))
                .map(|()| ""),
            Some(false) => Ok("the replica has voted since, or has diverged"),
            None => Ok("the replica lacks a part of the log"),
        }
    }
}
