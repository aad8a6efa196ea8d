//! `DeleteQueue`: deletes a queue and its state. The records stay in the stream.

use std::sync::Arc;

use anabranch_access::Caller;
use anabranch_domain::catalog::DeleteQueue;
use anabranch_wire::ApiError;
use anabranch_wire::shapes::DeleteQueueInput;
use tokio::time::timeout;
use tracing::warn;

use crate::request::addressing::FoundQueue;
use crate::request::{addressing, change, queues};
use crate::services::Services;

pub(crate) async fn execute(
    services: &Services,
    _: &Caller,
    input: DeleteQueueInput,
) -> Result<(), ApiError> {
    let snapshot = services.snapshot();
    let FoundQueue { stream, queue } = addressing::queue(&snapshot, &input.queue_arn)?;
    let change = DeleteQueue { id: queue.id };
    change::commit(services, change.into(), &input.queue_arn).await?;
    let all = Arc::clone(&services.queues);
    let stream = Arc::clone(stream);
    let queue = queue.clone();
    let removing = tokio::spawn(async move {
        if let Err(failure) = all.remove(&stream, &queue).await {
            warn!(queue = %queue.name, %failure, "state of a deleted queue not removed yet");
        }
    });
    // Neither a timeout nor a failure is an error: the queue is deleted, and `QueueMonitor` removes orphaned state.
    let _ = timeout(queues::STATE_WAIT_MAX, removing).await;
    Ok(())
}
