//! Reads pools, their `StatefulSet`s, pods, volumes and shards.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

use anabranch_catalog::Catalog as _;
use anabranch_catalog_kube::{OperatorCatalog, PoolShard};
use anabranch_crds::ShardPool;
use anabranch_crds::labels::POOL;
use anabranch_domain::catalog::{Shard, ShardStatus, Snapshot, Stream, StreamStatus};
use anabranch_domain::{PodName, ShardUid, Timestamp};
use anabranch_process::{Clock as _, SystemClock};
use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::{PersistentVolumeClaim, Pod};
use k8s_openapi::api::discovery::v1::EndpointSlice;
use k8s_openapi::api::events::v1::Event;
use kube::ResourceExt as _;
use kube::api::ListParams;
use kube::core::DeserializeGuard;
use tracing::warn;

use super::capacity::Demand;
use super::claims::{last_zone, pod_of_claim};
use super::occupancy::{StreamOccupancy, awaited_slots, occupancy, taken_slots};
use super::placement::{Occupancy, PlacedShard, Room, ShardStage, Traffic};
use super::traffic::{age, measured_traffic, stream_traffic};
use crate::context::Context;
use crate::resources::set_name;
use crate::streams::{HELM_RELEASE, PlacementSpec};

/// Since 1.35, Kubernetes copies this label from a node to its pods.
const ZONE: &str = "topology.kubernetes.io/zone";
/// At the default rate, half of a pod's replicas of this size take seven minutes to copy.
const QUICK_COPY_BYTES_MAX: u64 = 256 << 20;

/// All pools of a namespace.
pub(super) struct ObservedPools {
    pub(super) pools: Vec<ObservedPool>,
    /// The streams from which their shards were counted.
    pub(super) snapshot: Arc<Snapshot>,
}

/// A pool with the Kubernetes objects and the shards that belong to it.
#[derive(Debug, Clone)]
pub(super) struct ObservedPool {
    pub(super) pool: ShardPool,
    pub(super) set: Option<StatefulSet>,
    /// Claims of its pods' volumes, including those of removed pods.
    pub(super) claims: Vec<PersistentVolumeClaim>,
    /// Its pods, including those that are terminating.
    pub(super) pods: Vec<Pod>,
    /// The zones of its pods, including those that are down or removed.
    pub(super) zones: HashMap<PodName, String>,
    /// Why the `StatefulSet` last failed to create a pod, while one is missing.
    pub(super) creation_failure: Option<String>,
    /// Its shards. A shard that moves to another pool is included while it has a replica here.
    pub(super) shards: Vec<PlacedShard>,
    /// The name of the stream of each of `shards`.
    pub(super) stream_names: Vec<String>,
    /// The slots of the shards that begun reshards will still create.
    pub(super) planned_slots: Room,
    /// The slots that other reshards and the autoscaler wait for.
    pub(super) wanted_slots: Room,
    /// The number of streams that name the pool, or still have replicas in it.
    pub(super) streams: u32,
    /// Whether a stream names the pool.
    pub(super) is_named: bool,
    /// Whether it was created for a stream that names another pool now.
    pub(super) has_owner_left: bool,
}

impl ObservedPool {
    /// A pool without pods or shards.
    pub(super) fn new(pool: ShardPool) -> Self {
        Self {
            pool,
            set: None,
            claims: Vec::new(),
            pods: Vec::new(),
            zones: HashMap::new(),
            creation_failure: None,
            shards: Vec::new(),
            stream_names: Vec::new(),
            planned_slots: Room::default(),
            wanted_slots: Room::default(),
            streams: 0,
            is_named: false,
            has_owner_left: false,
        }
    }

    /// Number of pods in the current `StatefulSet`.
    pub(super) fn current_pods(&self) -> u32 {
        let current_pods = self.set.as_ref().and_then(|set| set.spec.replicas);
        current_pods.map_or(0, |replicas| u32::try_from(replicas).unwrap_or(0))
    }

