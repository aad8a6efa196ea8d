//! What the pods of a shard have answered about its creation, and what follows from that. Pure.

use std::collections::{BTreeMap, BTreeSet};

use anabranch_domain::reshard::ShardFacts;
use anabranch_domain::{PodName, ReplicaId, ShardPhase, Timestamp};

use crate::pods::commands::{Answers, majority_of};
use crate::{Malformed, messages, proto as pb};

#[derive(Debug, PartialEq)]
pub(super) enum Decision {
    Done,
    /// A pod that has not answered is needed.
    Wait,
    /// A pod has promised a ballot that is at least as high.
    Outbid,
    /// These pods have an unused log that can never get a majority.
    Discard {
        pods: Vec<PodName>,
        members: Vec<pb::Replica>,
    },
    Propose(Proposal),
}

#[derive(Debug, PartialEq)]
pub(super) struct Proposal {
    pub members: Vec<pb::Replica>,
    /// Whether no pod that answered knows these members from an earlier attempt.
    pub is_new: bool,
    /// The pods that have promised.
    pub acceptors: Vec<PodName>,
    pub acceptances_needed: usize,
    /// The pods that have answered with the disk of a member.
    pub hosts: Vec<PodName>,
}

/// The replies of a shard's pods to one step of its creation.
pub(super) struct Replies<'a> {
    pods: &'a [PodName],
    replicas: Vec<Replica>,
    pub failures: BTreeMap<PodName, String>,
}

struct Replica {
    id: ReplicaId,
    log: Option<Log>,
    agreement: pb::Agreement,
    is_granted: bool,
}

struct Log {
    facts: ShardFacts,
    members: Vec<pb::Replica>,
    /// Whether it has had a record, a change of its phase or a change of its voters. Its creation was then complete.
    is_used: bool,
}

impl Replica {
    fn of(pod: &PodName, result: pb::CommandResult, is_child: bool) -> Result<Self, Malformed> {
        let state = result.replica.ok_or(Malformed("replica"))?;
        let id = ReplicaId {
            node: state.node,
            pod: pod.clone(),
        };
        let mut members = state.initial_members;
        if members.is_empty() {
            members.push(messages::replica_to(&id));
        }
        let log = result.facts.map(|facts| {
            let phase = messages::phase_from(facts.phase)?;
            let has_changed_phase =
                phase == ShardPhase::Closed || (is_child && phase == ShardPhase::Open);
            let has_changed_voters =
                !facts.voters.is_empty() && nodes(&facts.voters) != nodes(&members);
            let last_arrival = Timestamp::from_millis(facts.last_arrival_ms);
            Ok::<_, Malformed>(Log {
                facts: ShardFacts {
                    phase,
                    last_arrival,
                },
                members,
                is_used: state.is_used
                    || facts.next_ordinal > 0
                    || has_changed_phase
                    || has_changed_voters,
            })
        });
        Ok(Self {
            id,
            log: log.transpose()?,
            agreement: state.agreement.ok_or(Malformed("agreement"))?,
            is_granted: state.is_granted,
        })
    }

    fn has_log_of(&self, members: &[pb::Replica]) -> bool {
        self.log.as_ref().is_some_and(|log| log.members == members)
    }

    fn is_among(&self, members: &[pb::Replica]) -> bool {
        members.iter().any(|member| member.node == self.id.node)
    }

    fn is_acceptor(&self) -> bool {
        self.log.is_none()
    }
}

fn nodes(replicas: &[pb::Replica]) -> BTreeSet<u64> {
    replicas.iter().map(|replica| replica.node).collect()
}

fn pods_of<'a>(replicas: impl Iterator<Item = &'a Replica>) -> Vec<PodName> {
    replicas.map(|replica| replica.id.pod.clone()).collect()
}

impl<'a> Replies<'a> {
    /// `pods` were asked.
    pub(super) fn new(pods: &'a [PodName], answers: Answers, is_child: bool) -> Self {
        let mut failures = answers.failures;
        let mut replicas = Vec::new();
        for (pod, result) in answers.results {
            match Replica::of(&pod, result, is_child) {
                Ok(replica) => replicas.push(replica),
                Err(malformed) => drop(failures.insert(pod, malformed.to_string())),
            }
        }
        Self {
            pods,
            replicas,
            failures,
        }
    }

    pub(super) fn answer_count(&self) -> usize {
        self.replicas.len()
    }

    pub(super) fn is_complete(&self) -> bool {
        self.failures.is_empty()
    }

    pub(super) fn has_majority(&self) -> bool {
        self.replicas.len() >= majority_of(self.pods)
    }

    pub(super) fn has_rejection(&self) -> bool {
        self.replicas.iter().any(|replica| !replica.is_granted)
    }

    pub(super) fn highest_ballot(&self) -> u64 {
        self.agreements()
            .map(|agreement| agreement.promised)
            .max()
            .unwrap_or(0)
    }

    pub(super) fn has_log(&self) -> bool {
        self.logs().next().is_some()
    }

    /// Whether the log can elect a leader, or could once.
    pub(super) fn is_created(&self) -> bool {
        self.logs()
            .any(|log| log.is_used || self.holder_count(&log.members) >= majority_of(&log.members))
    }

    /// Whether replaced disks are a majority of a log's members. They may have acknowledged records that no other member
    /// has seen. All pods must have answered.
    pub(super) fn has_lost_majority(&self) -> bool {
        let is_lost = |member: &&pb::Replica| {
            !ReplicaId::is_placeholder(member.node)
                && self
                    .replicas
                    .iter()
                    .all(|replica| replica.id.node != member.node)
        };
        let mut members = self.logs().map(|log| &log.members);
        !self.is_created()
            && members.any(|all| all.iter().filter(is_lost).count() >= majority_of(all))
    }

