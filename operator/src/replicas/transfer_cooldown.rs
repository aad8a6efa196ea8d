//! Limits leadership transfers: only to pods that have been reachable for a while, one shard at a time, and not
//! repeatedly for the same shard. It does no I/O.

use std::collections::{BTreeMap, HashMap};
use std::time::{Duration, Instant};

use anabranch_domain::{PodName, ShardUid};
use anabranch_shard_api::Disk;

/// Minimum time between two transfers of the same shard, in multiples of `lead_after`.
const COOLDOWN_FACTOR: u32 = 3;

/// Since when a pod has been reachable with the same disk.
#[derive(Debug)]
struct Reachable {
    /// The Raft node ID of the disk.
    node: u64,
    since: Instant,
}

/// The timers for transfers. They are kept in memory only, so a new operator leader starts all of them again.
#[derive(Debug)]
pub(super) struct TransferCooldown {
    lead_after: Duration,
    reachable_since: BTreeMap<PodName, Reachable>,
    transferred_at: HashMap<ShardUid, Instant>,
    now: Instant,
    has_transferred: bool,
}

impl TransferCooldown {
    pub(super) fn new(lead_after: Duration) -> Self {
        Self {
            lead_after,
            reachable_since: BTreeMap::new(),
            transferred_at: HashMap::new(),
            now: Instant::now(),
            has_transferred: false,
        }
    }

    /// Starts a reconcile in which the pods of `disks` are reachable.
    pub(super) fn start_round(&mut self, disks: &BTreeMap<PodName, Disk>, now: Instant) {
        self.now = now;
        self.has_transferred = false;
        self.reachable_since.retain(|pod, reachable| {
            disks
                .get(pod)
                .is_some_and(|disk| disk.node == reachable.node)
        });
        for (pod, disk) in disks {
            let reachable_since = self.reachable_since.entry(pod.clone());
            reachable_since.or_insert(Reachable {
                node: disk.node,
                since: now,
            });
        }
        let cooldown = self.lead_after * COOLDOWN_FACTOR;
        self.transferred_at
            .retain(|_, at| now.saturating_duration_since(*at) < cooldown);
    }

    /// Whether `pod` has been reachable for long enough, and `shard` has had no recent transfer.
    pub(super) fn may_lead(&self, shard: ShardUid, pod: &PodName) -> bool {
        let since = self
            .reachable_since
            .get(pod)
            .map(|reachable| reachable.since);
        let has_been_reachable =
            since.is_some_and(|since| self.now.saturating_duration_since(since) >= self.lead_after);
        has_been_reachable && !self.transferred_at.contains_key(&shard)
    }

    /// Whether the shard's leadership can be transferred now. Each reconcile transfers one.
    pub(super) fn start_transfer(&mut self, shard: ShardUid, now: Instant) -> bool {
        if self.has_transferred {
            return false;
        }
        self.has_transferred = true;
        self.transferred_at.insert(shard, now);
        true
    }
}

#[cfg(test)]
mod tests {
    use std::collections::HashSet;

    use super::*;

    const LEAD_AFTER: Duration = Duration::from_mins(1);

    #[test]
    fn leadership_goes_to_steady_pods_and_not_back_and_forth() {
        let one = ShardUid::from_bits(1);
        let two = ShardUid::from_bits(2);
        let pod: PodName = "p-0".parse().expect("a name");
        let disk = |node| Disk {
            node,
            shards: HashSet::new(),
            ..Disk::default()
        };
        let disks = |node| BTreeMap::from([(pod.clone(), disk(node))]);
        let start = Instant::now();
        let mut transfer_cooldown = TransferCooldown::new(LEAD_AFTER);
        transfer_cooldown.start_round(&disks(1), start);
        assert!(!transfer_cooldown.may_lead(one, &pod), "the pod is new");
        transfer_cooldown.start_round(&disks(1), start + LEAD_AFTER);
        assert!(transfer_cooldown.may_lead(one, &pod));
        assert!(transfer_cooldown.start_transfer(one, start + LEAD_AFTER));
        assert!(
            !transfer_cooldown.start_transfer(two, start + LEAD_AFTER),
            "one transfer at a time"
        );
        transfer_cooldown.start_round(&disks(1), start + LEAD_AFTER * 2);
        assert!(
            !transfer_cooldown.may_lead(one, &pod),
            "the shard was transferred recently"
        );
        assert!(transfer_cooldown.may_lead(two, &pod));
        transfer_cooldown.start_round(&disks(2), start + LEAD_AFTER * 3);
        assert!(
            !transfer_cooldown.may_lead(two, &pod),
            "the disk was replaced"
        );
        transfer_cooldown.start_round(&BTreeMap::new(), start + LEAD_AFTER * 4);
        transfer_cooldown.start_round(&disks(2), start + LEAD_AFTER * 5);
        assert!(
            !transfer_cooldown.may_lead(two, &pod),
            "the pod was unreachable"
        );
    }
}
