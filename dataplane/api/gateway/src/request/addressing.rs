//! Finds the stream, consumer or queue of a request by name, by ARN, or by both, which must match.
//!
//! `StreamId` is reserved by AWS and ignored. An ARN of another account or region is not found, even if a stream with
//! this name exists here.

use std::sync::Arc;

use anabranch_domain::catalog::{self, Consumer, Queue, Snapshot, Stream};
use anabranch_domain::{ConsumerArn, QueueArn, StreamArn};
use anabranch_wire::{ApiError, ErrorKind, Timestamp as WireTimestamp};

use super::errors;

/// How a request identifies a stream.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct StreamAddress<'a> {
    pub name: Option<&'a str>,
    pub arn: Option<&'a str>,
}

/// A registered consumer and the stream that it reads.
#[derive(Debug, Clone)]
pub(crate) struct FoundConsumer {
    pub stream: Arc<Stream>,
    pub consumer: Arc<Consumer>,
}

/// A queue and the stream that it reads.
#[derive(Debug, Clone, Copy)]
pub(crate) struct FoundQueue<'a> {
    pub stream: &'a Arc<Stream>,
    pub queue: &'a Queue,
}

/// The resource of a `ResourceARN`.
#[derive(Debug, Clone)]
pub(crate) enum Resource {
    Stream(Arc<Stream>),
    Consumer(FoundConsumer),
    Queue(Box<Queue>),
}

impl Resource {
    /// The resource identifier for catalog changes.
    pub(crate) fn name(&self) -> catalog::Resource {
        match self {
            Self::Stream(stream) => catalog::Resource::Stream(stream.name.clone()),
            Self::Queue(queue) => catalog::Resource::Queue(queue.id),
            Self::Consumer(found) => catalog::Resource::Consumer {
                stream: found.stream.name.clone(),
                consumer: found.consumer.name.clone(),
                created_secs: found.consumer.created.as_secs(),
            },
        }
    }
}

impl<'a> StreamAddress<'a> {
    pub(crate) fn new(name: Option<&'a String>, arn: Option<&'a String>) -> Self {
        Self {
            name: name.map(String::as_str),
            arn: arn.map(String::as_str),
        }
    }

    pub(crate) fn of_arn(arn: &'a str) -> Self {
        Self {
            name: None,
            arn: Some(arn),
        }
    }

    /// The stream name, for error messages. The stream may not exist.
    pub(crate) fn name(&self) -> &'a str {
        match (self.name, self.arn) {
            (Some(name), _) => name,
            (None, Some(arn)) => arn.rsplit_once(":stream/").map_or(arn, |(_, name)| name),
            (None, None) => "",
        }
    }
}

/// Finds the stream with this address.
pub(crate) fn stream(
    snapshot: &Snapshot,
    address: StreamAddress<'_>,
) -> Result<Arc<Stream>, ApiError> {
    let name = match (address.name, address.arn) {
        (name, Some(arn)) => {
            if let Some(name) = name {
                check_names(name, arn)?;
            }
            stream_name_from_arn(snapshot, arn)?
        }
        (Some(name), None) => name.to_owned(),
        (None, None) => {
            return Err(ApiError::new(
                ErrorKind::InvalidArgumentException,
                "Stream arn and stream name can't be empty at the same time",
            ));
        }
    };
    let found = find_stream(snapshot, &name).cloned();
    found.ok_or_else(|| errors::stream_not_found(&name, snapshot.account.id.as_str()))
}

/// The stream that a request means by `name`. Every lookup for a request goes through here, because no caller may address
/// an internal stream: it holds the tables, the state of pipes or the state of queues of all callers.
pub(crate) fn find_stream<'a>(snapshot: &'a Snapshot, name: &str) -> Option<&'a Arc<Stream>> {
    let stream = snapshot.streams.get(name);
    stream.filter(|stream| !stream.name.is_internal())
}

