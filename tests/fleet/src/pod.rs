//! Keeps the disk of one pod, and builds the pod's reports.

use std::collections::{BTreeMap, HashMap};

use anabranch_domain::ShardUid;
use anabranch_shard_api::proto::creation_request::Step;
use anabranch_shard_api::{load_reports, messages, proto as pb};
use bytes::Bytes;

use crate::group::Groups;
use crate::load;

const DISK_BYTES: u64 = 100 << 30;
const LOG_BYTES: u64 = 64 << 20;

pub(crate) struct Pod {
    pub replica: pb::Replica,
    pub zone: String,
    /// The shard manifest. Each of its shards has a group.
    pub logs: BTreeMap<ShardUid, pb::Shard>,
    /// For the logs that are being created.
    pub agreements: HashMap<ShardUid, pb::Agreement>,
}

impl Pod {
    pub(crate) fn new(name: &str, zone: String) -> Self {
        Self {
            replica: pb::Replica {
                node: fastrand::u64(1..u64::MAX / 2),
                pod: name.to_owned(),
            },
            zone,
            logs: BTreeMap::new(),
            agreements: HashMap::new(),
        }
    }

    /// Acts as an acceptor of the initial members. Returns whether the step is granted.
    pub(crate) fn agree(
        &mut self,
        uid: ShardUid,
        request: &pb::CreationRequest,
        members: &[pb::Replica],
    ) -> bool {
        if self.logs.contains_key(&uid) {
            return false;
        }
        let agreement = self.agreements.entry(uid).or_default();
        match request.step() {
            Step::Promise if request.ballot > agreement.promised => {
                agreement.promised = request.ballot;
                true
            }
            Step::Accept if request.ballot >= agreement.promised => {
                agreement.promised = request.ballot;
                agreement.accepted = request.ballot;
                agreement.members = members.to_vec();
                true
            }
            Step::Create => agreement.members == members && members.contains(&self.replica),
            _ => false,
        }
    }

    pub(crate) fn describe(
        &self,
        groups: &Groups,
        request: pb::DescribeRequest,
    ) -> pb::DescribeResponse {
        let used_bytes = LOG_BYTES * self.logs.len() as u64;
        let mut response = pb::DescribeResponse {
            disk_uid: self.disk_uid(),
            pod: self.replica.pod.clone(),
            disk_used_bytes: used_bytes,
            disk_free_bytes: DISK_BYTES.saturating_sub(used_bytes),
            feature_level: anabranch_shard_api::feature_level::CURRENT,
            ..pb::DescribeResponse::default()
        };
        for (uid, shard) in &self.logs {
            response.shards.push(shard.clone());
            if request.with_replicas {
                let outcome = Some(pb::facts_response::Outcome::Facts(groups[uid].facts()));
                response.replicas.push(pb::FactsResponse { outcome });
            }
        }
        response
    }

    pub(crate) fn list_logs(&self, groups: &Groups) -> pb::ListLogsResponse {
        let logs = self.logs.iter().map(|(uid, shard)| pb::StoredLog {
            shard: Some(shard.clone()),
            facts: Some(groups[uid].facts()),
            epoch: groups[uid].epoch,
            children: groups[uid].children.clone(),
            ..pb::StoredLog::default()
        });
        pb::ListLogsResponse {
            disk_uid: self.disk_uid(),
            logs: logs.collect(),
            deleted: Vec::new(),
        }
    }

    pub(crate) fn loads(&self, groups: &Groups, request: &pb::LoadsRequest) -> pb::LoadsResponse {
        let name = &self.replica.pod;
        let mut response = pb::LoadsResponse {
            reporter: name.clone(),
            ..pb::LoadsResponse::default()
        };
        for (uid, shard) in &self.logs {
            let group = &groups[uid];
            let is_sketched = request.sketches_of.contains(&shard.uid);
            if (is_sketched || !request.is_only_sketched)
                && let Some(counts) = group.counts(name)
            {
                let sketch = is_sketched.then(|| load::sketch(group.range));
                let message = messages::load_to(*uid, counts, sketch.as_ref());
                response.loads.push(message);
            }
            if request.with_reports
                && let Some(report) = group.load_report(name)
            {
                let message = load_reports::to_message(*uid, &report);
                response.reports.push(message);
            }
        }
        response
    }

    fn disk_uid(&self) -> Bytes {
        Bytes::copy_from_slice(&u128::from(self.replica.node).to_be_bytes())
    }
}
