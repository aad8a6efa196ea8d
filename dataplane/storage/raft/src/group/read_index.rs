//! Confirms that a read on this leader sees everything that was acknowledged before the read began.
//!
//! A leader knows what it acknowledged, but not whether it still leads: it may have been partitioned or paused while
//! another replica was elected. So before it reports the end of the shard, it asks the voters whether they have voted
//! for another replica since (`ReadIndex`: Ongaro, *Consensus: Bridging Theory and Practice*, §6.4, without the
//! heartbeats). This needs no clock and starts no group that has a leader: a stopped replica answers from its stored
//! vote, which is in memory.
//!
//! **Invariant:** a confirmed leader had applied every acknowledged entry when the call began. Only a leader that has
//! applied an entry acknowledges it, and a later leader needs the vote of at least one replica that has just reported
//! that it gave none.

use std::time::Duration;

use anabranch_domain::{Bootstrap, PodName};
use anabranch_store::LogError;

use crate::core::log_state::LogState;
use crate::group::bootstrap::FIRST_TERM;
use crate::group::leadership::Leadership;
use crate::group::lifecycle::Lifecycle;
use crate::group::quorum::{Audience, Ballot, Quorum};
use crate::group::state::GroupState;
use crate::values::proto::response::Answer;
use crate::values::types::Vote;
use crate::values::{messages, proto as pb};

/// How long the voters may take to confirm a leader.
const CONFIRM_TIMEOUT: Duration = Duration::from_millis(500);

/// The read confirmations of one group. See the [module](self).
#[derive(Clone, Copy)]
pub struct ReadIndex<'a>(pub(crate) &'a GroupState);

impl ReadIndex<'_> {
    /// Returns once it is certain that everything acknowledged before this call is applied here. Fails with
    /// [`NotLeader`](LogError::NotLeader) if another replica leads or no majority confirms. The log must be loaded.
    pub async fn confirm(self) -> Result<(), LogError> {
        if !self.0.has_peers() {
            return Ok(());
        }
        let not_leader = |leader: Option<PodName>| LogError::NotLeader { leader };
        let applied_before = self.0.journal.with(LogState::visible_end);
        let Some((vote, quorum)) = self.claim() else {
            Lifecycle(self.0).replace_missing_first_member().await?;
            return Err(not_leader(Leadership(self.0).other_leader()));
        };
        let call = messages::confirm_to_proto(vote);
        let time_limit = self.0.settings.timeout(CONFIRM_TIMEOUT, 1);
        let confirmed = quorum.ask(
            self.0,
            Audience::MajorityFirst,
            &call,
            time_limit,
            |answer| match answer {
                Ok(Answer::Confirmed(confirmed)) if confirmed.is_followed => Ballot::Granted,
                Ok(Answer::Confirmed(confirmed)) => Ballot::Refused(confirmed.leader.parse().ok()),
                _ => Ballot::Missing,
            },
        );
        confirmed.await.map_err(not_leader)?;
        // This replica counted as granted. Its own vote is checked last, so that the check covers the whole call.
        let is_newest = |state: &LogState| state.vote.is_none_or(|newest| newest <= vote);
        // A log that has failed meanwhile is read again, and then applied only up to its stored commit index.
        let check = |state: &LogState| {
            (state.visible_end() >= applied_before.unwrap_or(0)).then(|| is_newest(state))
        };
        match self.0.journal.with(check).flatten() {
            Some(true) => Ok(()),
            Some(false) => Err(not_leader(Leadership(self.0).other_leader())),
            None => Err(LogError::Reloading),
        }
    }

    /// The vote under which this replica leads, and the voters. `None` if it does not lead, or has not applied what
    /// earlier leaders acknowledged.
    fn claim(self) -> Option<(Vote, Quorum)> {
        let own = self.0.settings.node;
        let is_uninitialized = self.0.journal.with(LogState::is_uninitialized)?;
        if let Bootstrap::InitialMembers(initial_members) = &self.0.bootstrap
            && is_uninitialized
        {
            // The group never ran, so nothing was written yet. Its first initial member will lead.
            let first = initial_members.first().filter(|first| first.node == own)?;
            let quorum = Quorum::of_initial_members(initial_members)?;
            return Some((Vote::new_committed(FIRST_TERM, first.node), quorum));
        }
        let (vote, quorum) = self
            .0
            .journal
            .with(|state| (state.vote, Quorum::of(state)))?;
        let vote = vote.filter(|vote| vote.elected(own))?;
        let running = self.0.running();
        let leads = match running {
            None => self.0.is_cleanly_stopped(),
            Some(running) => {
                let takes_proposals = running.leader == Some(vote.leader);
                running.replica.leadership() == Some(vote.leader)
                    && (takes_proposals || Leadership(self.0).has_caught_up(vote.leader))
            }
        };
        leads.then_some((vote, quorum))
    }

    /// Answers another replica that asks whether it still leads: yes, if this replica has not voted since `vote`.
    pub(crate) async fn answer(self, vote: &Vote) -> Result<pb::Confirmed, String> {
        self.0.load().await.map_err(|error| error.to_string())?;
        let is_followed = self
            .0
            .journal
            .with(|state| {
                // A joining replica does not know yet who the voters are.
                !state.is_joining && state.vote.is_none_or(|newest| newest <= *vote)
            })
            .ok_or("the log is being read again")?;
        let leader = Leadership(self.0).leader_pod().filter(|_| !is_followed);
        Ok(pb::Confirmed {
            is_followed,
            leader: leader.map(|pod| pod.to_string()).unwrap_or_default(),
        })
    }
}
