//! Waits at the end of a shard, on the feed of the replica that the next read would ask. If that read needs no other replica, the
//! wait has a credit, and the pod pushes the new records.

use anabranch_domain::catalog::{Shard, Stream};
use anabranch_domain::{PodName, ShardUid};
use futures_util::FutureExt as _;
use tokio::time::{Instant, sleep_until, timeout_at};

use super::read::Read;
use super::reads::unavailable;
use super::replica_choice::{Source, WaitPlace, choose, place_of_wait};
use super::{READ_BACKOFF, RemoteShards};
use crate::remote::archives::with_serving_pods;
use crate::{
    Freshness, ReadBatch, ReadError, ReadFrom, ReadLimits, ReadMode, Reader, ReplicaSelector,
    Resume, proto as pb,
};

const EVENT: ReadMode = ReadMode {
    reader: Reader::FanOut,
    freshness: Freshness::Leading,
};
/// The pod only tells that its log has advanced.
pub(super) const NO_CREDIT: ReadLimits = ReadLimits::new(0, 0);

/// Readers with equal waits share one.
#[derive(Clone, PartialEq, Eq, Hash)]
pub(super) struct Wait {
    pod: PodName,
    shard: ShardUid,
    from: Resume,
    credit: ReadLimits,
    needs_leader: bool,
}

impl RemoteShards {
    /// Returns the records after `from` if the pod has pushed them.
    pub(super) async fn wait_on_feed(
        &self,
        selector: &ReplicaSelector,
        stream: &Stream,
        shard: &Shard,
        from: Resume,
        credit: ReadLimits,
        deadline: Instant,
    ) -> Option<ReadBatch> {
        let shard = &*with_serving_pods(stream, shard);
        let now = Instant::now();
        let leader = self.pods.leader_of(shard);
        let replicas = self.near.replicas_of(shard, leader.as_ref());
        let source = choose(replicas, selector, EVENT, shard.archive.is_none(), now);
        let place = place_of_wait(source, replicas, selector);
        let until = place.and_then(|place| place.until);
        let deadline = until.map_or(deadline, |until| deadline.min(until));
        if deadline <= now {
            return None;
        }

        if let Some(WaitPlace { pod, may_push, .. }) = place {
            let wait = Wait {
                pod: pod.clone(),
                shard: shard.uid,
                from,
                credit: if may_push { credit } else { NO_CREDIT },
                needs_leader: matches!(source, Source::Leader(_)),
            };
            let read = Read {
                stream,
                shard,
                from: ReadFrom::Resume(from),
                limits: wait.credit,
                mode: EVENT,
            };
            // Only the leader may skip expired records, unless the subscription has selected its replica.
            let may_skip = !matches!(source, Source::Trusted(_));
            let is_valid = |batch: &ReadBatch| {
                (may_skip || read.is_continued_by(batch)) && read.missed_purge(batch).is_none()
            };
            if let Ok(pushed) = self.join_wait(wait, read, deadline).await {
                return pushed.filter(is_valid);
            }
        }
        // The caller reads next, which finds another replica. The pause prevents a busy loop if there is none.
        sleep_until(deadline.min(now + READ_BACKOFF)).await;
        None
    }

    /// `None` if the wait has ended without records.
    async fn join_wait(
        &self,
        wait: Wait,
        read: Read<'_>,
        deadline: Instant,
    ) -> Result<Option<ReadBatch>, ReadError> {
        let connection = self.pods.connection(&wait.pod).map_err(unavailable)?;
        let mut request = read.request();
        if wait.needs_leader {
            request.set_freshness(pb::Freshness::Leading);
        }
        let call = async move {
            let time = deadline.saturating_duration_since(Instant::now());
            let answer = timeout_at(deadline, connection.feed.wait(request, time)).await;
            answer.unwrap_or(Ok(None))
        };
        // A wait that another reader has started may have a later deadline.
        let joined = timeout_at(deadline, self.shared_waits.ask(wait, call.boxed())).await;
        let pushed = joined.unwrap_or(Ok(None)).map_err(unavailable)?;
        pushed.map(|it| self.batch(read.shard, it)).transpose()
    }
}
