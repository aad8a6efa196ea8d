//! `DeleteQueue`: deletes a queue and its state. The records stay in the stream.

use anabranch_access::Caller;
use anabranch_domain::catalog::DeleteQueue;
use anabranch_wire::ApiError;
use anabranch_wire::shapes::DeleteQueueInput;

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
    queues::remove_state(services, stream, queue).await;
    Ok(())
}
