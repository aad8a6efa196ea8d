//! Collects the problems of the shard pods, and those that this gateway has had with their records.

use std::collections::{BTreeSet, HashMap};
use std::time::Duration;

use anabranch_domain::catalog::Snapshot;
use anabranch_domain::{PodName, ShardUid};
use anabranch_store::entry::{KeyFingerprint, KeyRing};
use futures_util::future::join_all;
use parking_lot::Mutex;
use tokio::time::Instant;

use crate::{DescribeError, ServerProblem, ShardPods, messages, proto as pb};

/// How long a gateway reports a key that it lacked. The gateway does not learn when the records expire.
const MISSING_KEY_SHOWN_FOR: Duration = Duration::from_mins(5);

/// For each shard, the key that this gateway last lacked to decrypt its records.
#[derive(Default)]
pub(super) struct MissingKeys(Mutex<HashMap<ShardUid, MissingKey>>);

struct MissingKey {
    key: KeyFingerprint,
    noted_at: Instant,
}

impl MissingKeys {
    pub(super) fn note(&self, shard: ShardUid, key: KeyFingerprint) {
        let noted_at = Instant::now();
        self.0.lock().insert(shard, MissingKey { key, noted_at });
    }

    pub(super) fn forget_those_in(&self, keys: &KeyRing) {
        self.0
            .lock()
            .retain(|_, missing| keys.get(missing.key).is_none());
    }

    pub(super) fn problems(&self) -> Vec<ServerProblem> {
        let mut keys = self.0.lock();
        keys.retain(|_, missing| missing.noted_at.elapsed() < MISSING_KEY_SHOWN_FOR);
        let problems = keys.iter().map(|(shard, missing)| {
            let mut problem = ServerProblem::of_missing_key(missing.key).in_shard(*shard);
            problem.text.insert_str(0, "Gateway: ");
            problem
        });
        problems.collect()
    }
}

/// Asks every pod with a replica, also one without an address. No answer is cached, so a slow pod affects one status only.
pub(super) async fn of_all_pods(pods: &ShardPods, catalog: &Snapshot) -> Vec<ServerProblem> {
    let shards = catalog
        .streams
        .values()
        .flat_map(|stream| stream.shards.values());
    let assigned: BTreeSet<&PodName> = shards.flat_map(|shard| &shard.replicas).collect();
    let mut calls = Vec::new();
    for pod in assigned {
        calls.push(of_pod(pods, pod));
    }
    join_all(calls).await.into_iter().flatten().collect()
}

async fn of_pod(pods: &ShardPods, pod: &PodName) -> Vec<ServerProblem> {
    let request = pb::DescribeRequest {
        with_problems: true,
        ..pb::DescribeRequest::default()
    };
    let mut problems = match pods.describe_pod(pod, request).await {
        Ok(response) => reported(response),
        Err(DescribeError::Unsupported(release)) => vec![ServerProblem::of_release(release)],
        Err(error) => vec![ServerProblem::of_unknown_state(&error.to_string())],
    };
    for problem in &mut problems {
        problem.pod = Some(pod.clone());
    }
    problems
}

fn reported(response: pb::DescribeResponse) -> Vec<ServerProblem> {
    let text = response.clock_problem;
    let advice = response.clock_advice;
    let clock = (!text.is_empty()).then(|| ServerProblem::warning(text, &advice));
    let others = response.problems.into_iter().map(problem_from);
    clock.into_iter().chain(others).collect()
}

fn problem_from(message: pb::Problem) -> ServerProblem {
    let mut problem = ServerProblem::warning(message.text, &message.advice);
    problem.shard = messages::uid_from(&message.shard_uid).ok();
    problem.is_error = message.is_error;
    let users = message.volume_users.into_iter();
    problem.volume_users = users
        .filter_map(|user| Some((user.stream.parse().ok()?, user.bytes)))
        .collect();
    problem
}
