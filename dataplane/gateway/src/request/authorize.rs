//! Permission checks. They run once per request, before the operation.
//!
//! Finds the resource of a request. `anabranch_domain::access` decides about the permission. For a stream that does not
//! exist, the ARN alone decides, so that an error does not reveal which streams exist.
//!
//! A rule of an access key for a stream also covers its queues and channels. The resource policy of a stream does not, as
//! on AWS.

use std::str::FromStr;

use anabranch_channels::Channel;
use anabranch_domain::access::{
    Caller, Denial, EVERY_RESOURCE, ResourcePolicy, decide, decide_for_queue,
};
use anabranch_domain::catalog::{Snapshot, Stream};
use anabranch_domain::{ConsumerArn, StreamArn, StreamName};
use anabranch_wire::shapes::{CreateChannelInput, CreateQueueInput};
use anabranch_wire::{Action, ApiError, ErrorKind, Request};
use tracing::error;

use super::addressing;
use crate::services::Services;

/// Request members that contain the ARN of a resource.
const ARN_MEMBERS: [&str; 3] = ["ConsumerARN", "ResourceARN", "StreamARN"];

/// The permission on its stream that a new queue needs. It has no operation.
const ASSOCIATE_STREAMS_WITH_QUEUE: &str = "kinesis:AssociateStreamsWithQueue";
/// The same for a new channel.
const ASSOCIATE_STREAMS_WITH_CHANNEL: &str = "kinesis:AssociateStreamsWithChannel";

/// Refuses `request` unless `caller` has the permission. `GetRecords` and later pages of `ListShards` contain their
/// stream in an encrypted token, so these operations call [`check_stream`] themselves.
pub(crate) fn check(
    services: &Services,
    caller: &Caller,
    request: &Request,
) -> Result<(), ApiError> {
    let snapshot = services.snapshot();
    let action = request.action();
    let has_stream_in_token = action == Action::ListShards && request.text("NextToken").is_some();
    if action == Action::GetRecords || has_stream_in_token {
        return Ok(());
    }
    if let Request::CreateQueue(input) = request {
        return check_new_queue(&snapshot, caller, input);
    }
    if let Request::CreateChannel(input) = request {
        return check_new_channel(&snapshot, caller, input);
    }
    if let Some(arn) = queue_arn(request) {
        return check_queue(&snapshot, caller, action, arn);
    }
    if caller.is_unlimited_in(snapshot.account.id) && has_stream_without_policy(&snapshot, request)
    {
        return Ok(());
    }
    match resource_arn(&snapshot, request) {
        Some(arn) => check_arn(&snapshot, caller, action, &arn),
        None => check_policy(caller, action, EVERY_RESOURCE, None),
    }
}

/// Whether the request contains the name, and no ARN, of a stream without a resource policy. This is the case for
/// nearly every put, and saves formatting and parsing an ARN.
fn has_stream_without_policy(snapshot: &Snapshot, request: &Request) -> bool {
    let names_an_arn = ARN_MEMBERS
        .iter()
        .any(|member| request.text(member).is_some());
    let stream = request
        .stream_name()
        .and_then(|name| snapshot.streams.get(name));
    !names_an_arn && stream.is_some_and(|stream| stream.resource_policy.is_none())
}

/// Refuses `action` on `stream` unless `caller` has the permission.
pub(crate) fn check_stream(
    services: &Services,
    caller: &Caller,
    action: Action,
    stream: &Stream,
) -> Result<(), ApiError> {
    let account = services.snapshot().account.id;
    if caller.is_unlimited_in(account) && stream.resource_policy.is_none() {
        return Ok(());
    }
    let arn = services.stream_arn(&stream.name).to_string();
    check_policy(caller, action, &arn, stream.resource_policy.as_deref())
}

/// Refuses `action` on a stream that does not exist yet unless `caller` has the permission.
pub(crate) fn check_new_stream(
    services: &Services,
    caller: &Caller,
    action: Action,
    stream: &StreamName,
) -> Result<(), ApiError> {
    let arn = services.stream_arn(stream).to_string();
    check_policy(caller, action, &arn, None)
}

fn queue_arn(request: &Request) -> Option<&str> {
    let as_resource = || {
        request
            .text("ResourceARN")
            .filter(|arn| addressing::is_queue_arn(arn))
    };
    request.text("QueueARN").or_else(as_resource)
}

fn check_queue(
    snapshot: &Snapshot,
    caller: &Caller,
    action: Action,
    arn: &str,
) -> Result<(), ApiError> {
    let (account, permission) = (&snapshot.account, action.permission());
    let (stream, queue) = match addressing::queue(snapshot, arn) {
        Ok(found) => found,
        Err(not_found) => {
            // A missing queue has no stream. A key that is limited to streams must still see that its queue is deleted.
            let may_know =
                caller.account() == account.id && caller.permissions().allow_somewhere(permission);
            let checked = check_policy(caller, action, arn, None);
            return checked.map_err(|denial| if may_know { not_found } else { denial });
        }
    };
    if caller.is_unlimited_in(account.id) && queue.resource_policy.is_none() {
        return Ok(());
    }
    let arn = account.queue_arn(queue.id).to_string();
    let stream_arn = account.stream_arn(&stream.name).to_string();
    let policy = parse_policy(&arn, queue.resource_policy.as_deref())?;
    decide_for_queue(caller, permission, &arn, Some(&stream_arn), policy.as_ref())
        .map_err(|it| denied(&it))
}

