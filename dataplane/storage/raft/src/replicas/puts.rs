//! Passes the appends of one put to their loops. Those of one loop share a lock, a write, a message to each peer, and one wake-up of
//! the caller.

use std::sync::Arc;

use anabranch_domain::Timestamp;
use anabranch_shard_api::AppendResult;
use tokio::sync::oneshot;
use tokio::time::{Instant, timeout_at};

use super::Replicas;
use crate::core::puts::calls::{CallKey, Results};
use crate::core::replica::Standing;
use crate::core::{IfThrottled, Put, ShardAppend};
use crate::group::Group;
use crate::journal::pod_loop::PodLoop;

#[derive(Clone, Copy, Debug)]
pub struct PutRules {
    pub if_throttled: IfThrottled,
    /// By the clock of the write limits.
    pub now: Timestamp,
    /// Appends that are not complete at this time continue, and have an unknown outcome.
    pub deadline: Option<Instant>,
    /// Whether the caller knows a reason for which a leader might refuse records.
    pub is_hindered: bool,
}

/// The appends of a put in one loop.
struct Pending<'a> {
    pod_loop: &'a PodLoop,
    call: CallKey,
    results: oneshot::Receiver<Results>,
}

impl Replicas {
    /// Appends the records that are within the write limits. Returns one result for each append.
    ///
    /// A leader without any trouble takes its append at once. For any other shard, `prepare` returns the group, with its
    /// [`Intake`](crate::Intake), and its standing. If it returns `None`, so does the append.
    pub async fn put(
        &self,
        appends: Vec<ShardAppend>,
        mut rules: PutRules,
        mut prepare: impl FnMut(&ShardAppend) -> Option<(Arc<Group>, Standing)>,
    ) -> Vec<Option<AppendResult>> {
        let largest = appends
            .iter()
            .map(|it| it.append.records.bytes().len())
            .max();
        rules.is_hindered = rules.is_hindered
            || self.settings.disk.gives_way()
            || !self.settings.room.has_all()
            || self.loops[0].store.admits(largest.unwrap_or(0)).is_err();

        let mut results: Vec<_> = appends.iter().map(|_| None).collect();
        let of_loops = self.by_loop(appends, |it| it.shard);
        let started =
            of_loops.map(|(pod_loop, appends)| start(pod_loop, appends, rules, &mut prepare));
        for pending in started.collect::<Vec<_>>() {
            for (index, result) in pending.finish(rules.deadline).await {
                results[index] = Some(result);
            }
        }
        results
    }
}

fn start<'a>(
    pod_loop: &'a PodLoop,
    appends: Vec<(usize, ShardAppend)>,
    rules: PutRules,
    prepare: &mut impl FnMut(&ShardAppend) -> Option<(Arc<Group>, Standing)>,
) -> Pending<'a> {
    let time = pod_loop.time();
    let mut hindered = Vec::new();
    let put = pod_loop.change(|core| {
        let put = Put {
            call: core.calls(time).begin(appends.len()),
            if_throttled: rules.if_throttled,
            now: rules.now,
        };
        for (index, part) in appends {
            match core.unhindered(part.shard).filter(|_| !rules.is_hindered) {
                Some(slot) => core.put(slot, put, index, part, Standing::default()),
                None => hindered.push((index, part)),
            }
        }
        put
    });

    // The groups outlive the lock, because the last owner of a replica takes it to remove the replica.
    let (groups, prepared): (Vec<_>, Vec<_>) = hindered
        .into_iter()
        .filter_map(|(index, part)| {
            prepare(&part).map(|(group, standing)| (group, (index, part, standing)))
        })
        .unzip();
    let (sender, results) = oneshot::channel();
    pod_loop.change(|core| {
        for (group, (index, part, standing)) in groups.iter().zip(prepared) {
            core.put(group.journal().slot, put, index, part, standing);
        }
        core.calls(time)
            .seal(put.call, move |results| _ = sender.send(results));
    });
    Pending {
        pod_loop,
        call: put.call,
        results,
    }
}

impl Pending<'_> {
    async fn finish(mut self, deadline: Option<Instant>) -> Results {
        if let Some(deadline) = deadline {
            if let Ok(results) = timeout_at(deadline, &mut self.results).await {
                return results.expect("the loop answers each call");
            }
            let time = self.pod_loop.time();
            (self.pod_loop).change(|core| core.calls(time).abandon(self.call));
        }
        self.results.await.expect("the loop answers each call")
    }
}
