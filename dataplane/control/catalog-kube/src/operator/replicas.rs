//! Reads and writes the placement of each shard: its pool, the pods assigned to its replicas, and its Raft voters.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use anabranch_catalog::CatalogError;
use anabranch_crds::shard_pool::set_name;
use anabranch_domain::{PodName, ShardId, StreamName};
use kube::ResourceExt as _;
use serde_json::json;

use crate::client::{Planned, ignore_conflict};
use crate::kind::Kind;
use crate::operator::common_writes::status_write;
use crate::placed_shards::PoolShard;
use crate::shared::Shared;
use crate::view::View;
use crate::writes::{Verb, Write};

/// The shards that one call moves to another pool, so that a large stream does not delay the reconcile of the others.
const POOL_CHANGES_MAX: usize = 100;

/// A change of the pods of a shard.
#[derive(Debug, Clone, Copy)]
pub struct Assignment<'a> {
    pub stream: &'a StreamName,
    pub shard: ShardId,
    pub from: &'a [PodName],
    pub to: &'a [PodName],
}

/// The voters of a shard, as reported by its leader.
#[derive(Debug, Clone)]
pub struct VoterReport {
    pub stream: StreamName,
    pub shard: ShardId,
    /// Written only to a status that [`Health::report_shard_health`](crate::Health::report_shard_health) has not written yet.
    pub leader: Option<PodName>,
    pub voters: Vec<PodName>,
}

impl VoterReport {
    /// The write of the report. `None` if the status already has the voters, or will get them with the health of the shard.
    fn write(&self, view: &View) -> Option<Planned> {
        let known = view.shard(&self.stream, self.shard)?;
        let status = known.status.as_ref();
        if status.is_some_and(|status| are_names_of(&status.voters, &self.voters)) {
            return None;
        }
        let mut patch = json!({ "voters": self.voters });
        if status.is_none_or(|status| status.conditions.is_empty()) {
            let assigned = &known.spec.replicas;
            let is_assigned = |pod: &PodName| assigned.iter().any(|name| name == pod.as_str());
            // The first report of its health writes them too.
            if status.is_none_or(|status| status.voters.is_empty())
                && self.voters.len() == assigned.len()
                && self.voters.iter().all(is_assigned)
            {
                return None;
            }
            patch["leader"] = json!(self.leader);
        }
        Some(status_write(view, known, &patch))
    }
}

/// Assigns shards to pools and pods, and records their voters.
pub struct Replicas {
    pub(super) shared: Arc<Shared>,
}

impl Replicas {
    /// All shards of a pool, including those of deleted streams, and those that move away and still have a replica in it.
    /// An archived shard is in no pool.
    pub fn shards_in_pool(&self, pool: &str) -> Vec<PoolShard> {
        let view = self.shared.view();
        let set = set_name(pool);
        let shards = &view.objects.shards;
        shards
            .streams()
            .filter_map(|stream| shards.placed(stream)?.by_set.get(&set))
            .flatten()
            .map(|placed| PoolShard::clone(placed))
            .collect()
    }

    /// Whether [`Self::report_voters`] has something to write for `report`.
    pub fn has_new_voters(&self, report: &VoterReport) -> bool {
        report.write(&self.shared.view()).is_some()
    }

    /// Writes the voters that have changed to the status of their shards, all at the same time.
    pub async fn report_voters(&self, reports: &[VoterReport]) -> Result<(), CatalogError> {
        let _guard = self.shared.write_lock.lock().await;
        let planned = {
            let view = self.shared.view();
            reports.iter().filter_map(|it| it.write(&view)).collect()
        };
        self.shared.execute_all(planned).await
    }

    /// The replication factor in the spec of each stream.
    pub fn replication_factors(&self) -> HashMap<StreamName, u32> {
        let view = self.shared.view();
        let factors = view.objects_of.keys().filter_map(|name| {
            let factor = view.object_of(name)?.spec.replication.factor;
            Some((name.clone(), factor))
        });
        factors.collect()
    }

