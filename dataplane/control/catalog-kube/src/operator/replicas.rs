//! Where the replicas of a shard are assigned, and which pods vote.

use std::collections::{BTreeMap, HashMap};

use anabranch_catalog::CatalogError;
use anabranch_domain::{PodName, ShardId, ShardUid, StreamName};
use kube::ResourceExt as _;
use serde_json::json;

use crate::client::Planned;
use crate::shard_health::status_write;
use crate::writes::{Verb, Write};
use crate::{KubernetesCatalog, View, writes};

/// For each call, so that a large stream does not delay the reconcile of the others.
const POOL_CHANGES_MAX: usize = 100;

/// The pods of shards that have no object yet.
pub type Placements = HashMap<ShardUid, Vec<PodName>>;

/// Adds the pods to the creations among `writes`.
pub(crate) fn place_new_shards(writes: &mut [Write], placements: &Placements) {
    for write in writes
        .iter_mut()
        .filter(|it| it.kind == writes::Kind::Shard)
    {
        let Verb::Create(object) = &mut write.verb else {
            continue;
        };
        let uid = object["spec"]["uid"].as_str();
        let uid = uid.and_then(|text| text.parse::<ShardUid>().ok());
        if let Some(pods) = uid.and_then(|uid| placements.get(&uid)) {
            object["spec"]["replicas"] = json!(pods);
        }
    }
}

/// A change of the pods of a shard.
#[derive(Debug, Clone, Copy)]
pub struct Assignment<'a> {
    pub stream: &'a StreamName,
    pub shard: ShardId,
    pub from: &'a [PodName],
    pub to: &'a [PodName],
}

/// The voters of a shard, as its leader has named them.
#[derive(Debug, Clone)]
pub struct VoterReport {
    pub stream: StreamName,
    pub shard: ShardId,
    /// Written only to a status that [`KubernetesCatalog::report_shard_health`] has not written yet.
    pub leader: Option<PodName>,
    pub voters: Vec<PodName>,
}

impl VoterReport {
    fn write(&self, view: &View) -> Option<Planned> {
        let (_, known) = view.shard(&self.stream, self.shard)?;
        let status = known.status.as_ref();
        if status.is_some_and(|status| are_names_of(&status.voters, &self.voters)) {
            return None;
        }
        let mut patch = json!({ "voters": self.voters });
        if status.is_none_or(|status| status.conditions.is_empty()) {
            let assigned = &known.spec.replicas;
            let is_assigned = |pod: &PodName| assigned.iter().any(|it| it == pod.as_str());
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

impl KubernetesCatalog {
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
        self.execute_all(planned).await
    }

    /// Reads the status of a shard. `None` if it has none.
    pub fn with_shard_status<T>(
        &self,
        stream: &StreamName,
        shard: ShardId,
        read: impl FnOnce(&anabranch_crds::shard::ShardStatus) -> T,
    ) -> Option<T> {
        let view = self.shared.view();
        view.shard(stream, shard)?.1.status.as_ref().map(read)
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
        let Some(object) = view.object_of_stream(stream) else {
            return BTreeMap::new();
        };
        let shards = view.objects.shards_of(&object);
        let voters = shards
            .filter(|it| it.spec.archive.is_none())
            .filter_map(|it| {
                let voters = &it.status.as_ref()?.voters;
                let voters = voters.iter().filter_map(|pod| pod.parse().ok());
                Some((it.spec.shard_id.parse().ok()?, voters.collect()))
            });
        voters.collect()
    }

    /// Makes those `assignments` whose shard is still assigned to their `from`.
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
            let writes = assignments.iter().filter_map(|it| {
                let (object, known) = view.shard(it.stream, it.shard)?;
                are_names_of(&known.spec.replicas, it.from).then(|| Write {
                    kind: writes::Kind::Shard,
                    name: known.name_any(),
                    stream: object,
                    verb: Verb::Patch(json!({ "spec": { "replicas": it.to } })),
                })
            });
            Planned::on(&view.objects, writes.collect())
        };
        Self::ignore_conflict(self.shared.execute_in_stages(planned).await)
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
            let specs = view.objects.shards_of(&object).map(|it| &it.spec);
            let specs =
                specs.filter(|it| it.pool != pool && it.archive.is_none() && !is_paused(&it.pool));
            specs.filter_map(|it| it.shard_id.parse().ok()).collect()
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
            shard.is_some_and(|(_, known)| change(known).is_some())
        };
        // The usual case. It does not wait for the write lock.
        if !needs_write {
            return Ok(());
        }
        let _guard = self.shared.write_lock.lock().await;
        let planned = {
            let view = self.shared.view();
            let Some((object, known)) = view.shard(stream, shard) else {
                return Ok(());
            };
            let Some(verb) = change(known) else {
                return Ok(());
            };
            let write = Write {
                kind: writes::Kind::Shard,
                name: known.name_any(),
                stream: object,
                verb,
            };
            Planned::on(&view.objects, vec![write])
        };
        Self::ignore_conflict(self.shared.execute(planned).await)
    }
}

fn are_names_of(texts: &[String], pods: &[PodName]) -> bool {
    let texts = texts.iter().map(String::as_str);
    texts.eq(pods.iter().map(PodName::as_str))
}
