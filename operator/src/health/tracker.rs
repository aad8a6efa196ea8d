//! Keeps the latest health report of each pod, and what the health of a shard needs from earlier reports. It does no I/O.

use std::cell::LazyCell;
use std::collections::{BTreeMap, BTreeSet, HashMap, VecDeque};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use anabranch_domain::catalog::{Handover, Shard, ShardStatus, Snapshot, Stream};
use anabranch_domain::health::{
    BrokenLink, PodReport, ShardHealth, ShardQuestion, VoterState, Writes, assess, broken_links,
    has_logs, shards_with_logs,
};
use anabranch_domain::{PodName, ShardId, ShardUid, StreamName, Timestamp};

use super::{HandoverState, HealthReport, ObservedShard, UnobservedShard};

/// A fault reaches conditions and metrics after this time. An election or one late answer is over
/// by then.
const LASTING: Duration = Duration::from_secs(3);
/// A broken link does so after this time. The links to a restarted pod work again by then.
const LINK_LASTING: Duration = Duration::from_secs(8);
/// An ordinary handover from a closed parent to its children is over by then. Puts wait for it, and fail soon after.
const HANDOVER_TIME_MAX: Duration = Duration::from_secs(6);
/// A voter has at least this long to apply a committed record.
const LAG_ALLOWED: Duration = Duration::from_secs(1);
/// How long the ordinals of a round are kept. This is enough for the slowest answer.
const ORDINALS_KEPT: Duration = Duration::from_secs(16);

/// The result of one request to a pod.
pub(super) struct Answer {
    pub(super) asked_at: Instant,
    /// The catalog from before the request. The answer says nothing about a shard that was created later.
    pub(super) catalog_before: Arc<Snapshot>,
    /// `None` if the pod did not answer.
    pub(super) report: Option<Arc<PodReport>>,
    /// Whether the answer was rejected, because the release of the pod is not supported.
    pub(super) is_unsupported: bool,
    /// The logs that are closed on the pod.
    pub(super) closed: BTreeSet<ShardUid>,
    /// The logs that are not activated on the pod.
    pub(super) awaiting: BTreeSet<ShardUid>,
}

/// Since when a shard has had each kind of fault.
#[derive(Clone, Default)]
struct Faults {
    of_writes: Option<Instant>,
    of_voters: Option<Instant>,
    /// Its log is closed, and the catalog still routes puts to it.
    of_handover: Option<Instant>,
    has_accepted_writes: bool,
    /// The loss that was last seen.
    loss: Option<Loss>,
}

/// A loss of the majority of a shard's logs.
#[derive(Clone)]
struct Loss {
    /// How much is lost.
    writes: Writes,
    /// The voters that lacked their logs.
    pods: Vec<PodName>,
}

/// The faults of one shard in one round.
struct Assessment {
    faults: Faults,
    /// Whether the shard accepts writes. This includes the faults that pods reported before they became unreachable.
    writes: Writes,
}

/// The highest ordinal of each shard in one round.
struct RoundOrdinals {
    at: Instant,
    by_shard: HashMap<ShardUid, u64>,
}

impl Faults {
    fn has_lasting_handover(&self, now: Instant) -> bool {
        self.of_handover
            .is_some_and(|at| at + HANDOVER_TIME_MAX <= now)
    }
}

#[derive(Default)]
pub(super) struct Tracker {
    answers: BTreeMap<PodName, Answer>,
    /// The last rounds, oldest first.
    ordinals: VecDeque<RoundOrdinals>,
    faults: HashMap<ShardUid, Faults>,
    low_disks: BTreeSet<PodName>,
    broken_since: BTreeMap<BrokenLink, Instant>,
}

impl Tracker {
    pub(super) fn record(&mut self, pod: PodName, answer: Answer) {
        match &answer.report {
            Some(report) if report.is_storage_low => drop(self.low_disks.insert(pod.clone())),
            Some(_) => drop(self.low_disks.remove(&pod)),
            None => {}
        }
        self.answers.insert(pod, answer);
    }

    /// Forgets all other pods.
    pub(super) fn retain(&mut self, pods: &BTreeSet<PodName>) {
        self.answers.retain(|pod, _| pods.contains(pod));
        self.low_disks.retain(|pod| pods.contains(pod));
    }

