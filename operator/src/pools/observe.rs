//! Reads pools, their `StatefulSet`s, pods, volumes and shards.

use std::collections::{BTreeMap, BTreeSet};

use anabranch_catalog::Catalog as _;
use anabranch_catalog_kube::{KubernetesCatalog, PoolShard};
use anabranch_crds::ShardPool;
use anabranch_crds::labels::POOL;
use anabranch_domain::ShardUid;
use anabranch_domain::catalog::{ShardStatus, Stream, StreamStatus};
use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::{PersistentVolumeClaim, Pod};
use kube::ResourceExt as _;
use kube::api::ListParams;
use kube::core::DeserializeGuard;
use tracing::warn;

use super::claims::pod_of_claim;
use super::occupancy::{StreamOccupancy, occupancy};
use super::placement::{Occupancy, PlacedShard, ShardStage};
use crate::resources::set_name;
use crate::streams::{HELM_RELEASE, PlacementSpec};

#[derive(Debug, Clone)]
pub(super) struct ObservedPool {
    pub(super) pool: ShardPool,
    pub(super) set: Option<StatefulSet>,
    /// Claims of its pods' volumes, including those of removed pods.
    pub(super) claims: Vec<PersistentVolumeClaim>,
    /// Includes terminating pods.
    pub(super) pods: Vec<Pod>,
    /// Includes those that move to another pool, while they have a replica here.
    pub(super) shards: Vec<PlacedShard>,
    /// Replicas of the open shards that running reshards will still create.
    pub(super) planned_replicas: u32,
    /// Streams that name the pool, or still have replicas in it.
    pub(super) streams: u32,
    /// Whether a stream names the pool.
    pub(super) is_named: bool,
    /// Whether it was created for a stream that names another pool now.
    pub(super) has_owner_left: bool,
}

impl ObservedPool {
    /// Whether the pool is deleted as soon as it is empty.
    pub(super) fn is_retiring(&self) -> bool {
        self.has_owner_left && !self.is_named
    }
}

/// Reads all pools of the namespace. `load` returns the bytes per second written to a shard. `skip` gets the name and the error
/// of each pool that this release cannot read.
pub(super) async fn observe(
    pools: &kube::Api<DeserializeGuard<ShardPool>>,
    (sets, pods): (&kube::Api<StatefulSet>, &kube::Api<Pod>),
    claims: &kube::Api<PersistentVolumeClaim>,
    catalog: &KubernetesCatalog,
    placements: &BTreeMap<String, PlacementSpec>,
    (load, skip): (impl Fn(ShardUid) -> u64, impl Fn(&str, &str)),
) -> Result<Vec<ObservedPool>, kube::Error> {
    let all = pools.list(&ListParams::default()).await?;
    let selector = "app.kubernetes.io/component=shard,app.kubernetes.io/name=anabranch";
    let of_shard_pods = ListParams::default().labels(selector);
    let sets = sets.list(&of_shard_pods).await?;
    let claims = claims.list(&ListParams::default()).await?;
    let pods = pods.list(&of_shard_pods).await?;
    let serving = catalog.snapshot();
    let streams = placements
        .iter()
        .map(|(name, PlacementSpec { pool, factor })| {
            let stream = serving.stream(name).map(|it| (&**it, occupancy(it)));
            let factor = *factor;
            (
                name,
                PoolStream {
                    pool,
                    factor,
                    stream,
                },
            )
        });
    let streams: BTreeMap<_, _> = streams.collect();
    let observed = all.items.into_iter().filter_map(|guarded| {
        let name = guarded.name_any();
        let pool = match guarded.0 {
            Ok(pool) => pool,
            Err(unreadable) => {
                warn!(pool = name, %unreadable, "pool skipped: this release cannot read it");
                skip(&name, &unreadable.error);
                return None;
            }
        };
        let set_name = set_name(&name);
        let set = sets.items.iter().find(|set| set.name_any() == set_name);
        // Includes retained shards of deleted streams. Their pods must stay, so that a new stream can adopt the
        // records.
        let shards = catalog.shards_in_pool(&name);
        let present: BTreeSet<_> = shards.iter().map(|it| &it.stream).collect();
        let users = streams.iter().filter(|(stream, it)| {
            *it.pool == name || (it.stream.is_some() && present.contains(*stream))
        });
        let users = u32::try_from(users.count()).unwrap_or(u32::MAX);
        let shards = shards.into_iter().filter_map(|it| {
            let stream = streams.get(&it.stream);
            let load = load(it.shard.uid);
            let is_own = it.pool == name;
            let placed = placed_shard(it, stream, load)?;
            Some(if is_own { placed } else { departing(placed) })
        });
        let of_pool = streams.values().filter(|it| *it.pool == name);
        let planned = of_pool.clone().map(PoolStream::planned_replicas);
        let is_claim_of_pool =
            |claim: &&PersistentVolumeClaim| pod_of_claim(claim, &set_name).is_some();
        let is_pod_of_pool = |pod: &&Pod| pod.labels().get(POOL) == Some(&name);
        Some(ObservedPool {
            set: set.cloned(),
            claims: claims
                .items
                .iter()
                .filter(is_claim_of_pool)
                .cloned()
                .collect(),
            pods: pods.items.iter().filter(is_pod_of_pool).cloned().collect(),
            shards: shards.collect(),
            planned_replicas: planned.fold(0, u32::saturating_add),
            streams: users,
            is_named: of_pool.count() > 0,
            has_owner_left: has_owner_left(&pool, catalog, placements),
            pool,
        })
    });
    Ok(observed.collect())
}

