//! What is wrong with the processes that store records, and how a gateway asks the shard pods for it.

use std::collections::{BTreeSet, HashMap};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use anabranch_domain::catalog::Snapshot;
use anabranch_domain::{PodName, ShardUid};
use anabranch_store::entry::{KeyFingerprint, KeyRing};
use futures_util::future::join_all;
use tokio::time::Instant;

use crate::remote::RemoteShards;
use crate::responses::{describe, within};
use crate::{messages, proto as pb};

/// A status does not wait longer for a pod.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(2);
/// How long a gateway reports a key that it lacked. It does not learn when the records expire.
const MISSING_KEY_SHOWN_FOR: Duration = Duration::from_mins(5);

/// The problems that a status ranks in a way of their own. No pod sends these to another one.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Kind {
    UnknownState,
    EndedBackup,
    Other,
}

/// What is wrong with a process that stores records, or with one of its shards.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ServerProblem {
    /// `None` for the process that reports it.
    pub pod: Option<PodName>,
    /// `None` if it affects all shards of the process.
    pub shard: Option<ShardUid>,
    pub text: String,
    pub advice: String,
    /// Whether puts or reads fail.
    pub is_error: bool,
    kind: Kind,
}

impl ServerProblem {
    pub fn warning(text: String, advice: &str) -> Self {
        Self {
            pod: None,
            shard: None,
            text,
            advice: advice.to_owned(),
            is_error: false,
            kind: Kind::Other,
        }
    }

    pub fn error(text: String, advice: &str) -> Self {
        Self {
            is_error: true,
            ..Self::warning(text, advice)
        }
    }

    pub fn of_low_disk() -> Self {
        Self::error(
            "Free disk space is below the reserve, so records are rejected.".to_owned(),
            "Add disk space, or delete a stream that is not needed.",
        )
    }

    pub fn of_missing_key(key: KeyFingerprint) -> Self {
        Self::error(
            format!("Records cannot be read, because the key file lacks their key {key}."),
            "Add the earlier key to `retired` in the key file. Keep the present keys: newer records may need them.",
        )
    }

    /// The problem of a server that had a backup, and has started without its bucket.
    pub fn of_ended_backup() -> Self {
        let text = "The backup has ended, because the server was started without --object-store.";
        let advice = "Start the server with --object-store again. To go on without a backup, create the file `no-backup` in the data directory and restart the server.";
        Self {
            kind: Kind::EndedBackup,
            ..Self::warning(text.to_owned(), advice)
        }
    }

    pub fn is_ended_backup(&self) -> bool {
        self.kind == Kind::EndedBackup
    }

    /// The problem of a pod that does not answer.
    pub fn of_unknown_state(reason: &str) -> Self {
        let text = format!("Its state is unknown ({reason}).");
        let advice = "If this lasts, look at the pod's events and log. A shard works while a majority of its replicas does.";
        Self {
            kind: Kind::UnknownState,
            ..Self::warning(text, advice)
        }
    }

    pub fn is_unknown_state(&self) -> bool {
        self.kind == Kind::UnknownState
    }

    #[must_use]
    pub fn in_shard(self, shard: ShardUid) -> Self {
        Self {
            shard: Some(shard),
            ..self
        }
    }
}

impl From<ServerProblem> for pb::Problem {
    fn from(problem: ServerProblem) -> Self {
        let shard_uid = problem.shard.map(|uid| uid.to_bytes().to_vec());
        Self {
            text: problem.text,
            advice: problem.advice,
            is_error: problem.is_error,
            shard_uid: shard_uid.unwrap_or_default().into(),
        }
    }
}

/// For each shard, the key that this gateway last lacked, and when.
#[derive(Default)]
pub(crate) struct MissingKeys(Mutex<HashMap<ShardUid, (KeyFingerprint, Instant)>>);

impl MissingKeys {
    fn lock(&self) -> MutexGuard<'_, HashMap<ShardUid, (KeyFingerprint, Instant)>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn note(&self, shard: ShardUid, key: KeyFingerprint) {
        self.lock().insert(shard, (key, Instant::now()));
    }

    pub(crate) fn forget_those_in(&self, keys: &KeyRing) {
        self.lock().retain(|_, (key, _)| keys.get(*key).is_none());
    }

    fn problems(&self) -> Vec<ServerProblem> {
        let mut keys = self.lock();
        keys.retain(|_, (_, at)| at.elapsed() < MISSING_KEY_SHOWN_FOR);
        let problems = keys.iter().map(|(shard, (key, _))| {
            let mut problem = ServerProblem::of_missing_key(*key).in_shard(*shard);
            problem.text.insert_str(0, "Gateway: ");
            problem
        });
        problems.collect()
    }
}

impl RemoteShards {
    /// Asks every pod with a replica, also one without an address. No answer is cached, so a slow one affects one status only.
    pub(crate) async fn pod_problems(&self, catalog: &Snapshot) -> Vec<ServerProblem> {
        let shards = catalog.streams.values().flat_map(|it| it.shards.values());
        let pods: BTreeSet<&PodName> = shards.flat_map(|shard| &shard.replicas).collect();
        let mut calls = Vec::new();
        for pod in pods {
            calls.push(self.problems_of(pod));
        }
        let answers = join_all(calls).await.into_iter().flatten();
        answers.chain(self.missing_keys.problems()).collect()
    }

    async fn problems_of(&self, pod: &PodName) -> Vec<ServerProblem> {
        let request = pb::DescribeRequest {
            with_problems: true,
            ..pb::DescribeRequest::default()
        };
        let call = async { self.client(pod)?.describe(request).await };
        let mut problems = match within(ANSWER_TIMEOUT, call).await {
            Ok(response) => reported(response),
            Err(status) => vec![ServerProblem::of_unknown_state(&describe(&status))],
        };
        for problem in &mut problems {
            problem.pod = Some(pod.clone());
        }
        problems
    }
}

fn reported(response: pb::DescribeResponse) -> Vec<ServerProblem> {
    let text = response.clock_problem;
    let advice = response.clock_advice;
    let clock = (!text.is_empty()).then(|| ServerProblem::warning(text, &advice));
    let disk = response.is_storage_low.then(ServerProblem::of_low_disk);
    let others = response.problems.into_iter().map(|problem| ServerProblem {
        pod: None,
        shard: messages::uid_from(&problem.shard_uid).ok(),
        text: problem.text,
        advice: problem.advice,
        is_error: problem.is_error,
        kind: Kind::Other,
    });
    clock.into_iter().chain(disk).chain(others).collect()
}
