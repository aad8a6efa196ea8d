//! Makes this replica the leader of its group: a pre-vote, then an election, then catching up.
//!
//! **Invariant:** proposals go only to a leader that has applied everything before its own term. So its next entry is
//! placed at the real end of the log, and it knows every append token that was ever acknowledged.

use std::time::Duration;

use anabranch_domain::PodName;
use anabranch_store::LogError;
use tokio::time::{Instant, sleep, timeout};

use crate::core::consensus::Campaign;
use crate::group::leadership::{Leader, Leadership};
use crate::group::quorum::{Audience, Ballot, Quorum};
use crate::group::state::GroupState;
use crate::journal::ReplicaHandle;
use crate::values::messages;
use crate::values::proto::response::Answer;
use crate::values::types::{LeaderId, Vote};

/// How long a replica tries to become the leader.
const ELECTION_TIMEOUT: Duration = Duration::from_secs(2);
/// How long one round of votes may take before the next one starts.
const VOTE_ROUND_TIMEOUT: Duration = Duration::from_millis(400);
const PRE_VOTE_TIMEOUT: Duration = Duration::from_millis(300);
const PRE_VOTE_BACKOFF: Duration = Duration::from_millis(100);
const ELECTION_POLL_INTERVAL: Duration = Duration::from_millis(20);

/// The result of a pre-vote: how a real election would end.
#[derive(Debug, PartialEq, Eq)]
enum PreVote {
    Won,
    OtherLeader(PodName),
    /// A majority is unreachable or has a longer log.
    Lost,
}

/// The elections of one group. See the [module](self).
#[derive(Clone, Copy)]
pub struct Election<'a>(pub(crate) &'a GroupState);

impl Election<'_> {
    /// Returns once this replica leads and has caught up. Fails with [`LogError::NotLeader`] if another replica leads
    /// or this one is not elected in time.
    pub(crate) async fn lead(self, replica: &ReplicaHandle) -> Result<LeaderId, LogError> {
        let leadership = Leadership(self.0);
        let not_leader = |leader| Err(LogError::NotLeader { leader });
        let deadline = Instant::now() + self.0.settings.timeout(ELECTION_TIMEOUT, 3);
        let mut next_round = Instant::now();
        loop {
            let changed = self.0.journal.changed();
            let (leads, has_quorum) = replica.look(|replica| {
                replica.check_running()?;
                Ok::<_, LogError>((replica.leadership(), replica.has_quorum()))
            })??;
            if let Some(leader) = leads {
                if has_quorum && leadership.has_caught_up(leader) {
                    self.0.watch(|watch| {
                        watch.leaderless_since = None;
                        watch.is_asked_to_lead = false;
                    });
                    return Ok(leader);
                }
            } else {
                if let Leader::Other(pod) = leadership.leader() {
                    return not_leader(Some(pod));
                }
                let peers = self.0.settings.peers.as_ref();
                if peers.is_some_and(|peers| peers.is_leaving())
                    || leadership.gives_way()
                    || !leadership.is_voter()
                {
                    return not_leader(None);
                }
                if Instant::now() >= next_round {
                    match self.pre_vote().await {
                        PreVote::Won => {}
                        PreVote::OtherLeader(pod) => return not_leader(Some(pod)),
                        PreVote::Lost => {
                            sleep(PRE_VOTE_BACKOFF).await;
                            if Instant::now() >= deadline {
                                return not_leader(None);
                            }
                            continue;
                        }
                    }
                    next_round = Instant::now() + self.0.settings.timeout(VOTE_ROUND_TIMEOUT, 1);
                    let term_min = self.0.settings.term_clock.term_min();
                    replica.try_change(|replica| replica.campaign(Campaign::Election, term_min))?;
                }
            }
            if Instant::now() >= deadline {
                return not_leader(None);
            }
            // No notification comes when a pod dies or returns, so the wait is bounded and the state is polled.
            let _ = timeout(ELECTION_POLL_INTERVAL, changed).await;
        }
    }

    /// Makes an idle leader run again: the pre-vote tells it that a replica waits for the commit index.
    pub async fn wake_leader(self) {
        let _ = self.pre_vote().await;
    }

    /// Asks the other voters how they would answer a vote request of this replica, without starting an election. An
    /// election that it cannot win would only disturb the leader (Ongaro, *Consensus: Bridging Theory and Practice*,
    /// §9.6).
    async fn pre_vote(self) -> PreVote {
        let Some(peers) = &self.0.settings.peers else {
            return PreVote::Won;
        };
        let known = self.0.journal.with(|state| {
            let term = state.vote.map_or(0, |vote| vote.leader.term);
            (Quorum::of(state), term, state.last, state.vote)
        });
        let Some((applied, term, last, vote_before)) = known else {
            return PreVote::Lost;
        };
        let quorum = Quorum::of_election(self.0).unwrap_or(applied);
        let vote = Vote::new(term + 1, self.0.settings.node);
        let call = messages::pre_vote_to_proto(vote, last);
        let time_limit = self.0.settings.timeout(PRE_VOTE_TIMEOUT, 1);
        let asked = quorum.ask(
            self.0,
            Audience::All,
            &call,
            time_limit,
            |answer| match answer {
                Ok(Answer::Voted(voted)) if voted.is_granted => Ballot::Granted,
                Ok(Answer::Voted(voted)) => Ballot::Refused(voted.leader.parse().ok()),
                _ => Ballot::Missing,
            },
        );
        if let Err(leader) = asked.await {
            let other = leader.filter(|pod| pod != peers.pod());
            return other.map_or(PreVote::Lost, PreVote::OtherLeader);
        }
        let vote_now = self.0.journal.with(|state| state.vote).flatten();
        if vote_now == vote_before {
            PreVote::Won
        } else {
            PreVote::Lost
        }
    }
}
