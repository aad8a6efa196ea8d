//! Finds the volumes that may hold records of a new stream, but whose contents no pod has reported. It does no I/O.

use std::collections::{BTreeMap, BTreeSet};

use anabranch_crds::quantity::bytes;
use anabranch_crds::shard_pool::set_name;
use anabranch_crds::{ShardPool, labels};
use anabranch_domain::PodName;
use k8s_openapi::api::core::v1::PersistentVolumeClaim;
use kube::ResourceExt as _;

use crate::pools::{
    has_list_from_backup, has_volume, is_unread_restore, listed_streams, lists_stream,
    pod_of_claim, shard_pod_of,
};

const NAMED_MAX: usize = 10;

/// The claims, pools and `StatefulSet`s of a namespace.
#[derive(Debug, Default)]
pub(super) struct Inventory {
    pub(super) claims: Vec<PersistentVolumeClaim>,
    pub(super) pools: Vec<ShardPool>,
    /// Number of pods by `StatefulSet`.
    pub(super) sets: BTreeMap<String, u32>,
}

/// A `DataStream` that has not started.
#[derive(Debug, Clone, Copy)]
pub(super) struct NewStream<'a> {
    pub(super) object: &'a str,
    pub(super) stream: &'a str,
    pub(super) pool: &'a str,
}

/// The volumes that may have records of a new stream, by the reason why they are not read.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Unread {
    /// Pods of existing pools that do not answer.
    pub(super) silent: BTreeSet<PodName>,
    /// The size of the smallest claim of the stream's own pool, if the stream names another pool and its own does not exist.
    pub(super) own_size: Option<String>,
    /// Claims that are known to have records of the stream, by the pool that does not exist.
    pub(super) without_pool: BTreeMap<String, Vec<String>>,
}

impl Inventory {
    pub(super) fn pool_of(&self, pod: &PodName) -> Option<&ShardPool> {
        self.pools
            .iter()
            .find(|pool| set_name(&pool.name_any()) == pod.stateful_set())
    }

    /// Finds the unread volumes for the stream `new`. `assigned` are the pods in its `Shard` objects.
    pub(super) fn unread(
        &self,
        new: NewStream<'_>,
        assigned: &BTreeSet<&PodName>,
        has_answered: impl Fn(&PodName) -> bool,
    ) -> Unread {
        let mut unread = Unread::default();
        let mut own_sizes = Vec::new();
        for claim in self.claims.iter().filter(|claim| has_volume(claim)) {
            let Some(pod) = shard_pod_of(claim).filter(|pod| !has_answered(pod)) else {
                continue;
            };

            let is_known = lists_stream(claim, new.stream) || assigned.contains(&pod);
            let set = pod.stateful_set();
            if let Some(pool) = self.pool_of(&pod) {
                if is_known || self.may_hide(new, pool, claim, &pod) {
                    unread.silent.insert(pod);
                }
            } else if set == set_name(new.pool) {
                unread.silent.insert(pod);
            } else if set == set_name(new.object) {
                own_sizes.push(size_of(claim).unwrap_or("1Gi"));
            } else if is_known {
                let label = claim.labels().get(labels::POOL).map(String::as_str);
                let pool = label.or(set.strip_suffix("-shards")).unwrap_or(set);
                let claims = unread.without_pool.entry(pool.to_owned()).or_default();
                claims.push(claim.name_any());
            }
        }
        let smallest = own_sizes.into_iter().min_by_key(|size| bytes(size));
        unread.own_size = smallest.map(str::to_owned);
        unread
    }

    /// The claims that have no list of streams of their own, and whose pool does not exist or has not read them yet.
    /// They do not keep a stream from starting, because streams that were deleted long ago can have left some.
    pub(super) fn never_read(&self, has_answered: impl Fn(&PodName) -> bool) -> Vec<String> {
        let is_unread = |claim: &&PersistentVolumeClaim| {
            let pod = shard_pod_of(claim).filter(|pod| !has_answered(pod));
            let is_left = |pool| is_new(pool) && is_reused(claim, pool);
            has_volume(claim)
                && (listed_streams(claim).is_none() || has_list_from_backup(claim))
                && pod.is_some_and(|pod| self.pool_of(&pod).is_none_or(is_left))
        };
        let claims = self.claims.iter().filter(is_unread);
        claims.map(PersistentVolumeClaim::name_any).collect()
    }

    /// The claims with a volume that the pods of `pool` mount. The pool removes a pod only when its volume is empty.
    pub(super) fn mounted(
        &self,
        pool: &ShardPool,
    ) -> impl Iterator<Item = (PodName, &PersistentVolumeClaim)> {
        let set = set_name(&pool.name_any());
        let pods = self.sets.get(&set).copied().unwrap_or(u32::MAX);
        let claims = self
            .claims
            .iter()
            .filter(|claim| has_volume(claim))
            .filter_map(move |claim| Some((pod_of_claim(claim, &set)?, claim)));
        claims.filter(move |(pod, _)| pod.ordinal() < pods)
    }

