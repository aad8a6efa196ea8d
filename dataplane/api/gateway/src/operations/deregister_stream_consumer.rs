//! `DeregisterStreamConsumer`: deregisters an enhanced fan-out consumer.

use anabranch_access::Caller;
use anabranch_domain::catalog::DeregisterConsumer;
use anabranch_wire::ApiError;
use anabranch_wire::shapes::DeregisterStreamConsumerInput;

use crate::request::addressing::ConsumerAddress;
use crate::request::{addressing, change};
use crate::services::Services;

pub(crate) async fn execute(
    services: &Services,
    _: &Caller,
    input: DeregisterStreamConsumerInput,
) -> Result<(), ApiError> {
    let address = ConsumerAddress {
        stream_arn: input.stream_arn.as_deref(),
        name: input.consumer_name.as_deref(),
        arn: input.consumer_arn.as_deref(),
    };
    let found = addressing::consumer(&services.snapshot(), address)?;
    let stream = &found.stream.name;
    let consumer = &found.consumer.name;
    let change = DeregisterConsumer {
        stream: stream.clone(),
        consumer: consumer.clone(),
    };
    change::commit(services, change.into(), consumer.as_str()).await?;
    change::wait_until(services, |snapshot| {
        snapshot
            .streams
            .get(stream)
            .is_none_or(|stream| !stream.consumers.contains_key(consumer))
    })
    .await;
    Ok(())
}