/// Refuses a name and an ARN of different streams. AWS checks this before it looks up the stream.
fn check_names(name: &str, arn: &str) -> Result<(), ApiError> {
    match arn.parse::<StreamArn>() {
        Ok(arn) if arn.stream.as_str() != name => {
            Err(errors::stream_mismatch(name, arn.stream.as_str()))
        }
        _ => Ok(()),
    }
}

/// The stream name in an ARN of this account and region.
fn stream_name_from_arn(snapshot: &Snapshot, text: &str) -> Result<String, ApiError> {
    let account = &snapshot.account;
    let Ok(arn) = text.parse::<StreamArn>() else {
        return Err(errors::stream_not_found(text, account.id.as_str()));
    };
    if arn.account != account.id || arn.region != account.region {
        return Err(errors::stream_not_found(
            arn.stream.as_str(),
            arn.account.as_str(),
        ));
    }
    Ok(arn.stream.as_str().to_owned())
}

/// Whether `arn` is the ARN of `stream` in this account and region. The stream need not exist.
pub(crate) fn is_arn_of(snapshot: &Snapshot, arn: &str, stream: &str) -> bool {
    stream_name_from_arn(snapshot, arn).is_ok_and(|name| name == stream)
}

/// Finds a stream that can serve reads and writes. A stream in the CREATING state is not found, as on AWS.
pub(crate) fn serving_stream(
    snapshot: &Snapshot,
    name: Option<&str>,
    arn: Option<&str>,
) -> Result<Arc<Stream>, ApiError> {
    let stream = stream(snapshot, StreamAddress { name, arn })?;
    if stream.is_serving() {
        return Ok(stream);
    }
    Err(errors::stream_not_found(
        stream.name.as_str(),
        snapshot.account.id.as_str(),
    ))
}

/// How a request identifies a consumer: by its ARN, by the ARN of its stream and its name, or by all three.
#[derive(Debug, Clone, Copy)]
pub(crate) struct ConsumerAddress<'a> {
    pub stream_arn: Option<&'a str>,
    pub name: Option<&'a str>,
    pub arn: Option<&'a str>,
}

/// Finds the consumer with this address.
pub(crate) fn consumer(
    snapshot: &Snapshot,
    address: ConsumerAddress<'_>,
) -> Result<FoundConsumer, ApiError> {
    match (address.arn, address.stream_arn, address.name) {
        (Some(arn), stream_arn, name) => {
            let found = consumer_by_arn(snapshot, arn)?;
            let agrees = name.is_none_or(|name| name == found.consumer.name.as_str())
                && stream_arn.is_none_or(|stream_arn| {
                    arn.strip_prefix(stream_arn)
                        .is_some_and(|rest| rest.starts_with("/consumer/"))
                });
            if agrees {
                Ok(found)
            } else {
                Err(errors::consumer_mismatch(
                    name.or(stream_arn).unwrap_or_default(),
                    arn,
                ))
            }
        }
        (None, Some(stream_arn), Some(name)) => {
            let stream = stream(snapshot, StreamAddress::of_arn(stream_arn))?;
            match stream.consumers.get(name) {
                Some(consumer) => Ok(FoundConsumer {
                    consumer: Arc::clone(consumer),
                    stream,
                }),
                None => Err(errors::consumer_not_found(
                    name,
                    stream.name.as_str(),
                    snapshot.account.id.as_str(),
                )),
            }
        }
        (None, _, _) => Err(ApiError::new(
            ErrorKind::InvalidArgumentException,
            "Either ConsumerARN or both StreamARN and ConsumerName should be provided.",
        )),
    }
}

/// Finds the consumer with this ARN. The ARN of an earlier consumer with the same name is not found.
pub(crate) fn consumer_by_arn(snapshot: &Snapshot, text: &str) -> Result<FoundConsumer, ApiError> {
    find_consumer(snapshot, text, |arn| {
        format!("{} with creation timestamp {}", arn.name, arn.created_secs)
    })
}