    /// Restored claims that no pod can read, because their pool does not exist.
    pub(super) fn restored_without_pool(&self) -> Vec<&PersistentVolumeClaim> {
        let restored = self.claims.iter().filter(|claim| is_unread_restore(claim));
        restored
            .filter(|claim| shard_pod_of(claim).is_some_and(|pod| self.pool_of(&pod).is_none()))
            .collect()
    }

    /// Whether the volume may have records of the stream although its claim does not list it.
    fn may_hide(
        &self,
        new: NewStream<'_>,
        pool: &ShardPool,
        claim: &PersistentVolumeClaim,
        pod: &PodName,
    ) -> bool {
        // A pool removes a pod only when its volume is empty.
        let pods = self.sets.get(pod.stateful_set());
        let is_starting = is_new(pool) && pods.is_none_or(|pods| pod.ordinal() < *pods);
        if [new.pool, new.object].contains(&pool.name_any().as_str()) {
            return is_starting || is_unread_restore(claim);
        }
        // A pod that cannot start must not keep the streams of all other pools from starting.
        !pool.labels().contains_key(labels::STREAM)
            && (is_unread_restore(claim)
                || (is_starting && is_reused(claim, pool) && listed_streams(claim).is_none()))
    }
}

/// Whether the pool has yet to read all its volumes.
fn is_new(pool: &ShardPool) -> bool {
    pool.status
        .as_ref()
        .is_none_or(|status| status.orphaned_logs.is_none())
}

/// Whether the claim is older than the pool.
fn is_reused(claim: &PersistentVolumeClaim, pool: &ShardPool) -> bool {
    claim.creation_timestamp() < pool.creation_timestamp()
}

/// The text for a stream that has started empty beside the `claims` of [`Inventory::never_read`].
pub(super) fn never_read_text(claims: &[String]) -> Option<String> {
    let named = claims[..claims.len().min(NAMED_MAX)].join(" ");
    (!claims.is_empty()).then(|| {
        format!(
            "the stream has started empty, and {} claims that may have its records were never read. To read them, create their ShardPool. If they \
             have no records that you need, delete them, or say so: kubectl annotate --overwrite pvc {named} {}= {}-",
            claims.len(),
            labels::STREAMS,
            labels::STREAMS_READ_FROM
        )
    })
}

/// The text for a stream that has started before one of the `restored` claims with its records came back.
pub(super) fn late_claim(
    restored: &[&PersistentVolumeClaim],
    object: &str,
    stream: &str,
) -> Option<String> {
    let claim = restored.iter().find(|claim| {
        let is_own = shard_pod_of(claim).is_some_and(|pod| pod.stateful_set() == set_name(object));
        lists_stream(claim, stream) || (is_own && listed_streams(claim).is_none())
    })?;
    Some(format!(
        "the restored claim {} may have records of this stream, but its ShardPool does not exist: create that pool, or delete the claim",
        claim.name_any()
    ))
}

fn size_of(claim: &PersistentVolumeClaim) -> Option<&str> {
    let resources = claim.spec.as_ref()?.resources.as_ref()?;
    Some(&resources.requests.as_ref()?.get("storage")?.0)
}

#[cfg(test)]
mod tests {
    use anabranch_crds::{ShardPoolSpec, ShardPoolStatus};
    use serde_json::json;

    use super::*;
    use crate::pools::claim_fixture::{made_by_hand, provisioned, with_streams};

    /// For the stream `orders` in `pool`. The pools `shared` and `blue` have one pod, and were read once. No pod answers.
    fn unread(pool: &str, claim: PersistentVolumeClaim) -> Unread {
        let read_once = |name| ShardPool {
            status: Some(ShardPoolStatus {
                orphaned_logs: Some(Vec::new()),
                ..ShardPoolStatus::default()
            }),
            ..ShardPool::new(name, ShardPoolSpec::default())
        };
        let inventory = Inventory {
            claims: vec![claim],
            pools: ["shared", "blue"].map(read_once).into(),
            sets: ["shared", "blue"].map(|it| (set_name(it), 1)).into(),
        };
        let object = "orders";
        let stream = "orders";
        let new = NewStream {
            object,
            stream,
            pool,
        };
        inventory.unread(new, &BTreeSet::new(), |_| false)
    }

    fn waits(pool: &str, claim: PersistentVolumeClaim) -> bool {
        !unread(pool, claim).silent.is_empty()
    }

