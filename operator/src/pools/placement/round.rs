//! The changes of one round of planning, and the limits on the copies that run at the same time.

use std::collections::HashSet;

use anabranch_domain::ShardUid;

use super::change::{MoveCause, PlacementChange, PlannedMoves};
use super::pod_loads::PodLoads;
use super::pool::{PlacedShard, Pool, ShardStage};

/// The copies that a pod sends, and those that it receives. Three senders at their default rate nearly fill the
/// bandwidth of a plain cloud volume.
const COPIES_PER_POD_MAX: usize = 3;
/// The copies in a pool. The operator asks the leader of each for its progress.
const COPIES_MAX: usize = 256;
/// The changes for balance in a round. Each is a write to the Kubernetes API.
const CHANGES_MAX: usize = 256;

/// A serving shard whose voters are its assigned pods, all of which answer.
pub(super) struct Movable<'a> {
    pub(super) shard: &'a PlacedShard,
    pub(super) pods: Vec<usize>,
}

impl Movable<'_> {
    pub(super) fn pods_without(&self, index: usize) -> Vec<usize> {
        let others = self.pods.iter().filter(|pod| **pod != index);
        others.copied().collect()
    }
}

/// The move of one replica.
#[derive(Debug, Clone, Copy)]
pub(super) struct Move {
    pub(super) from: usize,
    pub(super) to: usize,
}

pub(super) struct Round<'a> {
    pub(super) pool: &'a Pool,
    pub(super) loads: PodLoads<'a>,
    pub(super) planned: PlannedMoves,
    changed: HashSet<ShardUid>,
    /// The pods that each pod sends a copy to.
    receivers: Vec<Vec<usize>>,
    /// The number of copies that each pod receives.
    incoming: Vec<usize>,
    copies: usize,
}

impl<'a> Round<'a> {
    pub(super) fn new(pool: &'a Pool) -> Self {
        let mut round = Self {
            pool,
            loads: PodLoads::of(pool),
            planned: PlannedMoves::default(),
            changed: HashSet::new(),
            receivers: vec![Vec::new(); pool.candidates.len()],
            incoming: vec![0; pool.candidates.len()],
            copies: 0,
        };
        let is_changing =
            |shard: &&PlacedShard| shard.stage == ShardStage::Serving && !shard.is_stable();
        for shard in pool.shards.iter().filter(is_changing) {
            // A copy that waits for a pod must not hold up the others.
            if !pool.are_up(&pool.indexes_of(shard.destination())) {
                continue;
            }
            let (voting, joining): (Vec<_>, Vec<_>) = pool
                .indexes_of(&shard.replicas)
                .into_iter()
                .partition(|index| shard.voters.contains(&pool.candidates[*index].pod));
            if let Some(&sender) = voting.first() {
                round.count_copies(sender, &joining);
            }
        }
        round
    }

    /// Whether `sender` may start a copy to `receiver`. Each pair of pods has one at a time.
    pub(super) fn may_copy(&self, sender: usize, receiver: usize) -> bool {
        self.copies < COPIES_MAX
            && self.incoming[receiver] < COPIES_PER_POD_MAX
            && self.receivers[sender].len() < COPIES_PER_POD_MAX
            && !self.receivers[sender].contains(&receiver)
    }

    pub(super) fn count_copies(&mut self, sender: usize, receivers: &[usize]) {
        for receiver in receivers {
            self.receivers[sender].push(*receiver);
            self.incoming[*receiver] += 1;
            self.copies += 1;
        }
    }

    /// The pod that would send the copy of a move, unless the move has to wait for other copies. The leader sends it.
    /// A leader that leaves hands over first, if there is another replica.
    pub(super) fn sender(&self, movable: &Movable<'_>, Move { from, to }: Move) -> Option<usize> {
        let senders = match movable.pods.as_slice() {
            [leader, others @ ..] if *leader == from && !others.is_empty() => others,
            pods => &pods[..1],
        };
        let free = senders.iter().filter(|pod| self.may_copy(**pod, to));
        free.copied().min_by_key(|pod| self.loads.leaders(*pod))
    }

    /// Starts a move, unless it has to wait for other copies.
    pub(super) fn start(&mut self, movable: &Movable<'_>, step: Move, cause: MoveCause) {
        let Some(sender) = self.sender(movable, step) else {
            return;
        };
        self.count_copies(sender, &[step.to]);
        let mut pods = movable.pods_without(step.from);
        pods.sort_by_key(|pod| *pod != sender);
        pods.extend([step.to, step.from]);
        self.assign(movable.shard, &pods, cause);
    }

    /// Gives `shard` a new list of pods.
    pub(super) fn assign(&mut self, shard: &PlacedShard, pods: &[usize], cause: MoveCause) {
        let before = self.pool.indexes_of(shard.destination());
        let after = shard.destination_in(pods);
        self.loads.reassign(shard, &before, after);
        self.changed.insert(shard.shard);
        self.planned.changes.push(PlacementChange {
            shard: shard.shard,
            pods: self.pool.names_of(pods),
            cause,
        });
    }

    /// Asks for a reshard that replaces the shard, and counts its load on the pods that a new shard would get.
    pub(super) fn renew(&mut self, Movable { shard, pods }: &Movable<'_>) {
        self.loads.reassign(shard, pods, &[]);
        let is_up = |index| self.pool.is_up(index);
        let expected = self.loads.completed(shard, Vec::new(), is_up);
        self.loads
            .reassign(shard, &[], expected.as_ref().unwrap_or(pods));
        self.changed.insert(shard.shard);
        self.planned.renewals.push(shard.shard);
    }

    pub(super) fn has_changed(&self, shard: &PlacedShard) -> bool {
        self.changed.contains(&shard.shard)
    }

    pub(super) fn is_full(&self) -> bool {
        self.changed.len() >= CHANGES_MAX
    }
}
