//! `ReceiveQueueRecords` and `ReceiveDeadLetterQueueRecords`: wait for visible records and put them in flight.
//!
//! Invariant: nothing is awaited between the receive and the response. So if the client disconnects, it is the receive that is
//! dropped, and it gives its records back.

use std::time::Duration;

use anabranch_domain::Timestamp;
use anabranch_process::Holder;
use anabranch_queues::{Delivery, Path, Receive};
use anabranch_wire::opaque_token::TokenKind;
use anabranch_wire::shapes::{
    QueueRecord, ReceiveDeadLetterQueueRecordsInput, ReceiveQueueRecordsInput,
    ReceiveQueueRecordsOutput,
};
use anabranch_wire::{ApiError, Blob, Codec, ErrorKind, encode_sized};

use crate::operations::OperationOutput;
use crate::request::addressing::FoundQueue;
use crate::request::{addressing, parse, queues, render};
use crate::services::Services;

/// The maximum data in a response, as in one of `GetRecords`.
const RESPONSE_BYTES_MAX: usize = 10 << 20;
const LIMIT_DEFAULT: u32 = 10;
const WAIT_SECS_DEFAULT: u32 = 9;

/// Returns the encoded output.
pub(crate) async fn execute(
    services: &Services,
    codec: Codec,
    input: ReceiveQueueRecordsInput,
) -> Result<OperationOutput, ApiError> {
    receive(services, codec, Path::Normal, input).await
}

/// Both operations have the same members in their requests and responses.
pub(crate) async fn execute_for_dead_letters(
    services: &Services,
    codec: Codec,
    input: ReceiveDeadLetterQueueRecordsInput,
) -> Result<OperationOutput, ApiError> {
    let input = ReceiveQueueRecordsInput {
        queue_arn: input.queue_arn,
        limit: input.limit,
        wait_time_seconds: input.wait_time_seconds,
        visibility_timeout_seconds: input.visibility_timeout_seconds,
    };
    receive(services, codec, Path::DeadLetter, input).await
}

async fn receive(
    services: &Services,
    codec: Codec,
    path: Path,
    input: ReceiveQueueRecordsInput,
) -> Result<OperationOutput, ApiError> {
    let requested_at = path.is_dead().then(|| services.now());
    let snapshot = services.snapshot();
    let FoundQueue { stream, queue } = addressing::queue(&snapshot, &input.queue_arn)?;
    let number = |given: Option<i32>, default| given.map_or(Ok(default), parse::count);
    let seconds = |count: u32| Duration::from_secs(count.into());
    let visibility = input.visibility_timeout_seconds.map(parse::count);
    let holder = Holder::group(&stream.name);
    let receive = Receive {
        path,
        limit: number(input.limit, LIMIT_DEFAULT)?,
        wait: seconds(number(input.wait_time_seconds, WAIT_SECS_DEFAULT)?),
        visibility: visibility.transpose()?.map(seconds),
        bytes_max: services.responses.read_limit(holder, RESPONSE_BYTES_MAX),
    };
    // Before the wait: afterwards it would create the series of a deleted queue again.
    let counters = services.metrics.queues.of(&stream.name, &queue.name);
    let deliveries = services
        .queues
        .receive(stream, queue, receive)
        .await
        .map_err(|failure| queues::failed(&snapshot.account, queue, &failure))?;
    let response = respond(services, holder, codec, &deliveries, requested_at).await;
    if response.is_ok() {
        counters.count_receive(path, &deliveries);
    } else {
        let receipts: Vec<_> = deliveries.iter().map(|it| it.receipt).collect();
        services.queues.give_back(stream, queue, &receipts);
    }
    response
}

async fn respond(
    services: &Services,
    holder: Holder,
    codec: Codec,
    deliveries: &[Delivery],
    requested_at: Option<Timestamp>,
) -> Result<OperationOutput, ApiError> {
    let records = deliveries
        .iter()
        .map(|it| render_record(services, it, requested_at));
    let output = ReceiveQueueRecordsOutput {
        queue_records: records.collect::<Result<_, _>>()?,
    };
    let bytes = output.encoded_bytes(codec);
    let Some(room) = services.responses.admit_unreserved(holder, bytes).await else {
        return Err(services.overloaded(ErrorKind::ThrottlingException, "responses"));
    };
    let body = room.hold(encode_sized(codec, &output, bytes));
    Ok(OperationOutput::Records(holder, body))
}

fn render_record(
    services: &Services,
    delivery: &Delivery,
    requested_at: Option<Timestamp>,
) -> Result<QueueRecord, ApiError> {
    let receipt = delivery.receipt.to_bytes();
    let nonce = services.entropy.nonce();
    let handle = services
        .token_key
        .seal(TokenKind::ReceiptHandle, &receipt, nonce);
    Ok(QueueRecord {
        receipt_handle: handle.map_err(|_| ApiError::bare(ErrorKind::InternalFailure))?,
        record_id: delivery.record_id.clone(),
        partition_key: delivery.partition_key.clone(),
        data: Blob(delivery.data.clone()),
        approximate_arrival_timestamp: render::timestamp(delivery.arrival),
        first_receive_timestamp: render::timestamp(delivery.first_receive),
        receive_count: render::number(delivery.receive_count),
        dead_since: delivery.dead_since.map(render::timestamp),
        requested_at: requested_at.map(render::timestamp),
    })
}
