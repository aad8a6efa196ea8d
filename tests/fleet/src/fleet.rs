//! Changes the pods and the Raft groups as real pods would, except that elections and copies take no time.
//!
//! **Invariant:** a leadership moves only at the operator's request, or when the leader stops or ceases to be a voter.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use anabranch_domain::ShardUid;
use anabranch_shard_api::proto::command::Kind;
use anabranch_shard_api::proto::creation_request::Step;
use anabranch_shard_api::proto::refused::Reason;
use anabranch_shard_api::{Malformed, messages, proto as pb, refused};
use anyhow::Context as _;
use serde::Serialize;

use crate::group::{Group, Groups};
use crate::load::now;
use crate::pod::Pod;

type Outcome<T> = Result<T, pb::Refused>;

#[derive(Default)]
pub(crate) struct Fleet {
    /// All pods that have ever run.
    pub pods: HashMap<String, Pod>,
    pub groups: Groups,
    pub observations: Observations,
    stopped: BTreeSet<String>,
}

#[derive(Default, Serialize)]
pub(crate) struct Observations {
    /// The shards that have ever had half or more of their voters in one zone, with the pods of those voters.
    exposed: BTreeMap<String, Vec<String>>,
    pub unimplemented_calls: BTreeMap<String, u64>,
}

impl Fleet {
    pub(crate) fn start(&mut self, pod: &str, zone: String) {
        let entry = self.pods.entry(pod.to_owned());
        entry.or_insert_with(|| Pod::new(pod, zone));
        self.stopped.remove(pod);
        for uid in self.logs_of(pod) {
            self.group(uid).reset_counts(pod);
            self.elect(uid);
        }
    }

    pub(crate) fn stop(&mut self, pod: &str) {
        self.stopped.insert(pod.to_owned());
        for uid in self.logs_of(pod) {
            self.elect(uid);
        }
    }

    pub(crate) fn overload(&mut self, uid: ShardUid) -> anyhow::Result<()> {
        let group = self.groups.get_mut(&uid).context("no pod has the shard")?;
        group.overloaded_at = Some(now());
        Ok(())
    }

    /// By the UID of the shard.
    pub(crate) fn leaders(&self) -> HashMap<String, Option<&str>> {
        let groups = self.groups.iter();
        groups
            .map(|(uid, group)| (uid.to_string(), group.leader()))
            .collect()
    }

    pub(crate) fn silent_peers(&self, pod: &str) -> Vec<String> {
        let is_peer = |other: &&String| {
            let mut voters = self.pods[pod]
                .logs
                .keys()
                .flat_map(|uid| &self.groups[uid].voters);
            voters.any(|voter| voter.pod == **other)
        };
        self.stopped.iter().filter(is_peer).cloned().collect()
    }

    pub(crate) fn group_on(&mut self, pod: &str, shard: Option<&pb::Shard>) -> Outcome<&mut Group> {
        let uid = uid_of(shard)?;
        if !self.pods[pod].logs.contains_key(&uid) {
            return Err(refused(Reason::NoReplica, "this pod has no such log"));
        }
        Ok(self.group(uid))
    }

    pub(crate) fn group_led_by(
        &mut self,
        pod: &str,
        shard: Option<&pb::Shard>,
    ) -> Outcome<&mut Group> {
        let group = self.group_on(pod, shard)?;
        if group.leader() != Some(pod) {
            let leader = group.leader().and_then(|leader| leader.parse().ok());
            return Err(messages::not_leader(leader.as_ref()));
        }
        Ok(group)
    }

    pub(crate) fn execute(
        &mut self,
        pod: &str,
        command: &pb::Command,
    ) -> Outcome<pb::CommandResult> {
        let mut result = pb::CommandResult::default();
        match required(command.kind.as_ref())? {
            Kind::Creation(request) => return self.creation_step(pod, request),
            Kind::Create(request) => self.create(pod, required(request.shard.as_ref())?)?,
            Kind::Facts(request) => {
                result.facts = Some(self.group_on(pod, request.shard.as_ref())?.facts());
            }
            Kind::Close(request) => {
                let group = self.group_led_by(pod, request.shard.as_ref())?;
                group.close(request);
            }
            Kind::Activate(request) => {
                let group = self.group_led_by(pod, request.shard.as_ref())?;
                group.activate(request.epoch);
            }
        }
        Ok(result)
    }

    /// Returns whether the change is complete.
    pub(crate) fn change_replicas(
        &mut self,
        pod: &str,
        request: &pb::ChangeReplicasRequest,
    ) -> Outcome<bool> {
        let uid = uid_of(request.shard.as_ref())?;
        let voters = self
            .group_led_by(pod, request.shard.as_ref())?
            .voters
            .clone();
        let mut learners = request.desired.iter().filter(|it| !voters.contains(it));
        if !learners.all(|learner| self.is_running(uid, learner)) {
            return Ok(false);
        }
        self.group(uid).voters.clone_from(&request.desired);
        self.check_zones(uid);
        self.elect(uid);
        Ok(true)
    }