    /// Whether the first member has missed the creation of an unused log. The others take it for their leader while its pod
    /// answers, so they elect none.
    pub(super) fn lacks_first_member(&self) -> bool {
        let is_without_log = |first: &pb::Replica| {
            let mut replicas = self.replicas.iter();
            replicas.any(|replica| replica.id.node == first.node && replica.log.is_none())
        };
        let mut first_members = self.logs().filter_map(|log| log.members.first());
        self.is_created()
            && self.logs().all(|log| !log.is_used)
            && first_members.any(is_without_log)
    }

    /// The facts of the replica that has come furthest. `None` for a child whose creation is not complete.
    pub(super) fn facts(&self) -> Option<ShardFacts> {
        let facts = self
            .logs()
            .map(|log| log.facts)
            .max_by_key(|facts| (facts.phase.code(), facts.last_arrival))?;
        let is_new = facts.phase == ShardPhase::AwaitingActivation;
        (!is_new || self.is_created()).then_some(facts)
    }

    /// The step after `Promise`.
    pub(super) fn decide(&self) -> Decision {
        // A member without such a log may have had it and voted. It must not start empty under the same number.
        if self.logs().any(|log| log.is_used) {
            return Decision::Done;
        }
        let created = self
            .logs()
            .map(|log| &log.members)
            .filter(|members| self.is_viable(members))
            .max_by_key(|members| self.holder_count(members));
        if let Some(members) = created {
            let lacks_log =
                |replica: &Replica| replica.is_among(members) && !replica.has_log_of(members);
            if self.is_created() && !self.replicas.iter().any(lacks_log) {
                return Decision::Done;
            }
        }

        let accepted = self
            .agreements()
            .filter(|agreement| agreement.accepted > 0)
            .max_by_key(|agreement| agreement.accepted)
            .map(|agreement| &agreement.members);
        let known = created.or(accepted.filter(|members| self.is_viable(members)));
        let mut others = self.logs().filter(|log| Some(&log.members) != known);
        // A pod that does not answer may have records in the log that would be discarded.
        let abandons_members = others.next().is_some() || (known.is_none() && accepted.is_some());
        let acceptors = pods_of(self.replicas.iter().filter(|replica| replica.is_acceptor()));
        let acceptances_needed = match created {
            Some(_) => 0,
            None => majority_of(self.pods),
        };

        if abandons_members && !self.is_complete() {
            return Decision::Wait;
        }
        if let Some(discard) = self.discard_other_than(known) {
            return discard;
        }

        let members = known.cloned().unwrap_or_else(|| self.new_members());
        let hosts = pods_of(
            self.replicas
                .iter()
                .filter(|replica| replica.is_among(&members)),
        );
        if acceptors.len() < acceptances_needed || hosts.len() < majority_of(&members) {
            return Decision::Wait;
        }
        let is_outbid = |replica: &Replica| replica.is_acceptor() && !replica.is_granted;
        if self.replicas.iter().any(is_outbid) {
            return Decision::Outbid;
        }
        Decision::Propose(Proposal {
            members,
            is_new: known.is_none(),
            acceptors,
            acceptances_needed,
            hosts,
        })
    }

    fn logs(&self) -> impl Iterator<Item = &Log> {
        self.replicas
            .iter()
            .filter_map(|replica| replica.log.as_ref())
    }

    fn agreements(&self) -> impl Iterator<Item = &pb::Agreement> {
        self.replicas.iter().map(|replica| &replica.agreement)
    }

    fn holder_count(&self, members: &[pb::Replica]) -> usize {
        let holds = |replica: &&Replica| replica.has_log_of(members) && replica.is_among(members);
        self.replicas.iter().filter(holds).count()
    }

    /// False if most of `members` are placeholders, replaced disks, or on pods that are no longer assigned.
    fn is_viable(&self, members: &[pb::Replica]) -> bool {
        let may_exist = |member: &&pb::Replica| {
            let mut silent = self.failures.keys();
            self.replicas
                .iter()
                .any(|replica| replica.id.node == member.node)
                || (silent.any(|pod| pod.as_str() == member.pod)
                    && !ReplicaId::is_placeholder(member.node))
        };
        members.iter().filter(may_exist).count() >= majority_of(members)
    }

    fn discard_other_than(&self, kept: Option<&Vec<pb::Replica>>) -> Option<Decision> {
        let other = self.logs().find(|log| Some(&log.members) != kept)?;
        let members = other.members.clone();
        let replicas = self.replicas.iter();
        let pods = pods_of(replicas.filter(|replica| replica.has_log_of(&members)));
        Some(Decision::Discard { pods, members })
    }

    /// The first member leads without an election, so the placeholders come last.
    fn new_members(&self) -> Vec<pb::Replica> {
        let answer_of = |pod: &PodName| self.replicas.iter().find(|replica| replica.id.pod == *pod);
        let present = self.pods.iter().filter_map(answer_of);
        let absent = self.pods.iter().filter(|pod| answer_of(pod).is_none());
        let placeholders = (0..=u8::MAX)
            .zip(absent)
            .map(|(number, pod)| ReplicaId::placeholder(number, pod.clone()));
        let members = present
            .map(|replica| replica.id.clone())
            .chain(placeholders);
        members
            .map(|member| messages::replica_to(&member))
            .collect()
    }
}
