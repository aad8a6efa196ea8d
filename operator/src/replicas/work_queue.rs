//! Schedules the steps of the shards that need calls. It does no I/O.
//!
//! Each pod has its own queue, with the shards that it leads. **Invariant:** a shard has at most one step that waits or
//! runs.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use anabranch_domain::catalog::Shard;
use anabranch_domain::{Backoff, PodName, ReplicaId, ShardUid, StreamName};

const CONCURRENT_STEPS_PER_POD: usize = 4;
/// The limit that includes slow steps.
pub(super) const STEPS_PER_POD_MAX: usize = 32;
/// A step that takes longer counts only against [`STEPS_PER_POD_MAX`]. The deadlines of its calls end it.
const SLOW_AFTER: Duration = Duration::from_secs(1);
/// The pauses between the steps of a change. A short log is copied at once, and a long one needs few calls.
const STEP_BACKOFF: Backoff = Backoff::new(Duration::from_millis(25), Duration::from_secs(1));

/// A shard that needs a step.
#[derive(Debug)]
pub(super) struct Work {
    pub(super) stream: StreamName,
    pub(super) shard: Arc<Shard>,
    /// The pod in whose queue the shard waits.
    leader: PodName,
    /// The pods that may have a log or a vote.
    pub(super) pods: BTreeSet<PodName>,
    /// When the shard was selected, or its previous step has ended.
    pub(super) since: Instant,
    /// The voters in the previous step.
    voters: Vec<ReplicaId>,
    backoff: Backoff,
}

impl Work {
    pub(super) fn new(
        stream: StreamName,
        shard: Arc<Shard>,
        leader: PodName,
        pods: BTreeSet<PodName>,
        since: Instant,
    ) -> Self {
        Self {
            stream,
            shard,
            leader,
            pods,
            since,
            voters: Vec::new(),
            backoff: STEP_BACKOFF,
        }
    }

    /// Lets the next steps follow quickly if the voters have changed.
    pub(super) fn note_voters(&mut self, voters: &[ReplicaId]) {
        if self.voters != voters {
            self.voters = voters.to_vec();
            self.backoff.reset();
        }
        self.pods
            .extend(voters.iter().map(|voter| voter.pod.clone()));
    }

