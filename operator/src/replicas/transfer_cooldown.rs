//! Limits leadership transfers: only to pods that have been reachable for a while, a few for each pod in a round, and not
//! repeatedly for the same shard and pod. It does no I/O.

use std::collections::HashMap;
use std::time::{Duration, Instant};

use anabranch_domain::{PodName, ShardUid};

/// Minimum time between two transfers of a shard to the same pod, in multiples of `lead_after`. After a failure it is one.
const COOLDOWN_FACTOR: u32 = 3;
/// The leaderships that a pod gives and takes in one round. The puts to a shard wait during its transfer.
const TRANSFERS_PER_POD_MAX: u32 = 8;

/// Since when a pod has been reachable with the same disk.
#[derive(Debug)]
struct Reachable {
    /// The Raft node ID of the disk.
    node: u64,
    since: Instant,
}

#[derive(Debug)]
struct LastTransfer {
    to: PodName,
    cooldown_until: Instant,
}

/// The timers for transfers. They are kept in memory only, so a new operator leader starts all of them again.
#[derive(Debug)]
pub(super) struct TransferCooldown {
    lead_after: Duration,
    reachable: HashMap<PodName, Reachable>,
    last_transfers: HashMap<ShardUid, LastTransfer>,
    /// The number of transfers of each pod in this round.
    admitted: HashMap<PodName, u32>,
    now: Instant,
}

impl TransferCooldown {
    pub(super) fn new(lead_after: Duration) -> Self {
        Self {
            lead_after,
            reachable: HashMap::new(),
            last_transfers: HashMap::new(),
            admitted: HashMap::new(),
            now: Instant::now(),
        }
    }

    /// Starts a round. `nodes` has the Raft node ID of each reachable pod.
    pub(super) fn start_round<'a>(
        &mut self,
        nodes: impl IntoIterator<Item = (&'a PodName, u64)>,
        now: Instant,
    ) {
        self.now = now;
        self.admitted.clear();
        let before = std::mem::take(&mut self.reachable);
        for (pod, node) in nodes {
            let known = before.get(pod).filter(|known| known.node == node);
            let since = known.map_or(now, |known| known.since);
            self.reachable
                .insert(pod.clone(), Reachable { node, since });
        }
        self.last_transfers
            .retain(|_, transfer| now < transfer.cooldown_until);
    }

    /// Whether `pod` has been reachable for long enough, and was not the target of a recent transfer of `shard`.
    pub(super) fn may_lead(&self, shard: ShardUid, pod: &PodName) -> bool {
        let reachable = self.reachable.get(pod);
        let last = self.last_transfers.get(&shard);
        reachable.is_some_and(|it| self.now.saturating_duration_since(it.since) >= self.lead_after)
            && last.is_none_or(|last| last.to != *pod)
    }

    /// Counts a transfer in this round, unless one of its pods has reached the limit.
    pub(super) fn admit(&mut self, from: &PodName, to: &PodName) -> bool {
        let is_full = |pod: &PodName| self.admitted.get(pod) == Some(&TRANSFERS_PER_POD_MAX);
        if is_full(from) || is_full(to) {
            return false;
        }
        for pod in [from, to] {
            *self.admitted.entry(pod.clone()).or_default() += 1;
        }
        true
    }

    pub(super) fn note_attempt(&mut self, shard: ShardUid, to: &PodName, now: Instant) {
        let transfer = LastTransfer {
            to: to.clone(),
            cooldown_until: now + self.lead_after,
        };
        self.last_transfers.insert(shard, transfer);
    }

    pub(super) fn note_success(&mut self, shard: ShardUid, now: Instant) {
        if let Some(transfer) = self.last_transfers.get_mut(&shard) {
            transfer.cooldown_until = now + self.lead_after * COOLDOWN_FACTOR;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::health::fixture::{SHARD, pod};

    const LEAD_AFTER: Duration = Duration::from_mins(1);

    #[test]
    fn leadership_goes_to_steady_pods() {
        let start = Instant::now();
        let pod = pod(0);
        let mut cooldown = TransferCooldown::new(LEAD_AFTER);
        for (round, node, may_lead) in [
            (0, Some(1), false),
            (1, Some(1), true),
            (2, Some(2), false),
            (3, None, false),
            (4, Some(2), false),
            (5, Some(2), true),
        ] {
            cooldown.start_round(node.map(|node| (&pod, node)), start + LEAD_AFTER * round);
            assert_eq!(cooldown.may_lead(SHARD, &pod), may_lead, "{round}");
        }
    }

    #[test]
    fn the_cooldown_holds_only_for_the_same_pod_and_is_shorter_after_a_failure() {
        let start = Instant::now();
        let at = |round: u32| start + LEAD_AFTER * round;
        let pods = [pod(0), pod(1)];
        let nodes = || pods.iter().zip(1..);
        let mut cooldown = TransferCooldown::new(LEAD_AFTER);
        cooldown.start_round(nodes(), at(0));
        cooldown.start_round(nodes(), at(1));
        cooldown.note_attempt(SHARD, &pod(0), at(1));
        assert!(!cooldown.may_lead(SHARD, &pod(0)));
        cooldown.start_round(nodes(), at(2));
        assert!(cooldown.may_lead(SHARD, &pod(0)));
        cooldown.note_attempt(SHARD, &pod(0), at(2));
        cooldown.note_success(SHARD, at(2));
        cooldown.start_round(nodes(), at(4));
        assert!(!cooldown.may_lead(SHARD, &pod(0)));
        assert!(cooldown.may_lead(SHARD, &pod(1)));
    }

    #[test]
    fn a_round_limits_the_transfers_of_each_pod_and_not_their_sum() {
        let mut cooldown = TransferCooldown::new(LEAD_AFTER);
        assert!((0..TRANSFERS_PER_POD_MAX).all(|_| cooldown.admit(&pod(0), &pod(1))));
        assert!(!cooldown.admit(&pod(0), &pod(2)));
        assert!(!cooldown.admit(&pod(2), &pod(1)));
        assert!((2..300).all(|from| cooldown.admit(&pod(from), &pod(from + 1))));
        cooldown.start_round([], Instant::now());
        assert!(cooldown.admit(&pod(0), &pod(1)));
    }
}
