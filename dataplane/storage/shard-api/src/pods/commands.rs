//! Sends a command to one replica of a shard, or to all of them. A silent pod is not awaited if the other replicas are
//! enough.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use anabranch_domain::PodName;
use futures_util::future::join_all;
use futures_util::stream::{FuturesUnordered, StreamExt as _};
use tokio::time::timeout;
use tonic::Status;

use super::ShardPods;
use super::responses::describe;
use crate::proto as pb;
use crate::proto::command::Kind;
use crate::proto::refused::Reason;

/// How long a pod that answers may be slower than the others, for example because of its disk.
const LAG_MAX: Duration = Duration::from_secs(5);
/// The failure of a pod that has fallen silent.
pub(crate) const SILENT: &str = "no response";

/// The results of one command on several pods.
#[derive(Debug, Default)]
pub(crate) struct Answers {
    /// Without refusals, except that the pod has no log.
    pub results: BTreeMap<PodName, pb::CommandResult>,
    pub failures: BTreeMap<PodName, String>,
}

pub(crate) fn majority_of<T>(all: &[T]) -> usize {
    all.len() / 2 + 1
}

/// Names each pod with its failure.
pub(crate) fn describe_failures(failures: &BTreeMap<PodName, String>) -> String {
    let texts: Vec<_> = failures
        .iter()
        .map(|(pod, why)| format!("pod {pod}: {why}"))
        .collect();
    texts.join("; ")
}

impl ShardPods {
    pub(crate) async fn command(
        &self,
        pod: &PodName,
        kind: &Kind,
    ) -> Result<pb::CommandResult, Status> {
        let connection = self.connection(pod)?;
        connection.commands.execute(kind.clone()).await
    }

    /// Returns at once for a pod without an address.
    pub(crate) async fn until_silent(&self, pod: &PodName) {
        let Ok(connection) = self.connection(pod) else {
            return;
        };
        tokio::select! {
            () = connection.commands.keep_probing() => {}
            () = connection.channel.watch.until_silent() => {}
        }
    }

    /// Waits for all `pods`. Once `needed` of them have answered, it no longer waits for those that are silent or lag.
    pub(crate) async fn command_all(
        &self,
        pods: &[PodName],
        kind: &Kind,
        needed: usize,
    ) -> Answers {
        let mut pending = FuturesUnordered::new();
        for pod in pods {
            pending.push(async move { (pod, self.command(pod, kind).await) });
        }
        let mut missing: BTreeSet<PodName> = pods.iter().cloned().collect();
        let mut answers = Answers::default();
        loop {
            let next = tokio::select! {
                biased;
                next = pending.next() => next,
                () = self.until_given_up(&missing), if answers.results.len() >= needed => None,
            };
            let Some((pod, result)) = next else {
                break;
            };
            missing.remove(pod);
            let result = result.map_err(|status| describe(&status));
            match result.and_then(unless_refused) {
                Ok(result) => drop(answers.results.insert(pod.clone(), result)),
                Err(why) => drop(answers.failures.insert(pod.clone(), why)),
            }
        }
        for pod in missing {
            answers.failures.insert(pod, SILENT.to_owned());
        }
        answers
    }

    async fn until_given_up(&self, pods: &BTreeSet<PodName>) {
        let mut silences = Vec::new();
        for pod in pods {
            silences.push(self.until_silent(pod));
        }
        let _ = timeout(LAG_MAX, join_all(silences)).await;
    }
}

fn unless_refused(result: pb::CommandResult) -> Result<pb::CommandResult, String> {
    match result.refused {
        Some(refused) if refused.reason() != Reason::NoReplica => Err(refused.text),
        _ => Ok(result),
    }
}

impl From<pb::FactsResponse> for pb::CommandResult {
    fn from(response: pb::FactsResponse) -> Self {
        use pb::facts_response::Outcome;
        match response.outcome {
            Some(Outcome::Facts(facts)) => Self {
                facts: Some(facts),
                ..Self::default()
            },
            Some(Outcome::Refused(refused)) => Some(refused).into(),
            None => {
                let text = "the pod's response has no outcome";
                Some(crate::refused(Reason::Failed, text)).into()
            }
        }
    }
}

impl From<Option<pb::Refused>> for pb::CommandResult {
    fn from(refused: Option<pb::Refused>) -> Self {
        Self {
            refused,
            ..Self::default()
        }
    }
}
