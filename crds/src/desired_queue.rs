//! The validated spec of a `Queue`.
//!
//! Enforces the validation rules of the CRD, for manifests that no API server has validated.

use std::collections::BTreeMap;

use anabranch_user_files::parse_time;

use crate::queue::{StartingPosition, StartingPositionType};
use crate::validation::{InvalidSpec, check_tags, invalid, is_api_name};
use crate::{Queue, Time, quantity, refusal};

/// The desired state of a queue.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DesiredQueue {
    /// Name in the Kinesis API.
    pub queue_name: String,
    /// The last part of the ARN. `None`: it follows from the name.
    pub queue_id: Option<u128>,
    /// Name of the `DataStream` object.
    pub stream: String,
    /// The first records that the queue delivers.
    pub start: DesiredStart,
    /// How long a received record stays in flight, 0 to 43200.
    pub visibility_timeout_secs: u32,
    /// Deliveries of a record before it becomes a dead letter. `None`: it never does.
    pub max_receive_count: Option<u32>,
    /// Tags.
    pub tags: BTreeMap<String, String>,
    /// Resource policy as JSON.
    pub resource_policy: Option<String>,
}

/// The first records that a queue delivers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DesiredStart {
    /// The records that arrive after the queue is ready.
    Latest,
    /// All records of the stream.
    TrimHorizon,
    /// The records from this time on.
    AtTimestamp(Time),
}

impl DesiredQueue {
    /// Validates the spec of `object`. An update that the API server accepts never makes a valid spec invalid.
    pub fn of(object: &Queue) -> Result<Self, InvalidSpec> {
        let spec = &object.spec;
        if !(1..=253).contains(&spec.stream.len()) {
            return Err(invalid("spec.stream", refusal::QUEUE_STREAM));
        }
        check_tags(&spec.tags)?;
        let count = spec.dead_letters.max_receive_count;
        if !(1..=1000).contains(&count) {
            let path = "spec.deadLetters.maxReceiveCount";
            return Err(invalid(path, refusal::MAX_RECEIVE_COUNT));
        }
        Ok(Self {
            queue_name: queue_name(object)?,
            queue_id: spec.queue_id.as_deref().map(queue_id).transpose()?,
            stream: spec.stream.clone(),
            start: start(&spec.starting_position)?,
            visibility_timeout_secs: visibility_timeout_secs(&spec.visibility_timeout)?,
            max_receive_count: spec.dead_letters.enabled.then_some(count),
            tags: spec.tags.clone(),
            resource_policy: spec.resource_policy.as_ref().map(ToString::to_string),
        })
    }
}

impl Queue {
    /// Validates the resource policy. [`DesiredQueue::of`] does not: the API server cannot, and a queue in a cluster must keep
    /// its state after a wrong edit.
    pub fn check_policy(&self) -> Result<(), InvalidSpec> {
        match &self.spec.resource_policy {
            Some(policy) if policy.get("Statement").is_none() => {
                Err(invalid("spec.resourcePolicy", refusal::RESOURCE_POLICY))
            }
            _ => Ok(()),
        }
    }
}

fn queue_name(object: &Queue) -> Result<String, InvalidSpec> {
    let (path, name) = match (&object.spec.queue_name, &object.metadata.name) {
        (Some(name), _) => ("spec.queueName", name),
        (None, Some(name)) => ("metadata.name", name),
        (None, None) => return Err(invalid("metadata.name", "the object needs a name")),
    };
    if !is_api_name(name) {
        return Err(invalid(path, refusal::QUEUE_NAME));
    }
    Ok(name.clone())
}

fn queue_id(text: &str) -> Result<u128, InvalidSpec> {
    let id = u128::from_str_radix(text, 16).ok();
    id.filter(|id| format!("{id:032x}") == text)
        .ok_or(invalid("spec.queueId", refusal::QUEUE_ID))
}

fn start(position: &StartingPosition) -> Result<DesiredStart, InvalidSpec> {
    let path = "spec.startingPosition.timestamp";
    match (position.kind, &position.timestamp) {
        (StartingPositionType::Latest, None) => Ok(DesiredStart::Latest),
        (StartingPositionType::TrimHorizon, None) => Ok(DesiredStart::TrimHorizon),
        (StartingPositionType::AtTimestamp, Some(text)) => {
            // The parser accepts more forms than the API server.
            let is_plain = |byte: u8| byte.is_ascii_digit() || b"TtZz +-:.,".contains(&byte);
            let is_strict = text.bytes().all(is_plain) && text.find('-') == Some(4);
            let time = parse_time(text)
                .ok()
                .filter(|_| is_strict)
                .and_then(|time| u64::try_from(time.as_millisecond()).ok())
                .and_then(|millis| Time::from_millis(millis).ok());
            time.map(DesiredStart::AtTimestamp)
                .ok_or(invalid(path, refusal::POSITION_TIME))
        }
        _ => Err(invalid(path, refusal::POSITION_TIMESTAMP)),
    }
}

fn visibility_timeout_secs(text: &str) -> Result<u32, InvalidSpec> {
    quantity::duration(text)
        .filter(|duration| duration.subsec_millis() == 0)
        .and_then(|duration| u32::try_from(duration.as_secs()).ok())
        .filter(|secs| *secs <= 43_200)
        .ok_or(invalid(
            "spec.visibilityTimeout",
            refusal::VISIBILITY_TIMEOUT,
        ))
}