/// `describe` names the consumer in the error.
fn find_consumer(
    snapshot: &Snapshot,
    text: &str,
    describe: fn(&ConsumerArn) -> String,
) -> Result<FoundConsumer, ApiError> {
    let account = &snapshot.account;
    let arn: ConsumerArn = text
        .parse()
        .map_err(|_| errors::not_a_consumer(text, account.id.as_str()))?;
    let not_found = || {
        let stream = &arn.stream_arn.stream;
        let account = &arn.stream_arn.account;
        errors::consumer_not_found(&describe(&arn), stream.as_str(), account.as_str())
    };
    if arn.stream_arn.account != account.id || arn.stream_arn.region != account.region {
        return Err(not_found());
    }
    let stream = find_stream(snapshot, arn.stream_arn.stream.as_str()).ok_or_else(not_found)?;
    if arn.created_secs == 0 {
        return Ok(FoundConsumer {
            stream: Arc::clone(stream),
            consumer: Arc::new(Consumer::unregistered(arn.name.clone())),
        });
    }
    let consumer = stream.consumers.get(&arn.name).ok_or_else(not_found)?;
    if consumer.created.as_secs() != arn.created_secs {
        return Err(not_found());
    }
    Ok(FoundConsumer {
        stream: Arc::clone(stream),
        consumer: Arc::clone(consumer),
    })
}

/// Whether the text has the form of a queue's ARN. The queue need not exist.
pub(crate) fn is_queue_arn(text: &str) -> bool {
    resource_part(text).starts_with("queue/")
}

/// The same for a channel.
pub(crate) fn is_channel_arn(text: &str) -> bool {
    resource_part(text).starts_with("channel/")
}

/// The same for a consumer.
pub(crate) fn is_consumer_arn(text: &str) -> bool {
    text.contains("/consumer/")
}

/// What follows the account in an ARN.
fn resource_part(arn: &str) -> &str {
    arn.splitn(6, ':').nth(5).unwrap_or_default()
}

/// Finds the queue with this ARN, and its stream.
pub(crate) fn queue<'a>(snapshot: &'a Snapshot, text: &str) -> Result<FoundQueue<'a>, ApiError> {
    let account = &snapshot.account;
    let arn = text.parse::<QueueArn>().ok();
    arn.filter(|arn| arn.account == account.id && arn.region == account.region)
        .and_then(|arn| snapshot.queue(arn.id))
        .map(|(stream, queue)| FoundQueue { stream, queue })
        .ok_or_else(|| errors::queue_not_found(text))
}

/// Finds the stream, consumer or queue with this ARN.
pub(crate) fn resource(snapshot: &Snapshot, arn: &str) -> Result<Resource, ApiError> {
    if is_queue_arn(arn) {
        return queue(snapshot, arn).map(|found| Resource::Queue(Box::new(found.queue.clone())));
    }
    if is_consumer_arn(arn) {
        // The operations on resources leave the creation time out of their message.
        return find_consumer(snapshot, arn, |arn| arn.name.to_string()).map(Resource::Consumer);
    }
    let not_found = |error: ApiError| match error.kind {
        // AWS repeats the ARN of the request in this message.
        ErrorKind::ResourceNotFoundException => {
            errors::stream_not_found(arn, snapshot.account.id.as_str())
        }
        _ => error,
    };
    stream(snapshot, StreamAddress::of_arn(arn))
        .map(Resource::Stream)
        .map_err(not_found)
}

/// Refuses the request unless the stream was created at `created`. A later stream with the same name is not found.
/// Compares seconds, because SDKs treat the milliseconds differently.
pub(crate) fn check_created(
    snapshot: &Snapshot,
    stream: &Stream,
    created: WireTimestamp,
) -> Result<(), ApiError> {
    if i64::try_from(stream.created.as_secs()) == Ok(created.as_millis().div_euclid(1000)) {
        return Ok(());
    }
    let seconds = created.as_millis().div_euclid(1000);
    let time = jiff::Timestamp::from_second(seconds)
        .map_or_else(|_| seconds.to_string(), |time| time.to_string());
    Err(ApiError::new(
        ErrorKind::ResourceNotFoundException,
        format!(
            "Stream {} under account {} with creation time {time} not found.",
            stream.name, snapshot.account.id
        ),
    ))
}

#[cfg(test)]
#[path = "addressing_test.rs"]
mod tests;
