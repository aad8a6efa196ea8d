//! The error of the operator's calls for archives, backups and restores.

use anabranch_domain::PodName;
use tonic::Status;

use crate::messages::Malformed;
use crate::pods::responses::describe;

/// Why a call to a shard pod has no result.
#[derive(Clone, Debug, thiserror::Error)]
pub enum PodCallError {
    #[error("the shard is not assigned to pods yet")]
    Unassigned,
    #[error("{}", describe(.0))]
    NoResponse(Status),
    #[error("{0}")]
    Refused(String),
    #[error(transparent)]
    Malformed(#[from] Malformed),
    /// The errors of the pods that were asked.
    #[error("{}", list(.0))]
    AtPods(Vec<(PodName, Self)>),
}

impl PodCallError {
    pub(super) fn at(self, pod: &PodName) -> Self {
        Self::AtPods(vec![(pod.clone(), self)])
    }
}

fn list(errors: &[(PodName, PodCallError)]) -> String {
    let texts = errors
        .iter()
        .map(|(pod, error)| format!("pod {pod}: {error}"));
    texts.collect::<Vec<_>>().join("; ")
}
