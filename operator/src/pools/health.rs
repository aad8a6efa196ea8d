//! Keeps the conditions of pools current while a reconcile takes long.

use std::time::Instant;

use anabranch_crds::condition::{
    Condition, ConditionStatus, ConditionType, ConditionUpdate, Reason, find,
};
use anabranch_crds::{ShardPool, Time};
use anabranch_process::{Clock as _, SystemClock};
use kube::ResourceExt as _;
use kube::api::{ListParams, Patch, PatchParams};
use kube::core::DeserializeGuard;
use serde_json::json;

use super::controller::PoolController;
use super::status::with_health;
use crate::health::conditions::amend;

impl PoolController {
    /// Updates the conditions of all pools that follow from the health of their shards, and shows a failure of the work on them.
    pub async fn write_health(&self) -> anyhow::Result<()> {
        let api = self.context.api::<DeserializeGuard<ShardPool>>();
        let factors = self.context.catalog.replicas().replication_factors();
        let pools = api.list(&ListParams::default()).await?.items;
        for guarded in pools {
            let (Ok(pool), Some(report)) = (guarded.0, self.context.health.latest()) else {
                continue;
            };

            let name = pool.name_any();
            let previous = pool.status.clone().unwrap_or_default();
            let shards = self
                .context
                .catalog
                .replicas()
                .shards_in_pool(&name)
                .into_iter()
                .filter_map(|member| report.shards.get(&member.shard.uid))
                .filter_map(|shard| Some(shard.with_factor(*factors.get(&shard.stream)?)));

            let now = Time::from_millis(SystemClock.now().as_millis())?;
            let mut conditions = with_health(&previous, &shards.collect::<Vec<_>>(), &report, now);
            if let Some(update) = self.failure(&name, &conditions) {
                amend(&mut conditions, update, now);
            }
            if conditions == previous.conditions {
                continue;
            }

            let patch = Patch::Merge(json!({
                "metadata": { "resourceVersion": pool.resource_version() },
                "status": { "conditions": conditions },
            }));
            api.patch_status(&name, &PatchParams::default(), &patch)
                .await?;
            self.context
                .emit_changes(&pool, &previous.conditions, &conditions);
        }
        Ok(())
    }

    /// The condition `Reconciled` for a lasting failure of the work on `pool`. `None` if there is no such failure, or
    /// if its `conditions` name a problem already.
    pub(super) fn failure(&self, pool: &str, conditions: &[Condition]) -> Option<ConditionUpdate> {
        let kind = ConditionType::Reconciled;
        let reason = Reason::ReconcileFailed;
        if find(conditions, kind)
            .is_some_and(|condition| condition.status == ConditionStatus::False)
        {
            return None;
        }
        let text = self
            .context
            .failures
            .lasting_of_pool(pool, Instant::now())?;
        Some(ConditionUpdate::does_not_hold(kind, reason, text))
    }
}
