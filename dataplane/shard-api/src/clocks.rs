//! Asks the shard pods what is wrong with their system clocks.

use std::time::Duration;

use anabranch_domain::PodName;
use futures_util::future::join_all;
use tokio::time::timeout;

use crate::remote::RemoteShards;

/// A status does not wait longer for a pod.
const ANSWER_TIMEOUT: Duration = Duration::from_millis(500);

/// Why a process that stores records does not follow its system clock.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ClockProblem {
    /// `None` on a single server.
    pub pod: Option<PodName>,
    pub text: String,
    pub advice: String,
}

impl RemoteShards {
    /// Leaves out pods that do not answer.
    pub(crate) async fn pod_clock_problems(&self) -> Vec<ClockProblem> {
        let pods = self.addresses.pods().into_iter();
        let problems = pods.map(|pod| async move {
            let described = timeout(ANSWER_TIMEOUT, self.describe_pod(&pod)).await;
            let described = described.ok()?.ok()?;
            (!described.clock_problem.is_empty()).then_some(ClockProblem {
                pod: Some(pod),
                text: described.clock_problem,
                advice: described.clock_advice,
            })
        });
        join_all(problems).await.into_iter().flatten().collect()
    }
}