/// The queue has no ID yet, so its resource is `queue/*`.
fn check_new_queue(
    snapshot: &Snapshot,
    caller: &Caller,
    input: &CreateQueueInput,
) -> Result<(), ApiError> {
    let (region, account) = (&snapshot.account.region, snapshot.account.id);
    let arn = format!(
        "arn:{}:kinesis:{region}:{account}:queue/*",
        region.partition()
    );
    // The operation rejects further streams.
    let given = input.stream_configuration_list.first();
    let given = given.map_or("", |it| it.stream_arn.as_str());
    let stream_arn = canonical(given);
    let tagging = input.tags.as_ref().map(|_| Action::TagResource);
    for action in [Action::CreateQueue].into_iter().chain(tagging) {
        decide_for_queue(caller, action.permission(), &arn, Some(&stream_arn), None)
            .map_err(|it| denied(&it))?;
    }
    let policy = parse_policy(&stream_arn, policy_of(snapshot, &stream_arn).as_deref())?;
    decide(
        caller,
        ASSOCIATE_STREAMS_WITH_QUEUE,
        &stream_arn,
        policy.as_ref(),
    )
    .map_err(|it| denied(&it))
}

/// Refuses `action` on the channel `arn` unless `caller` has the permission. `channel` is `None` if it is not known.
pub(crate) fn check_channel(
    snapshot: &Snapshot,
    caller: &Caller,
    action: Action,
    arn: &str,
    channel: Option<&Channel>,
) -> Result<(), ApiError> {
    let (account, permission) = (&snapshot.account, action.permission());
    let Some(channel) = channel else {
        // As for a missing queue.
        if caller.account() == account.id && caller.permissions().allow_somewhere(permission) {
            return Ok(());
        }
        return check_policy(caller, action, arn, None);
    };
    let (arn, stream_arn) = (channel.arn(account), channel.stream_arn(account));
    decide_for_queue(caller, permission, &arn, Some(&stream_arn), None).map_err(|it| denied(&it))
}

/// The role is checked later, with its Secret.
fn check_new_channel(
    snapshot: &Snapshot,
    caller: &Caller,
    input: &CreateChannelInput,
) -> Result<(), ApiError> {
    // The operation rejects further streams.
    let given = input.stream_configuration_list.first();
    let arn = canonical(given.map_or("", |it| it.stream_arn.as_str()));
    let policy = parse_policy(&arn, policy_of(snapshot, &arn).as_deref())?;
    let tagging = input
        .tags
        .as_ref()
        .map(|_| Action::TagResource.permission());
    let permissions = [
        Action::CreateChannel.permission(),
        ASSOCIATE_STREAMS_WITH_CHANNEL,
    ];
    let mut permissions = permissions.into_iter().chain(tagging);
    let decided = permissions.try_for_each(|it| decide(caller, it, &arn, policy.as_ref()));
    decided.map_err(|it| denied(&it))
}

/// The ARN of the resource of a request. `None` if the request concerns the whole account.
fn resource_arn(snapshot: &Snapshot, request: &Request) -> Option<String> {
    let given = ARN_MEMBERS
        .into_iter()
        .find_map(|member| request.text(member));
    if let Some(arn) = given {
        return Some(canonical(arn));
    }
    let stream = StreamName::from_str(request.stream_name()?).ok()?;
    Some(snapshot.account.stream_arn(&stream).to_string())
}

/// Policies match the text of an ARN, but a lookup ignores its partition and the leading zeros of a consumer's time.
fn canonical(arn: &str) -> String {
    let of_consumer = arn.parse::<ConsumerArn>().map(|it| it.to_string());
    let of_stream = |_| arn.parse::<StreamArn>().map(|it| it.to_string());
    let known = of_consumer.or_else(of_stream);
    known.unwrap_or_else(|_| arn.to_owned())
}

fn check_arn(
    snapshot: &Snapshot,
    caller: &Caller,
    action: Action,
    arn: &str,
) -> Result<(), ApiError> {
    check_policy(caller, action, arn, policy_of(snapshot, arn).as_deref())
}

/// The resource policy of the stream or consumer with this ARN, if it has one.
fn policy_of(snapshot: &Snapshot, arn: &str) -> Option<String> {
    if let Ok(consumer) = arn.parse::<ConsumerArn>() {
        let stream = snapshot.streams.get(&consumer.stream_arn.stream)?;
        return stream
            .consumers
            .get(&consumer.name)?
            .resource_policy
            .clone();
    }
    let stream = arn.parse::<StreamArn>().ok()?.stream;
    snapshot.streams.get(&stream)?.resource_policy.clone()
}

fn check_policy(
    caller: &Caller,
    action: Action,
    arn: &str,
    policy: Option<&str>,
) -> Result<(), ApiError> {
    let policy = parse_policy(arn, policy)?;
    decide(caller, action.permission(), arn, policy.as_ref()).map_err(|it| denied(&it))
}

fn parse_policy(arn: &str, policy: Option<&str>) -> Result<Option<ResourcePolicy>, ApiError> {
    policy
        .map(ResourcePolicy::parse)
        .transpose()
        .map_err(|damaged| {
            // `PutResourcePolicy` accepts only valid policies. Ignoring a corrupt one could grant access that it
            // denies.
            error!(arn, %damaged, "stored resource policy cannot be read");
            ApiError::bare(ErrorKind::InternalFailure)
        })
}

fn denied(denial: &Denial) -> ApiError {
    ApiError::new(ErrorKind::AccessDeniedException, denial.to_string())
}