/// By `placements`, as `is_named` is: the object may have changed since.
fn has_owner_left(
    pool: &ShardPool,
    catalog: &KubernetesCatalog,
    placements: &BTreeMap<String, PlacementSpec>,
) -> bool {
    let name = pool.name_any();
    let owners = pool.owner_references();
    let stream = (!owners.is_empty() && !pool.annotations().contains_key(HELM_RELEASE))
        .then(|| catalog.object(&name));
    stream.flatten().is_some_and(|stream| {
        let uid = stream.metadata.uid.as_ref();
        let placement = placements.get(stream.spec.stream_name.as_ref().unwrap_or(&name));
        owners.iter().any(|it| Some(&it.uid) == uid)
            && stream.spec.pool.is_some_and(|named| named != name)
            && placement.is_some_and(|it| it.pool != name)
    })
}

/// The shard as the pool that it leaves sees it.
fn departing(shard: PlacedShard) -> PlacedShard {
    let assigned = u32::try_from(shard.replicas.len()).unwrap_or(u32::MAX);
    PlacedShard {
        stage: ShardStage::Retained,
        // The other pool adds the replicas of a raised factor.
        factor: shard.factor.min(assigned),
        ..shard
    }
}

/// A `DataStream`.
struct PoolStream<'a> {
    pool: &'a String,
    factor: u32,
    /// `None` until the stream is in the catalog.
    stream: Option<(&'a Stream, StreamOccupancy)>,
}

impl PoolStream<'_> {
    fn planned_replicas(&self) -> u32 {
        let shards = self.stream.as_ref().map_or(0, |(_, it)| it.planned_shards);
        shards.saturating_mul(self.factor)
    }
}

/// Combines a shard with its stream. `None` for a child whose siblings do not all exist yet: its split has not begun.
fn placed_shard(it: PoolShard, of: Option<&PoolStream<'_>>, load: u64) -> Option<PlacedShard> {
    let assigned_count = u32::try_from(it.shard.replicas.len()).unwrap_or(1).max(1);
    let stream = of.and_then(|of| of.stream.as_ref());
    // The `Shard` object alone does not show whether its stream still uses it.
    let known = stream.and_then(|(stream, occupancy)| {
        let occupancy = *occupancy.shards.get(&it.shard.uid)?;
        Some((stream, stream.shards.get(&it.shard.id)?.status, occupancy))
    });
    if known.is_none() && it.shard.parent.is_some() && it.shard.replicas.is_empty() {
        return None;
    }
    // Such a child can have pods. The planned replicas of its reshard count it already.
    let is_beginning = it.shard.parent.is_some()
        && it.voters.is_empty()
        && stream.is_some_and(|(stream, _)| stream.running_reshard().is_some());
    Some(PlacedShard {
        shard: it.shard.uid,
        factor: of.map_or(assigned_count, |of| of.factor),
        stage: match known {
            Some((_, ShardStatus::Creating, _)) => ShardStage::Creating,
            // A restored stream has open and closed shards before it has logs.
            Some((stream, ..)) if stream.status == StreamStatus::Creating => ShardStage::Creating,
            Some((stream, ..)) if stream.is_serving() => ShardStage::Serving,
            _ => ShardStage::Retained,
        },
        occupancy: match known {
            Some((.., occupancy)) => occupancy,
            None if it.is_closed => Occupancy::Closed,
            None if is_beginning => Occupancy::Temporary,
            None => Occupancy::Open,
        },
        replicas: it.shard.replicas,
        voters: it.voters,
        leader: it.leader,
        load,
    })
}