    /// Ends a round. `known_voters` returns the voters in the status of a stream's shards.
    pub(super) fn report(
        &mut self,
        catalog: &Snapshot,
        known_voters: impl Fn(&StreamName) -> BTreeMap<ShardId, Vec<PodName>>,
        now: Instant,
        wall_clock: Timestamp,
    ) -> HealthReport {
        let mut report = self.report_of_pods(now);
        let is_early_enough = |at: Instant| at + LAG_ALLOWED <= report.observed_since;
        let earlier = self
            .ordinals
            .iter()
            .rfind(|round| is_early_enough(round.at));
        let index = report.index();
        let mut shards = Vec::with_capacity(self.faults.len());
        let mut unobserved = Vec::new();
        let mut ordinals = HashMap::with_capacity(self.faults.len());
        let mut all_faults = HashMap::with_capacity(self.faults.len());
        for stream in catalog.streams.values() {
            let known_voters = LazyCell::new(|| known_voters(&stream.name));
            let handed_over = self.handed_over(stream);
            for shard in shards_with_logs(stream, wall_clock) {
                if !self.is_observed(stream, shard) {
                    unobserved.push(UnobservedShard {
                        stream: stream.name.clone(),
                        shard: Arc::clone(shard),
                    });
                    continue;
                }

                let highest = index.highest_ordinal(shard.uid);
                ordinals.insert(shard.uid, highest);
                let before = earlier.and_then(|round| round.by_shard.get(&shard.uid));
                let mut replicas = index.replicas_of(shard.uid);
                let known_voters = if replicas.all(|(_, replica)| replica.voters.is_empty()) {
                    (*known_voters).get(&shard.id)
                } else {
                    None
                };
                let question = ShardQuestion {
                    uid: shard.uid,
                    assigned: &shard.replicas,
                    known_voters: known_voters.map_or(&[], Vec::as_slice),
                    committed_before: before.map_or(highest, |before| highest.min(*before)),
                };
                let health = assess(&question, &index);

                let Assessment { faults, writes } = self.faults_of(shard, &health, now);
                let is_lasting =
                    |since: Option<Instant>| since.is_some_and(|start| start + LASTING <= now);
                let is_stalled =
                    faults.has_lasting_handover(now) && !handed_over.contains(&shard.uid);
                let handover = if is_stalled {
                    HandoverState::Stalled
                } else {
                    HandoverState::Timely
                };
                let observed = ObservedShard {
                    stream: stream.name.clone(),
                    shard: Arc::clone(shard),
                    lasting_writes: if is_lasting(faults.of_writes) {
                        writes
                    } else {
                        Writes::Accepted
                    },
                    has_lasting_fault: is_lasting(faults.of_voters),
                    handover: faults.of_handover.map(|_| handover),
                    has_accepted_writes: faults.has_accepted_writes,
                    health,
                };
                all_faults.insert(shard.uid, faults);
                shards.push((shard.uid, observed));
            }
        }

        report.broken_links = self.lasting_links(broken_links(&index), now);
        report.shards = shards.into_iter().collect();
        report.unobserved = unobserved;
        self.faults = all_faults;
        self.ordinals.push_back(RoundOrdinals {
            at: now,
            by_shard: ordinals,
        });
        self.ordinals.retain(|round| round.at + ORDINALS_KEPT > now);
        report
    }

    /// Includes the links whose fault has not lasted yet.
    pub(super) fn has_broken_links(&self) -> bool {
        !self.broken_since.is_empty()
    }

    /// Notes the links that are `broken` now, and returns those whose fault has lasted.
    fn lasting_links(
        &mut self,
        mut broken: BTreeSet<BrokenLink>,
        now: Instant,
    ) -> BTreeSet<BrokenLink> {
        self.broken_since.retain(|link, _| broken.contains(link));
        broken.retain(|link| {
            let since = self.broken_since.entry(link.clone()).or_insert(now);
            *since + LINK_LASTING <= now
        });
        broken
    }

    /// Whether a shard of `stream` has neither been seen to accept writes, nor had a lasting fault.
    pub(super) fn has_new_shards(
        &self,
        stream: &Stream,
        now: Instant,
        wall_clock: Timestamp,
    ) -> bool {
        let is_known = |faults: &Faults| {
            faults.has_accepted_writes
                || faults.has_lasting_handover(now)
                || faults.of_writes.is_some_and(|at| at + LASTING <= now)
        };
        let mut shards = shards_with_logs(stream, wall_clock);
        shards.any(|shard| !self.faults.get(&shard.uid).is_some_and(is_known))
    }

    fn report_of_pods(&self, now: Instant) -> HealthReport {
        let mut report = HealthReport {
            observed_since: now,
            pods: BTreeMap::new(),
            unreachable: BTreeSet::new(),
            unsupported: BTreeSet::new(),
            low_disks: self.low_disks.clone(),
            broken_links: BTreeSet::new(),
            shards: BTreeMap::new(),
            unobserved: Vec::new(),
            awaiting: BTreeSet::new(),
            blockers: OnceLock::new(),
        };
        for (pod, answer) in &self.answers {
            if let Some(of_pod) = &answer.report {
                report.observed_since = report.observed_since.min(answer.asked_at);
                report.pods.insert(pod.clone(), Arc::clone(of_pod));
                report.awaiting.extend(&answer.awaiting);
            } else {
                report.unreachable.insert(pod.clone());
            }
            if answer.is_unsupported {
                report.unsupported.insert(pod.clone());
            }
        }
        report
    }

