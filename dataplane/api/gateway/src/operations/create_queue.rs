//! `CreateQueue`: creates a queue on an on-demand stream.

use anabranch_access::Caller;
use anabranch_domain::catalog::{
    CreateQueue, DeadLetters, QueueAttributes, QueueStart, StreamMode,
};
use anabranch_domain::{QueueId, QueueName, QueueUid, Timestamp};
use anabranch_wire::ApiError;
use anabranch_wire::shapes::{CreateQueueInput, CreateQueueOutput, QueueStartingPosition};

use crate::request::addressing::StreamAddress;
use crate::request::{addressing, change, errors, queues};
use crate::services::Services;

/// The members of a valid request.
struct Requested<'a> {
    name: QueueName,
    stream_arn: &'a str,
    start: QueueStart,
    attributes: QueueAttributes,
}

fn validate(input: &CreateQueueInput, now: Timestamp) -> Result<Requested<'_>, ApiError> {
    let [stream] = input.stream_configuration_list.as_slice() else {
        return Err(errors::validation(
            "StreamConfigurationList must contain exactly one stream.",
        ));
    };
    let name = &input.queue_name;
    let position = stream.starting_position.as_ref();
    let given = input
        .queue_attributes
        .as_ref()
        .map(queues::parse_attributes)
        .transpose()?
        .unwrap_or_default();
    let defaults = QueueAttributes::default();
    Ok(Requested {
        name: name
            .parse()
            .map_err(|_| errors::invalid_argument(format!("Invalid QueueName: {name}")))?,
        stream_arn: &stream.stream_arn,
        start: position.map_or(Ok(QueueStart::Latest), |it| parse_start(it, now))?,
        attributes: QueueAttributes {
            visibility_timeout_secs: given
                .visibility_timeout_secs
                .unwrap_or(defaults.visibility_timeout_secs),
            max_receive_count: match given.dead_letters {
                None => defaults.max_receive_count,
                Some(DeadLetters::Never) => None,
                Some(DeadLetters::AfterReceives(count)) => Some(count),
            },
        },
    })
}

fn parse_start(position: &QueueStartingPosition, now: Timestamp) -> Result<QueueStart, ApiError> {
    match (position.kind.as_str(), position.timestamp) {
        ("AT_TIMESTAMP", Some(time)) => {
            let time = Timestamp::from_millis(u64::try_from(time.as_millis()).unwrap_or(0));
            if time > now {
                return Err(errors::invalid_argument(format!(
                    "The Timestamp of StartingPosition cannot be in the future. timestampInMillis: {}, \
                     currentTimestampInMillis: {}",
                    time.as_millis(),
                    now.as_millis()
                )));
            }
            Ok(QueueStart::AtTimestamp(time))
        }
        ("AT_TIMESTAMP", None) => Err(errors::validation(
            "Timestamp is required when the Type of StartingPosition is AT_TIMESTAMP.",
        )),
        (kind, Some(_)) => Err(errors::validation(format!(
            "Timestamp cannot be set when the Type of StartingPosition is {kind}."
        ))),
        ("TRIM_HORIZON", None) => Ok(QueueStart::TrimHorizon),
        (_, None) => Ok(QueueStart::Latest),
    }
}

pub(crate) async fn execute(
    services: &Services,
    _: &Caller,
    input: CreateQueueInput,
) -> Result<CreateQueueOutput, ApiError> {
    let requested = validate(&input, services.now())?;
    let snapshot = services.snapshot();
    let stream = addressing::stream(&snapshot, StreamAddress::of_arn(requested.stream_arn))?;
    if stream.mode != StreamMode::OnDemand {
        return Err(errors::validation(format!(
            "Stream {} under account {} is in Provisioned mode. Queues require On-Demand mode.",
            stream.name, snapshot.account.id
        )));
    }
    let id = QueueId::from_bits(services.entropy.random_u128());
    let change = CreateQueue {
        stream: stream.name.clone(),
        name: requested.name,
        id,
        uid: QueueUid::from_bits(services.entropy.random_u128()),
        start: requested.start,
        attributes: requested.attributes,
        tags: input.tags.unwrap_or_default(),
    };
    let after = change::commit(services, change.into(), stream.name.as_str()).await?;
    // The queue is missing only if it was deleted at the same moment.
    let not_found = || errors::queue_not_found(after.account.queue_arn(id));
    let (stream, queue) = after.queue(id).ok_or_else(not_found)?;
    let queue_description = queues::describe(&after.account, stream, queue, None);
    queues::open_new(services, stream, queue).await;
    Ok(CreateQueueOutput { queue_description })
}
