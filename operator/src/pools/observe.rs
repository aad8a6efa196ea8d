//! Reads pools, their `StatefulSet`s, pods, volumes and shards.

use std::collections::{BTreeMap, BTreeSet};

use anabranch_catalog::Catalog as _;
use anabranch_catalog_kube::{OperatorCatalog, PoolShard};
use anabranch_crds::ShardPool;
use anabranch_crds::labels::POOL;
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
use crate::context::Context;
use crate::resources::set_name;
use crate::streams::{HELM_RELEASE, PlacementSpec};

/// A pool with the Kubernetes objects and the shards that belong to it.
#[derive(Debug, Clone)]
pub(super) struct ObservedPool {
    pub(super) pool: ShardPool,
    pub(super) set: Option<StatefulSet>,
    /// Claims of its pods' volumes, including those of removed pods.
    pub(super) claims: Vec<PersistentVolumeClaim>,
    /// Its pods, including those that are terminating.
    pub(super) pods: Vec<Pod>,
    /// Its shards. A shard that moves to another pool is included while it has a replica here.
    pub(super) shards: Vec<PlacedShard>,
    /// Replicas of the open shards that running reshards will still create.
    pub(super) planned_replicas: u32,
    /// The number of streams that name the pool, or still have replicas in it.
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

/// Reads all pools of the namespace. `skip` gets the name and the error of each pool that this release cannot read.
pub(super) async fn observe(
    context: &Context,
    placements: &BTreeMap<String, PlacementSpec>,
    skip: impl Fn(&str, &str),
) -> Result<Vec<ObservedPool>, kube::Error> {
    let all = context
        .api::<DeserializeGuard<ShardPool>>()
        .list(&ListParams::default())
        .await?;
    let selector = "app.kubernetes.io/component=shard,app.kubernetes.io/name=anabranch";
    let of_shard_pods = ListParams::default().labels(selector);
    let sets = context.api::<StatefulSet>().list(&of_shard_pods).await?;
    let claims = context
        .api::<PersistentVolumeClaim>()
        .list(&ListParams::default())
        .await?;
    let pods = context.api::<Pod>().list(&of_shard_pods).await?;

    let catalog = &context.catalog;
    let snapshot = catalog.snapshot();
    let streams: BTreeMap<_, _> = placements
        .iter()
        .map(|(name, placement)| {
            let created = snapshot.stream(name).map(|stream| CreatedStream {
                stream,
                occupancy: occupancy(stream),
            });
            (
                name,
                PoolStream {
                    pool: &placement.pool,
                    factor: placement.factor,
                    created,
                },
            )
        })
        .collect();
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
        let shards = catalog.replicas().shards_in_pool(&name);
        let present: BTreeSet<_> = shards.iter().map(|shard| &shard.stream).collect();
        let stream_count = streams
            .iter()
            .filter(|(stream_name, stream)| {
                *stream.pool == name || (stream.created.is_some() && present.contains(*stream_name))
            })
            .count();
        let shards = shards.into_iter().filter_map(|member| {
            let stream = streams.get(&member.stream);
            let load = context.disks.write_rate(member.shard.uid);
            let is_own = member.pool == name;
            let placed = placed_shard(member, stream, load)?;
            Some(if is_own { placed } else { departing(placed) })
        });

        let of_pool = streams.values().filter(|stream| *stream.pool == name);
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
            streams: u32::try_from(stream_count).unwrap_or(u32::MAX),
            is_named: of_pool.count() > 0,
            has_owner_left: has_owner_left(&pool, catalog, placements),
            pool,
        })
    });
    Ok(observed.collect())
}

/// Whether the stream that owns `pool` names another pool now. Like `is_named`, this also consults `placements`,
/// because the object may have changed since they were read.
fn has_owner_left(
    pool: &ShardPool,
    catalog: &OperatorCatalog,
    placements: &BTreeMap<String, PlacementSpec>,
) -> bool {
    let name = pool.name_any();
    let owners = pool.owner_references();
    let stream = (!owners.is_empty() && !pool.annotations().contains_key(HELM_RELEASE))
        .then(|| catalog.object(&name));
    stream.flatten().is_some_and(|stream| {
        let uid = stream.metadata.uid.as_ref();
        let placement = placements.get(stream.spec.stream_name.as_ref().unwrap_or(&name));
        owners.iter().any(|owner| Some(&owner.uid) == uid)
            && stream.spec.pool.is_some_and(|named| named != name)
            && placement.is_some_and(|placement| placement.pool != name)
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

/// What a pool needs to know about a `DataStream`.
struct PoolStream<'a> {
    pool: &'a String,
    factor: u32,
    /// `None` until the stream is in the catalog.
    created: Option<CreatedStream<'a>>,
}

struct CreatedStream<'a> {
    stream: &'a Stream,
    occupancy: StreamOccupancy,
}

/// A shard as its stream in the catalog has it.
#[derive(Clone, Copy)]
struct UsedShard<'a> {
    stream: &'a Stream,
    status: ShardStatus,
    occupancy: Occupancy,
}

impl PoolStream<'_> {
    fn planned_replicas(&self) -> u32 {
        let shards = self
            .created
            .as_ref()
            .map_or(0, |created| created.occupancy.planned_shards);
        shards.saturating_mul(self.factor)
    }
}

/// Combines a shard with its stream. `None` for a child whose siblings do not all exist yet: its split has not begun.
fn placed_shard(
    member: PoolShard,
    owner: Option<&PoolStream<'_>>,
    load: u64,
) -> Option<PlacedShard> {
    let shard = member.shard;
    let created = owner.and_then(|owner| owner.created.as_ref());
    // The `Shard` object alone does not show whether its stream still uses it.
    let used = created.and_then(|created| {
        Some(UsedShard {
            stream: created.stream,
            occupancy: *created.occupancy.shards.get(&shard.uid)?,
            status: created.stream.shards.get(&shard.id)?.status,
        })
    });
    if used.is_none() && shard.parent.is_some() && shard.replicas.is_empty() {
        return None;
    }

    let stage = match used {
        Some(used) if used.status == ShardStatus::Creating => ShardStage::Creating,
        // A restored stream has open and closed shards before it has logs.
        Some(used) if used.stream.status == StreamStatus::Creating => ShardStage::Creating,
        Some(used) if used.stream.is_serving() => ShardStage::Serving,
        _ => ShardStage::Retained,
    };

    // A child can have pods before its split has begun. The planned replicas of its reshard count it already.
    let is_beginning = shard.parent.is_some()
        && member.voters.is_empty()
        && created.is_some_and(|created| created.stream.running_reshard().is_some());
    let occupancy = match used {
        Some(used) => used.occupancy,
        None if member.is_closed => Occupancy::Closed,
        None if is_beginning => Occupancy::Temporary,
        None => Occupancy::Open,
    };

    let assigned_count = u32::try_from(shard.replicas.len()).unwrap_or(1).max(1);
    Some(PlacedShard {
        shard: shard.uid,
        factor: owner.map_or(assigned_count, |owner| owner.factor),
        stage,
        occupancy,
        replicas: shard.replicas,
        voters: member.voters,
        leader: member.leader,
        load,
    })
}
