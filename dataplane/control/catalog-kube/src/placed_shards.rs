//! Where the shards of one stream have their replicas, parsed for the operator. It does no I/O.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use anabranch_crds::Shard as ShardObject;
use anabranch_crds::shard_pool::set_name;
use anabranch_domain::PodName;
use anabranch_domain::catalog::Shard;

use crate::parsed_shard;

/// A shard in a pool, of an existing or a deleted stream.
#[derive(Debug, Clone, PartialEq)]
pub struct PoolShard {
    pub stream: String,
    /// Its replicas move to this pool if they are in another one.
    pub pool: String,
    /// Includes the assigned replicas.
    pub shard: Shard,
    /// Voters according to the shard status.
    pub voters: Vec<PodName>,
    /// Leader according to the shard status.
    pub leader: Option<PodName>,
    pub is_closed: bool,
}

impl PoolShard {
    /// `None` if the object is invalid.
    fn of(object: &ShardObject) -> Option<Self> {
        let status = object.status.as_ref();
        let voters = status.map_or(&[][..], |status| &status.voters);
        Some(Self {
            stream: object.spec.stream_name.clone(),
            pool: object.spec.pool.clone(),
            shard: parsed_shard::shard(object).ok()?,
            voters: voters.iter().filter_map(|pod| pod.parse().ok()).collect(),
            leader: status.and_then(|status| status.leader.as_ref()?.parse().ok()),
            is_closed: status.is_some_and(|status| status.closed_at.is_some()),
        })
    }
}

/// The shards of a stream that are not archived.
#[derive(Debug, Clone, Default)]
pub(crate) struct PlacedShards {
    pub all: Vec<Arc<PoolShard>>,
    /// By the `StatefulSet` of their pool, and by those of their replicas and voters.
    pub by_set: BTreeMap<String, Vec<Arc<PoolShard>>>,
}

impl PlacedShards {
    pub(crate) fn of<'a>(objects: impl Iterator<Item = &'a ShardObject>) -> Self {
        let on_pods = objects.filter(|object| object.spec.archive.is_none());
        let all: Vec<_> = on_pods.filter_map(PoolShard::of).map(Arc::new).collect();
        let mut by_set = BTreeMap::<_, Vec<_>>::new();
        for placed in &all {
            let own = set_name(&placed.pool);
            let pods = placed.shard.replicas.iter().chain(&placed.voters);
            let sets: BTreeSet<_> = pods.map(PodName::stateful_set).chain([&*own]).collect();
            for set in sets {
                let shards = by_set.entry(set.to_owned()).or_default();
                shards.push(Arc::clone(placed));
            }
        }
        Self { all, by_set }
    }
}
