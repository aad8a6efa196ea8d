//! Asks the shard pods what is wrong with their system clocks and their disks.

use std::time::Duration;

use anabranch_domain::PodName;
use futures_util::future::join_all;
use tokio::time::timeout;

use crate::remote::RemoteShards;

/// A status does not wait longer for a pod.
const ANSWER_TIMEOUT: Duration = Duration::from_millis(500);

/// What is wrong with a process that stores records.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ServerProblem {
    /// `None` on a single server.
    pub pod: Option<PodName>,
    pub text: String,
    pub advice: String,
    pub rejects_records: bool,
}

impl ServerProblem {
    pub fn of_clock(pod: Option<PodName>, text: String, advice: String) -> Self {
        Self {
            pod,
            text,
            advice,
            rejects_records: false,
        }
    }

    pub fn of_low_disk(pod: Option<PodName>) -> Self {
        Self {
            pod,
            text: "Free disk space is below the reserve, so records are rejected.".to_owned(),
            advice: "Add disk space, or delete a stream that is not needed.".to_owned(),
            rejects_records: true,
        }
    }
}

impl RemoteShards {
    /// Leaves out pods that do not answer.
    pub(crate) async fn pod_problems(&self) -> Vec<ServerProblem> {
        let pods = self.addresses.pods().into_iter();
        let problems = pods.map(|pod| async move {
            let described = timeout(ANSWER_TIMEOUT, self.describe_pod(&pod)).await;
            let described = described.ok()?.ok()?;
            let (text, advice) = (described.clock_problem, described.clock_advice);
            let clock = (!text.is_empty())
                .then(|| ServerProblem::of_clock(Some(pod.clone()), text, advice));
            let disk = described
                .is_storage_low
                .then(|| ServerProblem::of_low_disk(Some(pod)));
            Some(clock.into_iter().chain(disk))
        });
        let answers = join_all(problems).await.into_iter().flatten();
        answers.flatten().collect()
    }
}
