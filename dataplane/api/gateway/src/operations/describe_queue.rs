//! `DescribeQueue`: returns the settings and status of a queue.

use anabranch_access::Caller;
use anabranch_wire::ApiError;
use anabranch_wire::shapes::{DescribeQueueInput, DescribeQueueOutput};

use crate::request::addressing::FoundQueue;
use crate::request::{addressing, queues};
use crate::services::Services;

pub(crate) async fn execute(
    services: &Services,
    _: &Caller,
    input: DescribeQueueInput,
) -> Result<DescribeQueueOutput, ApiError> {
    let snapshot = services.snapshot();
    let FoundQueue { stream, queue } = addressing::queue(&snapshot, &input.queue_arn)?;
    let began = services
        .queues
        .began(stream, queue)
        .await
        .map_err(|failure| queues::failed(&snapshot.account, queue, &failure))?;
    Ok(DescribeQueueOutput {
        queue_description: queues::describe(&snapshot.account, stream, queue, began),
    })
}