    pub(crate) fn transfer_leadership(
        &mut self,
        pod: &str,
        request: &pb::TransferLeadershipRequest,
    ) -> Outcome<()> {
        let target = required(request.transfer_target.as_ref())?;
        let is_running = self.is_running(uid_of(request.shard.as_ref())?, target);
        let group = self.group_led_by(pod, request.shard.as_ref())?;
        if is_running && group.voters.contains(target) {
            group.set_leader(Some(target.pod.clone()));
        }
        Ok(())
    }

    pub(crate) fn destroy(&mut self, pod: &str, request: &pb::DestroyRequest) -> Outcome<()> {
        let uid = messages::uid_from(&request.uid).map_err(malformed)?;
        if self.pod(pod).logs.remove(&uid).is_some() {
            self.elect(uid);
        }
        Ok(())
    }

    fn creation_step(
        &mut self,
        pod: &str,
        request: &pb::CreationRequest,
    ) -> Outcome<pb::CommandResult> {
        let shard = required(request.shard.as_ref())?;
        let uid = uid_of(Some(shard))?;
        let is_granted = self.pod(pod).agree(uid, request, &shard.initial_members);
        if is_granted && request.step() == Step::Create {
            self.create(pod, shard)?;
        }

        let disk = &self.pods[pod];
        let log = disk.logs.get(&uid);
        Ok(pb::CommandResult {
            facts: log.map(|_| self.groups[&uid].facts()),
            replica: Some(pb::ReplicaState {
                node: disk.replica.node,
                initial_members: log.map(|it| it.initial_members.clone()).unwrap_or_default(),
                is_used: log.is_some_and(|it| it.is_joining),
                agreement: Some(disk.agreements.get(&uid).cloned().unwrap_or_default()),
                is_granted,
            }),
            ..pb::CommandResult::default()
        })
    }

    fn create(&mut self, pod: &str, shard: &pb::Shard) -> Outcome<()> {
        let parsed = messages::shard_from(Some(shard)).map_err(malformed)?;
        self.groups.entry(parsed.uid).or_insert_with(|| {
            let mut group = Group::new(parsed.range, shard.initial_members.clone());
            if !shard.is_child {
                group.activate(0);
            }
            group
        });
        let disk = self.pod(pod);
        disk.agreements.remove(&parsed.uid);
        disk.logs.entry(parsed.uid).or_insert_with(|| shard.clone());
        self.check_zones(parsed.uid);

        let voters = &self.groups[&parsed.uid].voters;
        let is_running = |voter: &pb::Replica| self.is_running(parsed.uid, voter);
        let running = voters.iter().filter(|voter| is_running(voter)).count();
        let can_commit = voters.first().is_some_and(is_running) && 2 * running > voters.len();
        self.group(parsed.uid).is_created |= can_commit;
        Ok(())
    }

    /// Replaces a leader that cannot lead any more.
    fn elect(&mut self, uid: ShardUid) {
        let group = &self.groups[&uid];
        let mut running = group.voters.clone();
        running.retain(|voter| self.is_running(uid, voter));
        if 2 * running.len() <= group.voters.len() {
            self.group(uid).set_leader(None);
        } else if running
            .iter()
            .all(|voter| group.leader() != Some(&voter.pod))
        {
            let winner = fastrand::choice(running).map(|voter| voter.pod);
            self.group(uid).set_leader(winner);
        }
    }

    fn check_zones(&mut self, uid: ShardUid) {
        let voters = &self.groups[&uid].voters;
        let mut by_zone = HashMap::<&str, usize>::new();
        for pod in voters.iter().filter_map(|voter| self.pods.get(&voter.pod)) {
            *by_zone.entry(&pod.zone).or_default() += 1;
        }
        if by_zone
            .values()
            .any(|&count| count > 1 && 2 * count >= voters.len())
        {
            let pods = voters.iter().map(|voter| voter.pod.clone()).collect();
            self.observations.exposed.insert(uid.to_string(), pods);
        }
    }

    fn is_running(&self, uid: ShardUid, replica: &pb::Replica) -> bool {
        let has_log = |pod: &Pod| pod.replica == *replica && pod.logs.contains_key(&uid);
        !self.stopped.contains(&replica.pod) && self.pods.get(&replica.pod).is_some_and(has_log)
    }

    fn logs_of(&self, pod: &str) -> Vec<ShardUid> {
        self.pods[pod].logs.keys().copied().collect()
    }

    fn pod(&mut self, name: &str) -> &mut Pod {
        self.pods.get_mut(name).expect("only a started pod serves")
    }

    fn group(&mut self, uid: ShardUid) -> &mut Group {
        self.groups.get_mut(&uid).expect("each log has a group")
    }
}

fn uid_of(shard: Option<&pb::Shard>) -> Outcome<ShardUid> {
    messages::uid_from(&required(shard)?.uid).map_err(malformed)
}

fn required<T>(field: Option<T>) -> Outcome<T> {
    field.ok_or_else(|| refused(Reason::Failed, "the request lacks a field"))
}

fn malformed(error: Malformed) -> pb::Refused {
    refused(Reason::Failed, error)
}
