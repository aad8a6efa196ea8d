//! Passes the appends of one put to the replicas of this process, which apply the write limits and measure the load.

use std::sync::Arc;

use anabranch_domain::ShardUid;
use anabranch_raft::{Directory as _, IfThrottled, Intake, PutRules, ShardAppend};
use anabranch_shard_api::AppendResult;
use tokio::time::Instant;

use super::ServedShards;
use crate::ShardHandle;
use crate::local::slots::Slot;

impl ServedShards {
    /// Appends the records that are within the write limits. Returns one result for each append. Those that are not complete at
    /// the `deadline` continue, and have an unknown outcome.
    ///
    /// `slot_of` is asked only for a shard that does not take puts here already. Without a slot, its append has no result.
    pub(crate) async fn append_all(
        &self,
        appends: Vec<ShardAppend>,
        if_throttled: IfThrottled,
        deadline: Option<Instant>,
        slot_of: impl Fn(ShardUid) -> Option<Arc<Slot>>,
    ) -> Vec<Option<AppendResult>> {
        let registry = &self.registry;
        let rules = PutRules {
            if_throttled,
            now: self.clock.now(),
            deadline,
            is_hindered: registry.faults().is_superseded()
                || registry.tier().is_some_and(|it| it.had_loss()),
        };
        let prepare = |part: &ShardAppend| {
            let slot = slot_of(part.shard)?;
            let handle = self.handle(slot.shard.borrowed());
            self.change_intake(&slot, &handle, |_| ());
            let standing = handle.standing(part.append.records.bytes().len());
            Some((handle.group().clone(), standing))
        };
        registry.replicas().put(appends, rules, prepare).await
    }

    /// Changes the write limiter and the load measurements of a replica, and creates them at their first use.
    pub(super) fn change_intake(
        &self,
        slot: &Slot,
        handle: &ShardHandle,
        change: impl FnOnce(&mut Intake),
    ) {
        let counters = slot.counters(&self.metrics);
        let now = self.clock.now();
        handle.group().with_intake(|intake| {
            change(intake.get_or_insert_with(|| {
                // The limits are read only now, because a change of them skips a replica without an intake.
                let limits = self.throttles.limits_of(slot.shard.uid);
                let defaults = *self.throttles.limits();
                Box::new(Intake::new(
                    slot.shard.range,
                    limits,
                    defaults,
                    counters.clone(),
                    now,
                ))
            }));
        });
    }

    /// `None` if the shard has had no put or read here.
    pub(crate) fn with_intake<T>(
        &self,
        shard: ShardUid,
        change: impl FnOnce(&mut Intake) -> T,
    ) -> Option<T> {
        let handle = self.registry.get(shard)?;
        handle
            .group()
            .with_intake(|intake| intake.as_deref_mut().map(change))
    }
}
