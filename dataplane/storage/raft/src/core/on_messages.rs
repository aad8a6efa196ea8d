//! Passes the lists of leaders, and the answers of followers, to their replicas.
//!
//! A list takes effect only on a follower that runs, has joined and agrees with its leader. Any other request may have to start a
//! group or read its log. So it comes by itself, and holds up no other shard.

use std::time::Instant;

use anabranch_domain::ShardUid;
use anabranch_store::entry::Position;

use super::Core;
use super::consensus::{Consensus, Session};
use super::keys::RunKey;
use super::outbox::Senders;
use crate::values::entry_list::Confirmation;
use crate::values::messages::{AppendEntries, Appended, Readers};
use crate::values::proto::response::Answer;
use crate::values::types::LeaderId;

impl Core {
    /// The run of `shard`, if it has joined, follows `leader` and has a log that `fits`.
    fn follower_of(
        &mut self,
        shard: ShardUid,
        leader: LeaderId,
        now: Instant,
        fits: impl FnOnce(&Consensus) -> bool,
    ) -> Option<RunKey> {
        let slot = *self.running.get(&shard)?;
        let replica = &mut self.replicas[slot];
        let run = replica.run().filter(|run| {
            let consensus = &run.consensus;
            consensus.follows(leader) && fits(consensus) && !consensus.state().is_joining
        });
        let run = run?.number;
        replica.note_leader(leader, now).ok()?;
        Some(RunKey { slot, run })
    }

    /// Appends an entry from a list. `None` if it needs a request of its own. It may be confirmed only once the
    /// [newest write](Self::newest_write) of the run has succeeded.
    pub(crate) fn take_listed_entry(
        &mut self,
        shard: ShardUid,
        request: AppendEntries,
        now: Instant,
    ) -> Option<(RunKey, Readers)> {
        let previous = request.previous?;
        let key = self.follower_of(shard, request.leader, now, |it| it.ends_with(previous))?;
        let appended = self.try_change(key, |consensus| consensus.append_entries(request));
        let readers = Readers::if_any(self.replicas[key.slot].has_readers);
        matches!(appended, Ok(Ok(Appended::Done))).then_some((key, readers))
    }

    /// Takes a commit index from a list. False if it needs a request of its own.
    pub(crate) fn take_commit_index(
        &mut self,
        shard: ShardUid,
        committed: Position,
        now: Instant,
    ) -> bool {
        let follower = self.follower_of(shard, LeaderId::of(committed), now, |_| true);
        follower.is_some_and(|key| {
            let taken = self.try_change(key, |consensus| Ok(consensus.commit_through(committed)));
            taken.unwrap_or(false)
        })
    }

    /// Handles the answer to a request of an outbox. `None`: there is none. A replica that fails on it shows that in its status.
    pub(crate) fn on_answer(&mut self, senders: Senders, answer: Option<&Answer>) {
        match (senders, answer) {
            (Senders::Append(key, sent), answer) => {
                let _ = self.try_change(key, |leader| leader.on_appended(sent, answer));
            }
            (Senders::List(listed), Some(Answer::Confirmations(bytes)))
                if bytes.len() == listed.len() =>
            {
                for ((key, sent), byte) in listed.into_iter().zip(bytes) {
                    let confirmation = Confirmation::decode(*byte);
                    let _ = self.try_change(key, |leader| leader.on_listed(sent, confirmation));
                }
            }
            (Senders::List(listed), _) => {
                for (key, sent) in listed {
                    let _ = self.try_change(key, |leader| leader.on_appended(sent, None));
                }
            }
            (Senders::CommitIndexes(leaders), Some(Answer::CommitIndexesTaken(taken))) => {
                let refused = taken.refused.iter();
                let refused = refused.filter_map(|offset| leaders.get(*offset as usize));
                self.tell(refused, Consensus::on_commit_index_refused);
            }
            (Senders::CommitIndexes(leaders), _) => self.tell(&leaders, Consensus::on_unreachable),
        }
    }

    fn tell<'a>(
        &mut self,
        leaders: impl IntoIterator<Item = &'a (RunKey, Session)>,
        news: fn(&mut Consensus, Session),
    ) {
        for (key, session) in leaders {
            let _ = self.try_change(*key, |leader| {
                news(leader, *session);
                Ok(())
            });
        }
    }
}