    /// Continues with the `current` version of the shard.
    pub(super) fn follow(&mut self, current: &Arc<Shard>) {
        if current.replicas != self.shard.replicas {
            self.backoff.reset();
        }
        self.pods.extend(current.replicas.iter().cloned());
        self.shard = Arc::clone(current);
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum StepOutcome {
    /// Another step follows.
    Changing,
    /// Nothing is to be done, or nothing is possible at the moment.
    Idle,
    Failed,
}

#[derive(Default)]
struct PodQueue {
    /// By the time at which the step is due.
    waiting: BTreeMap<(Instant, ShardUid), Work>,
    /// When each running step has started.
    running: HashMap<ShardUid, Instant>,
}

impl PodQueue {
    fn has_room(&self, now: Instant) -> bool {
        let recent = self
            .running
            .values()
            .filter(|start| now < **start + SLOW_AFTER);
        self.running.len() < STEPS_PER_POD_MAX && recent.count() < CONCURRENT_STEPS_PER_POD
    }
}

#[derive(Default)]
pub(super) struct WorkQueue {
    by_pod: BTreeMap<PodName, PodQueue>,
    /// The shards whose step waits or runs.
    active: HashSet<ShardUid>,
    /// The work that has ended after the pods were asked for the health report, which therefore is outdated.
    ended: HashMap<ShardUid, Work>,
    /// The shards whose last step has failed, with its time.
    failed_at: HashMap<ShardUid, Instant>,
}

impl WorkQueue {
    pub(super) fn is_empty(&self) -> bool {
        self.active.is_empty() && self.ended.is_empty()
    }

    /// Notes a health report whose answers were requested at `observed_since` or later.
    pub(super) fn note_report(&mut self, observed_since: Instant) {
        self.ended.retain(|_, work| work.since >= observed_since);
    }

    /// False while `shard` has a step, and afterwards until it has a newer report or other pods.
    pub(super) fn accepts(&self, shard: &Shard) -> bool {
        let ended = self.ended.get(&shard.uid);
        !self.active.contains(&shard.uid)
            && ended.is_none_or(|work| work.shard.replicas != shard.replicas)
    }

    /// Adds the work for a shard that the queue [accepts](Self::accepts).
    pub(super) fn push(&mut self, mut work: Work) {
        let uid = work.shard.uid;
        assert!(self.active.insert(uid), "a shard has one step at a time");
        // The report may lack the logs that the earlier steps have created.
        if let Some(earlier) = self.ended.remove(&uid) {
            work.pods.extend(earlier.pods);
        }
        let queue = self.by_pod.entry(work.leader.clone()).or_default();
        queue.waiting.insert((work.since, uid), work);
    }

    /// Takes the steps that may start now. The caller returns each with [`Self::finish`].
    pub(super) fn start_due(&mut self, now: Instant) -> Vec<Work> {
        let mut started = Vec::new();
        self.by_pod.retain(|_, queue| {
            while queue.has_room(now)
                && let Some(first) = queue.waiting.first_entry()
                && let (due, uid) = *first.key()
                && due <= now
            {
                queue.running.insert(uid, now);
                started.push(first.remove());
            }
            !queue.waiting.is_empty() || !queue.running.is_empty()
        });
        started
    }

    pub(super) fn finish(&mut self, mut work: Work, outcome: StepOutcome, now: Instant) {
        let uid = work.shard.uid;
        if outcome == StepOutcome::Failed {
            self.failed_at.insert(uid, now);
        } else {
            self.failed_at.remove(&uid);
        }

        work.since = now;
        let queue = self.by_pod.entry(work.leader.clone()).or_default();
        queue.running.remove(&uid);
        if outcome == StepOutcome::Changing {
            let due = now + work.backoff.next_delay();
            queue.waiting.insert((due, uid), work);
        } else {
            self.active.remove(&uid);
            self.ended.insert(uid, work);
        }
    }

    /// The time of the oldest failure whose shard may still need a step. Call it after all shards were checked.
    pub(super) fn oldest_failure(&mut self) -> Option<Instant> {
        self.failed_at
            .retain(|uid, _| self.active.contains(uid) || self.ended.contains_key(uid));
        self.failed_at.values().min().copied()
    }
}

#[cfg(test)]
mod tests {
    use anabranch_domain::ShardId;

    use super::*;
    use crate::health::fixture::{Observer, pod};

    fn work(uid: u128, leader: u64, now: Instant) -> Work {
        let stream = Observer::new().stream().clone();
        let shard = Shard {
            uid: ShardUid::from_bits(uid),
            ..Shard::clone(&stream.shards[&ShardId::FIRST])
        };
        Work::new(stream.name, shard.into(), pod(leader), BTreeSet::new(), now)
    }

    #[test]
    fn steps_that_hang_hold_up_neither_other_pods_nor_their_own() {
        let now = Instant::now();
        let mut queue = WorkQueue::default();
        (0..20).for_each(|uid| queue.push(work(uid, 0, now)));
        assert_eq!(queue.start_due(now).len(), CONCURRENT_STEPS_PER_POD);
        queue.push(work(20, 1, now));
        assert_eq!(queue.start_due(now).len(), 1);
        let later = now + SLOW_AFTER;
        let mut started = queue.start_due(later);
        assert_eq!(started.len(), CONCURRENT_STEPS_PER_POD);
        queue.finish(started.remove(0), StepOutcome::Idle, later);
        assert_eq!(queue.start_due(later).len(), 1);
    }

    #[test]
    fn the_slow_steps_of_a_pod_have_a_limit() {
        let now = Instant::now();
        let mut queue = WorkQueue::default();
        (0..100).for_each(|uid| queue.push(work(uid, 0, now)));
        let started = (0..100).flat_map(|round| queue.start_due(now + SLOW_AFTER * round));
        assert_eq!(started.count(), STEPS_PER_POD_MAX);
    }

    #[test]
    fn a_change_continues_by_itself_and_a_failure_waits_for_news() {
        let now = Instant::now();
        let later = now + SLOW_AFTER;
        let mut queue = WorkQueue::default();
        queue.push(work(1, 0, now));
        let first = queue.start_due(now).remove(0);
        let shard = Shard::clone(&first.shard);
        let moved = Shard {
            replicas: vec![pod(7)],
            ..shard.clone()
        };
        queue.finish(first, StepOutcome::Changing, now);
        assert!(queue.start_due(now).is_empty() && !queue.accepts(&moved));

        let second = queue.start_due(later).remove(0);
        queue.finish(second, StepOutcome::Failed, later);
        queue.note_report(now);
        assert!(!queue.accepts(&shard) && queue.accepts(&moved));
        assert_eq!(queue.oldest_failure(), Some(later));
        queue.note_report(later + SLOW_AFTER);
        assert!(queue.accepts(&shard) && queue.is_empty());
        assert_eq!(queue.oldest_failure(), None);
    }
}