    /// Whether every answer of the shard's pods was requested after its logs were created.
    fn is_observed(&self, stream: &Stream, shard: &Shard) -> bool {
        let is_known = self.faults.contains_key(&shard.uid);
        let is_later = |answer: &Answer| {
            let before = answer
                .catalog_before
                .streams
                .get(&stream.name)
                .and_then(|stream| stream.shards.get(&shard.id));
            answer.report.is_none()
                || before.is_some_and(|known| known.uid == shard.uid && has_logs(known))
        };
        let mut answers = shard.replicas.iter().map(|pod| self.answers.get(pod));
        is_known || answers.all(|answer| answer.is_some_and(is_later))
    }

    /// The parents whose children take the puts of the gateways, although the catalog has not opened them.
    fn handed_over(&self, stream: &Stream) -> BTreeSet<ShardUid> {
        let is_active = |child: &Arc<Shard>| {
            let mut answers = child
                .replicas
                .iter()
                .filter_map(|pod| self.answers.get(pod));
            answers.any(|answer| {
                let replica = answer
                    .report
                    .as_ref()
                    .and_then(|report| report.replicas.get(&child.uid));
                replica.is_some_and(Option::is_some) && !answer.awaiting.contains(&child.uid)
            })
        };
        let complete =
            Handover::running(stream).filter(|handover| handover.children.iter().all(is_active));
        let parents = complete.flat_map(|handover| handover.parents);
        parents.map(|parent| parent.uid).collect()
    }

    fn is_closed(&self, shard: &Shard) -> bool {
        let mut answers = shard
            .replicas
            .iter()
            .filter_map(|pod| self.answers.get(pod));
        answers.any(|answer| answer.closed.contains(&shard.uid))
    }

    /// Combines the current `health` of `shard` with its faults in the previous round.
    fn faults_of(&self, shard: &Shard, health: &ShardHealth, now: Instant) -> Assessment {
        // A new operator must not clear the conditions of its predecessor while it waits for a fault to last.
        let is_down = health
            .voters
            .iter()
            .any(|voter| voter.state >= VoterState::Starting);
        let is_inherited =
            self.ordinals.is_empty() && (is_down || health.writes == Writes::StorageLow);
        let start = now
            .checked_sub(LASTING)
            .filter(|_| is_inherited)
            .unwrap_or(now);

        let before = self.faults.get(&shard.uid).cloned().unwrap_or_default();
        let loss = loss(health, before.loss);
        let voters = health.voters.iter();
        let full = voters.filter(|it| self.low_disks.contains(&it.pod)).count();
        let is_full = health.leader.is_some() && 2 * full > health.voters.len();
        let writes = match &loss {
            Some(loss) => loss.writes,
            None if is_full => Writes::StorageLow,
            None => health.writes,
        };

        // A log never opens again, so a silent pod changes nothing.
        let is_in_handover = shard.status == ShardStatus::Sealing
            && (before.of_handover.is_some() || self.is_closed(shard));
        let accepts_writes = writes == Writes::Accepted && !is_in_handover;
        let faults = Faults {
            of_handover: is_in_handover.then(|| before.of_handover.unwrap_or(now)),
            of_writes: (writes != Writes::Accepted).then(|| before.of_writes.unwrap_or(start)),
            of_voters: (!health.is_fully_replicated()).then(|| before.of_voters.unwrap_or(start)),
            has_accepted_writes: before.has_accepted_writes || accepts_writes,
            loss,
        };
        Assessment { faults, writes }
    }
}

/// The current loss of a shard. A loss ends when the shard has a majority again, or when a voter that lacked its log
/// answers with it.
fn loss(health: &ShardHealth, before: Option<Loss>) -> Option<Loss> {
    let may_lack_log = |pod: &PodName| {
        let voter = health.voter(pod);
        voter.is_none_or(|voter| {
            matches!(voter.state, VoterState::Unreachable | VoterState::LogLost)
        })
    };
    let continuing = before.filter(|loss| {
        (Writes::NoMajority..loss.writes).contains(&health.writes)
            && loss.pods.iter().all(may_lack_log)
    });
    continuing.or_else(|| {
        let lost = health
            .voters
            .iter()
            .filter(|voter| voter.state == VoterState::LogLost);
        (health.writes >= Writes::MajorityLost).then(|| Loss {
            writes: health.writes,
            pods: lost.map(|voter| voter.pod.clone()).collect(),
        })
    })
}