    /// Takes the zone of each pod from its claim, its endpoint or its label. The later of these is more recent.
    pub(super) fn find_zones(&mut self, slices: &[EndpointSlice]) {
        let set = set_name(&self.pool.name_any());
        let of_claims = self
            .claims
            .iter()
            .filter_map(|claim| Some((pod_of_claim(claim, &set)?, last_zone(claim)?.clone())));
        let endpoints = slices.iter().flat_map(|slice| &slice.endpoints).flatten();
        let of_endpoints = endpoints.filter_map(|endpoint| {
            let pod: PodName = endpoint.hostname.as_ref()?.parse().ok()?;
            (pod.stateful_set() == set).then_some((pod, endpoint.zone.clone()?))
        });
        let of_labels = self.pods.iter().filter_map(|pod| {
            Some((
                pod.name_any().parse().ok()?,
                pod.labels().get(ZONE)?.clone(),
            ))
        });
        self.zones = of_claims.chain(of_endpoints).chain(of_labels).collect();
    }

    /// Adds the shards `members`, and what their `streams` need.
    fn add_shards(&mut self, members: Vec<PoolShard>, streams: &BTreeMap<&String, PoolStream<'_>>) {
        let name = self.pool.name_any();
        let present: BTreeSet<_> = members.iter().map(|shard| &shard.stream).collect();
        for (stream_name, stream) in streams {
            let is_own = *stream.pool == name;
            let is_present = stream.created.is_some() && present.contains(*stream_name);
            self.streams += u32::from(is_own || is_present);
            self.is_named |= is_own;
            if let Some(created) = stream.created.as_ref().filter(|_| is_own) {
                let planned = Room::for_shards(created.occupancy.planned_shards, stream.factor);
                let wanted = Room::for_shards(created.wanted_shards, stream.factor);
                self.planned_slots = self.planned_slots.plus(planned);
                self.wanted_slots = self.wanted_slots.plus(wanted);
            }
        }

        for member in members {
            let stream = member.stream.clone();
            let is_own = member.pool == name;
            if let Some(placed) = placed_shard(member, streams.get(&stream)) {
                self.shards
                    .push(if is_own { placed } else { departing(placed) });
                self.stream_names.push(stream);
            }
        }
    }

    /// Whether the pool is deleted as soon as it is empty.
    pub(super) fn is_retiring(&self) -> bool {
        self.has_owner_left && !self.is_named
    }
}

/// Reads all pools of the namespace. `skip` gets the name and the error of each pool that this release cannot read.
pub(super) async fn observe(
    context: &Context,
    demand: impl Fn(&Stream) -> Demand,
    placements: &BTreeMap<String, PlacementSpec>,
    skip: impl Fn(&str, &str),
) -> Result<ObservedPools, kube::Error> {
    let mut pools = read_objects(context, skip).await?;
    let catalog = &context.catalog;
    let snapshot = catalog.snapshot();
    let streams = placements.iter().map(|(name, placement)| {
        let created = snapshot.stream(name);
        let stream = PoolStream {
            pool: &placement.pool,
            factor: placement.factor,
            created: created.map(|stream| CreatedStream::new(context, stream, demand(stream))),
        };
        (name, stream)
    });
    let streams = streams.collect();
    for observed in &mut pools {
        // Includes retained shards of deleted streams. Their pods must stay, so that a new stream can adopt the records.
        let members = catalog.replicas().shards_in_pool(&observed.pool.name_any());
        observed.add_shards(members, &streams);
        observed.has_owner_left = has_owner_left(&observed.pool, catalog, placements);
    }
    let snapshot = Arc::clone(&snapshot);
    Ok(ObservedPools { pools, snapshot })
}

