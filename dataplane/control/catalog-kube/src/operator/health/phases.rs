//! The phases `Open` and `Sealing` in the status of a `Shard` object. They follow from other objects (ADR 2), so a reshard
//! spends no write of its own on them.

use std::time::Duration;

use anabranch_catalog::CatalogError;
use anabranch_crds::shard::ShardPhase;
use anabranch_domain::catalog::{Shard, ShardStatus, Snapshot};
use anabranch_domain::{ShardId, Timestamp};
use serde_json::Value;

use crate::client::Planned;
use crate::operator::common_writes::status_write;
use crate::operator::health::{HEALTH_WRITES_MAX, Health};
use crate::rendering;
use crate::view::View;

/// An ordinary split or merge is over by then.
const SEALING_SHOWN_AFTER: Duration = Duration::from_secs(10);

impl Health {
    /// Writes the phase `Sealing` for some parents whose split or merge takes unusually long.
    pub async fn report_sealing_shards(&self, now: Timestamp) -> Result<(), CatalogError> {
        let planned = || sealing_writes(&self.shared.view(), &self.shared.newest.load(), now);
        // The usual case. It does not wait for the write lock.
        if planned().is_empty() {
            return Ok(());
        }
        let _guard = self.shared.write_lock.lock().await;
        self.shared.execute_all(planned()).await
    }
}

fn sealing_writes(view: &View, snapshot: &Snapshot, now: Timestamp) -> Vec<Planned> {
    let mut planned = Vec::new();
    for stream in snapshot.streams.values() {
        let has_lasted = |child: &ShardId| {
            let child = stream.shards.get(child);
            child.is_some_and(|child| child.created.plus(SEALING_SHOWN_AFTER) <= now)
        };
        let running = stream
            .running_reshard()
            .into_iter()
            .flat_map(|reshard| &reshard.running);
        let lasting = running.filter(|operation| operation.children.iter().any(has_lasted));
        planned.extend(lasting.flat_map(|it| &it.parents).filter_map(|id| {
            let object = view.shard(&stream.name, *id)?;
            let status = phase_patch(object, stream.shards.get(id)?)?;
            Some(status_write(view, object, &status))
        }));
    }
    planned.truncate(HEALTH_WRITES_MAX);
    planned
}

/// The status of a routable `shard`, if its `object` shows another phase.
pub(crate) fn phase_patch(object: &anabranch_crds::Shard, shard: &Shard) -> Option<Value> {
    let phase = match shard.status {
        ShardStatus::Open => ShardPhase::Open,
        ShardStatus::Sealing => ShardPhase::Sealing,
        ShardStatus::Creating | ShardStatus::Closed { .. } => return None,
    };
    let stored = object.status.as_ref();
    let is_outdated =
        stored.is_none_or(|status| status.phase != phase && status.closed_at.is_none());
    is_outdated.then(|| rendering::shard_status(shard))
}
