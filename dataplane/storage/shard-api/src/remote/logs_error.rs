//! Turns a failed or rejected call about a log into a [`LogsError`] that names the shard and the pod.

use anabranch_domain::{PodName, ShardId};
use tonic::{Response, Status};

use crate::pods::command_queue::COMMAND_TIMEOUT;
use crate::pods::responses::{describe, within};
use crate::proto::refused::Reason;
use crate::{LogsError, ShardTarget, proto as pb};

/// A refused or failed call to a shard pod.
#[derive(Debug, thiserror::Error)]
#[error("shard {shard}: {text}")]
struct PodError {
    shard: ShardId,
    text: String,
}

/// Waits for `call` as long as for any command.
pub(super) async fn call_pod<T>(
    target: ShardTarget<'_>,
    pod: &PodName,
    call: impl Future<Output = Result<Response<T>, Status>>,
) -> Result<T, LogsError> {
    let response = within(COMMAND_TIMEOUT, call).await;
    response.map_err(call_error(target, pod))
}

pub(super) fn call_error(
    target: ShardTarget<'_>,
    pod: &PodName,
) -> impl FnOnce(Status) -> LogsError {
    move |status| pod_error(target, format!("pod {pod}: {}", describe(&status)))
}

pub(super) fn check_refused(
    target: ShardTarget<'_>,
    refused: Option<pb::Refused>,
) -> Result<(), LogsError> {
    match refused {
        None => Ok(()),
        Some(refused) if refused.reason() == Reason::StaleEpoch => Err(LogsError::StaleEpoch),
        Some(refused) => Err(pod_error(target, refused.text)),
    }
}

pub(super) fn status_error(target: ShardTarget<'_>) -> impl FnOnce(Status) -> LogsError {
    let shard = target.shard.id;
    move |status| {
        LogsError::Failed(Box::new(PodError {
            shard,
            text: describe(&status),
        }))
    }
}

pub(super) fn unassigned(target: ShardTarget<'_>) -> LogsError {
    pod_error(target, "the shard is not assigned to pods yet".to_owned())
}

pub(super) fn pod_error(target: ShardTarget<'_>, text: String) -> LogsError {
    LogsError::Failed(Box::new(PodError {
        shard: target.shard.id,
        text,
    }))
}
