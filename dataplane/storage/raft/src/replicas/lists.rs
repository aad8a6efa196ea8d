//! Passes the lists from a leader's pod to the loops: entries that continue the logs of running followers, and commit indexes.
//!
//! **Invariant:** a list takes effect when its future is first polled, so that the requests of one stream keep their order.

use anabranch_domain::ShardUid;
use bytes::Bytes;
use tokio::time::Instant;

use super::Replicas;
use crate::journal::pod_loop::after_write;
use crate::values::entry_list::{self, Confirmation};
use crate::values::messages::{self, Malformed};
use crate::values::proto as pb;
use crate::values::proto::response::Answer;

impl Replicas {
    /// Returns the confirmations once their entries are on disk.
    pub(super) async fn take_entries(&self, list: Bytes) -> Result<Answer, Malformed> {
        let requests = entry_list::decode(&list)?;
        drop(list);
        let now = Instant::now().into_std();
        let room = &self.settings.room;
        let has_all_room = room.has_all();
        let refused = Confirmation::encode(None);
        let mut confirmations = vec![refused; requests.len()];
        let mut waits = Vec::new();
        for (pod_loop, requests) in self.by_loop(requests, |(shard, _)| *shard) {
            let count = requests.len();
            let mut taken = Vec::with_capacity(count);
            let is_clean = pod_loop.change(|core| {
                let mut newest = 0;
                for (offset, (shard, request)) in requests {
                    if let Some((key, readers)) = core.take_listed_entry(shard, request, now) {
                        let has_room = has_all_room || room.has(shard);
                        confirmations[offset] =
                            Confirmation::encode(Some(Confirmation { readers, has_room }));
                        newest = newest.max(core.newest_write(key));
                        taken.push((offset, key));
                    }
                }
                after_write(core, newest)
            });
            waits.push((pod_loop, count, taken, is_clean));
        }

        for (pod_loop, count, taken, is_clean) in waits {
            // A replica may also have failed on a later entry of this list, before the wait began.
            if is_clean.await && taken.len() == count {
                continue;
            }
            pod_loop.look(|core| {
                for (offset, key) in taken {
                    if core.run(key).is_none_or(|run| run.consensus.has_failed()) {
                        confirmations[offset] = refused;
                    }
                }
            });
        }
        Ok(Answer::Confirmations(confirmations.into()))
    }

    pub(super) fn take_commit_indexes(
        &self,
        list: &pb::CommitIndexes,
    ) -> Result<Answer, Malformed> {
        let decode = |sent: &pb::CommitIndex| {
            let committed = sent.committed.map(messages::position_from_proto);
            Ok((messages::shard_from_proto(&sent.shard)?, committed))
        };
        let sent: Vec<(ShardUid, _)> = list
            .commit_indexes
            .iter()
            .map(decode)
            .collect::<Result<_, _>>()?;
        let now = Instant::now().into_std();
        let mut refused = Vec::new();
        for (pod_loop, sent) in self.by_loop(sent, |(shard, _)| *shard) {
            pod_loop.change(|core| {
                for (offset, (shard, committed)) in sent {
                    if !committed.is_some_and(|at| core.take_commit_index(shard, at, now)) {
                        refused.extend(u32::try_from(offset));
                    }
                }
            });
        }
        Ok(Answer::CommitIndexesTaken(pb::CommitIndexesTaken {
            refused,
        }))
    }
}
