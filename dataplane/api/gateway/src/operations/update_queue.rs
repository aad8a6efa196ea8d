//! `UpdateQueue`: changes the attributes that the request contains. Records in flight keep their timeout.

use anabranch_access::Caller;
use anabranch_domain::catalog::UpdateQueue;
use anabranch_wire::ApiError;
use anabranch_wire::shapes::{QueueDescription, UpdateQueueInput, UpdateQueueOutput};

use crate::request::addressing::FoundQueue;
use crate::request::{addressing, change, errors, queues};
use crate::services::Services;

pub(crate) async fn execute(
    services: &Services,
    _: &Caller,
    input: UpdateQueueInput,
) -> Result<UpdateQueueOutput, ApiError> {
    let given = queues::parse_attributes(&input.queue_attributes)?;
    let snapshot = services.snapshot();
    let arn = &input.queue_arn;
    let FoundQueue { stream, queue } = addressing::queue(&snapshot, arn)?;
    let began = services
        .queues
        .began(stream, queue)
        .await
        .map_err(|failure| queues::failed(&snapshot.account, queue, &failure))?;
    if began.is_none() {
        return Err(errors::in_use(format!(
            "Queue {arn} not ACTIVE, instead in state CREATING"
        )));
    }
    let change = UpdateQueue {
        id: queue.id,
        visibility_timeout_secs: given.visibility_timeout_secs,
        dead_letters: given.dead_letters,
    };
    let after = change::commit(services, change.into(), arn).await?;
    let FoundQueue { stream, queue } = addressing::queue(&after, arn)?;
    Ok(UpdateQueueOutput {
        queue_description: QueueDescription {
            // As on AWS, although the change is complete.
            queue_status: "UPDATING".to_owned(),
            ..queues::describe(&after.account, stream, queue, began)
        },
    })
}
