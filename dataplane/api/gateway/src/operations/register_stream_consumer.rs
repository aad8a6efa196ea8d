//! `RegisterStreamConsumer`: registers an enhanced fan-out consumer.

use anabranch_access::Caller;
use anabranch_domain::ConsumerName;
use anabranch_domain::catalog::{ConsumerStatus, RegisterConsumer};
use anabranch_wire::ApiError;
use anabranch_wire::shapes::{RegisterStreamConsumerInput, RegisterStreamConsumerOutput};

use crate::request::addressing::StreamAddress;
use crate::request::{addressing, change, errors, render};
use crate::services::Services;

fn validate(input: &RegisterStreamConsumerInput) -> Result<ConsumerName, ApiError> {
    let name = &input.consumer_name;
    name.parse()
        .map_err(|_| errors::invalid_argument(format!("Invalid ConsumerName: {name}")))
}

pub(crate) async fn execute(
    services: &Services,
    _: &Caller,
    input: RegisterStreamConsumerInput,
) -> Result<RegisterStreamConsumerOutput, ApiError> {
    let name = validate(&input)?;
    let address = StreamAddress::of_arn(&input.stream_arn);
    let stream = addressing::stream(&services.snapshot(), address)?;
    let change = RegisterConsumer {
        stream: stream.name.clone(),
        consumer: name.clone(),
        tags: input.tags.unwrap_or_default(),
    };
    let after = change::commit(services, change.into(), stream.name.as_str()).await?;
    let registered = after
        .streams
        .get(&stream.name)
        .and_then(|stream| stream.consumers.get(&name));
    // The consumer is missing only if the stream was deleted at the same moment.
    let account = after.account.id.as_str();
    let consumer =
        registered.ok_or_else(|| errors::stream_not_found(stream.name.as_str(), account))?;
    change::wait_until(services, |snapshot| {
        let found = snapshot
            .streams
            .get(&stream.name)
            .and_then(|stream| stream.consumers.get(&name));
        found.is_none_or(|consumer| consumer.status != ConsumerStatus::Creating)
    })
    .await;
    Ok(RegisterStreamConsumerOutput {
        consumer: render::consumer(&after.account, &stream, consumer),
    })
}