/// The pools with their Kubernetes objects, and without their shards.
async fn read_objects(
    context: &Context,
    skip: impl Fn(&str, &str),
) -> Result<Vec<ObservedPool>, kube::Error> {
    let all = ListParams::default();
    let selector = "app.kubernetes.io/component=shard,app.kubernetes.io/name=anabranch";
    let of_shard_pods = ListParams::default().labels(selector);
    let listed = context
        .api::<DeserializeGuard<ShardPool>>()
        .list(&all)
        .await?;
    let sets = context.api::<StatefulSet>().list(&of_shard_pods).await?;
    let mut claims = context
        .api::<PersistentVolumeClaim>()
        .list(&all)
        .await?
        .items;
    let mut pods = context.api::<Pod>().list(&of_shard_pods).await?.items;
    let slices = context.api::<EndpointSlice>().list(&of_shard_pods).await?;

    let mut pools = Vec::new();
    for guarded in listed.items {
        let name = guarded.name_any();
        let mut observed = match guarded.0 {
            Ok(pool) => ObservedPool::new(pool),
            Err(unreadable) => {
                warn!(pool = name, %unreadable, "pool skipped: this release cannot read it");
                skip(&name, &unreadable.error);
                continue;
            }
        };
        let set = set_name(&name);
        observed.set = sets.iter().find(|it| it.name_any() == set).cloned();
        observed.claims = claims
            .extract_if(.., |claim| pod_of_claim(claim, &set).is_some())
            .collect();
        observed.pods = pods
            .extract_if(.., |pod| pod.labels().get(POOL) == Some(&name))
            .collect();
        observed.find_zones(&slices.items);
        if observed.pods.len() < observed.current_pods() as usize {
            observed.creation_failure = creation_failure(context, &set).await;
        }
        pools.push(observed);
    }
    Ok(pools)
}

/// Only an event says why a quota or a policy has rejected a pod. The Role of an earlier chart may not list events, so
/// a failure leaves the reason unknown.
async fn creation_failure(context: &Context, set: &str) -> Option<String> {
    let fields = format!("reason=FailedCreate,regarding.kind=StatefulSet,regarding.name={set}");
    let failures = ListParams::default().fields(&fields);
    let events = context.api::<Event>().list(&failures).await.ok()?;
    let latest = events
        .into_iter()
        .max_by_key(|event| event.deprecated_last_timestamp.clone());
    latest?.note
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
    traffic: HashMap<ShardUid, Traffic>,
    /// The shards that it will add when its pool has slots for them.
    wanted_shards: u32,
    renews_shards: bool,
    now: Timestamp,
}

impl<'a> CreatedStream<'a> {
    fn new(context: &Context, stream: &'a Stream, demand: Demand) -> Self {
        let now = SystemClock.now();
        let for_load = demand.shards.saturating_sub(taken_slots(stream));
        Self {
            stream,
            occupancy: occupancy(stream),
            traffic: stream_traffic(stream, measured_traffic(&context.disks), now),
            wanted_shards: awaited_slots(stream).max(for_load),
            renews_shards: demand.renews_shards,
            now,
        }
    }

    fn is_renewable(&self, shard: &Shard, traffic: Traffic) -> bool {
        let bytes = traffic
            .written
            .saturating_mul(age(shard, self.now).as_secs());
        self.renews_shards && bytes > QUICK_COPY_BYTES_MAX
    }
}

/// A shard as its stream in the catalog has it.
#[derive(Clone, Copy)]
struct UsedShard<'a> {
    stream: &'a Stream,
    status: ShardStatus,
    occupancy: Occupancy,
}

/// Combines a shard with its stream. `None` for a child whose siblings do not all exist yet: its split has not begun.
fn placed_shard(member: PoolShard, owner: Option<&PoolStream<'_>>) -> Option<PlacedShard> {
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
    let traffic = created.and_then(|created| created.traffic.get(&shard.uid));
    let traffic = traffic.copied().unwrap_or_default();
    Some(PlacedShard {
        is_renewable: occupancy == Occupancy::Open
            && created.is_some_and(|created| created.is_renewable(&shard, traffic)),
        shard: shard.uid,
        factor: owner.map_or(assigned_count, |owner| owner.factor),
        stage,
        occupancy,
        replicas: shard.replicas,
        voters: member.voters,
        leader: member.leader,
        traffic,
    })
}