    /// The voters of each shard of a stream, from the shard status. An archived shard has none.
    pub fn reported_voters(&self, stream: &StreamName) -> BTreeMap<ShardId, Vec<PodName>> {
        let view = self.shared.view();
        let object = view.object_of_stream(stream);
        let placed = object.and_then(|object| view.objects.shards.placed(&object));
        placed
            .into_iter()
            .flat_map(|placed| &placed.all)
            .map(|placed| (placed.shard.id, placed.voters.clone()))
            .collect()
    }

    /// Assigns shards to other pods, concurrently. An assignment is skipped if its shard is no longer on the pods in `from`, or
    /// if its write meets a conflict.
    pub async fn assign_replicas(
        &self,
        assignments: &[Assignment<'_>],
    ) -> Result<(), CatalogError> {
        // The usual case. It does not wait for the write lock.
        if assignments.is_empty() {
            return Ok(());
        }
        let _guard = self.shared.write_lock.lock().await;
        let planned = {
            let view = self.shared.view();
            let writes = assignments.iter().filter_map(|assignment| {
                let object = view.object_of_stream(assignment.stream)?;
                let known = view.shard(assignment.stream, assignment.shard)?;
                are_names_of(&known.spec.replicas, assignment.from).then(|| Write {
                    kind: Kind::Shard,
                    name: known.name_any(),
                    stream: object,
                    verb: Verb::Patch(json!({ "spec": { "replicas": assignment.to } })),
                })
            });
            Planned::on(&view.objects, writes.collect())
        };
        ignore_conflict(self.shared.execute_in_any_order(planned).await)
    }

    /// Gives the shards of a stream to `pool`, unless their current pool `is_paused`. That pool then moves the replicas.
    pub async fn assign_pool(
        &self,
        stream: &StreamName,
        pool: &str,
        is_paused: impl Fn(&str) -> bool,
    ) -> Result<(), CatalogError> {
        let elsewhere: Vec<ShardId> = {
            let view = self.shared.view();
            let Some(object) = view.object_of_stream(stream) else {
                return Ok(());
            };
            view.objects
                .shards_of(&object)
                .map(|shard| &shard.spec)
                .filter(|spec| {
                    spec.pool != pool && spec.archive.is_none() && !is_paused(&spec.pool)
                })
                .filter_map(|spec| spec.shard_id.parse().ok())
                .collect()
        };
        for shard in elsewhere.into_iter().take(POOL_CHANGES_MAX) {
            let change = |_: &_| Some(Verb::Patch(json!({ "spec": { "pool": pool } })));
            self.write_shard(stream, shard, change).await?;
        }
        Ok(())
    }

    /// Makes the write that `change` returns for the current version of a shard's object, if it exists.
    async fn write_shard(
        &self,
        stream: &StreamName,
        shard: ShardId,
        change: impl Fn(&anabranch_crds::Shard) -> Option<Verb>,
    ) -> Result<(), CatalogError> {
        let needs_write = {
            let view = self.shared.view();
            let shard = view.shard(stream, shard);
            shard.is_some_and(|known| change(known).is_some())
        };
        // The usual case. It does not wait for the write lock.
        if !needs_write {
            return Ok(());
        }
        let _guard = self.shared.write_lock.lock().await;
        let planned = {
            let view = self.shared.view();
            let Some(object) = view.object_of_stream(stream) else {
                return Ok(());
            };
            let Some(known) = view.shard(stream, shard) else {
                return Ok(());
            };
            let Some(verb) = change(known) else {
                return Ok(());
            };
            let write = Write {
                kind: Kind::Shard,
                name: known.name_any(),
                stream: object,
                verb,
            };
            Planned::on(&view.objects, vec![write])
        };
        ignore_conflict(self.shared.execute(planned).await)
    }
}

fn are_names_of(texts: &[String], pods: &[PodName]) -> bool {
    let texts = texts.iter().map(String::as_str);
    texts.eq(pods.iter().map(PodName::as_str))
}