    #[test]
    fn a_silent_pod_of_any_pool_delays_only_the_streams_on_its_volume() {
        for pool in ["shared", "blue", "orders"] {
            assert!(waits(
                pool,
                with_streams("shared-shards-0", &["a", "orders"])
            ));
            assert!(!waits(pool, with_streams("shared-shards-0", &["orders-2"])));
            assert!(!waits(pool, provisioned("shared-shards-0")), "a new pod");
        }
    }

    #[test]
    fn no_number_of_streams_hides_one() {
        let names = |count| -> Vec<_> { (0..count).map(|it| format!("{it:0100}")).collect() };
        for (others, is_exact) in [(150, true), (2_500, false)] {
            let mut all = names(others);
            assert_eq!(
                waits("shared", with_streams("shared-shards-0", &all)),
                !is_exact
            );
            all.push("orders".to_owned());
            assert!(waits("shared", with_streams("shared-shards-0", &all)));
        }
    }

    #[test]
    fn a_restored_claim_counts_beyond_the_pods_of_its_pool_and_before_it_is_bound() {
        assert!(
            !waits("shared", provisioned("shared-shards-4")),
            "the pool has shrunk"
        );
        let mut from_backup = with_streams("shared-shards-4", &["older"]);
        from_backup.metadata.uid = Some("another".to_owned());
        let snapshot = json!({ "dataSource": { "kind": "VolumeSnapshot", "name": "nightly" } });
        let mut pending = made_by_hand("shared-shards-0");
        pending.spec = serde_json::from_value(snapshot).expect("a spec");
        for claim in [made_by_hand("shared-shards-4"), from_backup, pending] {
            assert!(waits("shared", claim.clone()) && waits("orders", claim));
        }
    }

    #[test]
    fn a_running_stream_is_told_of_a_restored_claim_without_a_pool() {
        let is_told = |claim| {
            let inventory = Inventory {
                claims: vec![claim],
                ..Inventory::default()
            };
            late_claim(&inventory.restored_without_pool(), "orders", "orders").is_some()
        };
        let mut claim = with_streams("green-shards-0", &["orders"]);
        assert!(!is_told(claim.clone()), "the stream has moved away");
        claim.metadata.uid = Some("another".to_owned());
        assert!(is_told(claim) && is_told(made_by_hand("orders-shards-0")));
        assert!(!is_told(made_by_hand("green-shards-0")));
    }

    #[test]
    fn claims_without_a_pool_are_read_refused_or_named() {
        let own = unread("shared", provisioned("orders-shards-0"));
        assert_eq!(own.own_size.as_deref(), Some("2Gi"));
        assert!(waits("orders", provisioned("orders-shards-0")));
        let known = unread("shared", with_streams("green-shards-1", &["orders"]));
        assert_eq!(known.without_pool["green"], ["data-green-shards-1"]);
        let never_read = |claim| {
            let inventory = Inventory {
                claims: vec![claim],
                ..Inventory::default()
            };
            inventory.never_read(|_| false)
        };
        let unknown = never_read(provisioned("green-shards-1"));
        assert_eq!(unknown, ["data-green-shards-1"]);
        let mut restored = with_streams("green-shards-1", &["older"]);
        restored.metadata.uid = Some("another".to_owned());
        assert_eq!(
            never_read(restored),
            unknown,
            "its list may be older than its volume"
        );
        let mut dismissed = made_by_hand("green-shards-1");
        let annotations = dismissed.annotations_mut();
        annotations.insert(labels::STREAMS.to_owned(), String::new());
        for other in [
            with_streams("green-shards-1", &["a"]),
            provisioned("db-0"),
            dismissed,
        ] {
            assert_eq!(unread("shared", other.clone()), Unread::default());
            assert_eq!(never_read(other), [""; 0]);
        }
    }

    #[test]
    fn a_claim_is_unread_until_the_pods_of_its_new_pool_answer() {
        let time = |second| json!(format!("2026-01-01T00:00:0{second}Z"));
        let time = |second| serde_json::from_value(time(second)).expect("a time");
        let never_read = |claim_created, has_answered| {
            let mut claim = provisioned("green-shards-0");
            let mut pool = ShardPool::new("green", ShardPoolSpec::default());
            claim.metadata.creation_timestamp = time(claim_created);
            pool.metadata.creation_timestamp = time(5);
            let inventory = Inventory {
                claims: vec![claim],
                pools: vec![pool],
                ..Inventory::default()
            };
            inventory.never_read(|_| has_answered).len()
        };
        assert_eq!((never_read(1, false), never_read(1, true)), (1, 0));
        assert_eq!(never_read(6, false), 0, "the pool has created it");
    }
}
