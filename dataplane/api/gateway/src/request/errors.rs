//! Translates catalog errors to AWS errors, in one table for all operations.
//!
//! The messages are copied from recorded AWS responses. Those marked *unrecorded* follow the wording of similar
//! messages. Error type and message depend only on the catalog error, not on the operation.

use anabranch_catalog::CatalogError;
use anabranch_catalog::pipes::PipeCatalogError;
use anabranch_domain::catalog::{Account, ChangeError, IllegalTag};
use anabranch_shard_api::StateError;
use anabranch_wire::{ApiError, ErrorKind, Request};
use tracing::error;

/// The subject of a request, for error messages.
#[derive(Debug, Clone, Copy)]
pub(crate) struct ErrorContext<'a> {
    pub account: &'a Account,
    /// The stream name or ARN from the request.
    pub resource: &'a str,
}

#[allow(clippy::needless_pass_by_value, reason = "for `map_err`")]
pub(crate) fn of_pipe_catalog(error: PipeCatalogError) -> ApiError {
    let kind = match error {
        PipeCatalogError::Rejected(_) => ErrorKind::ValidationException,
        PipeCatalogError::Denied(_) => ErrorKind::LimitExceededException,
        PipeCatalogError::NotFound(_) => ErrorKind::ResourceNotFoundException,
        PipeCatalogError::Store(_) | PipeCatalogError::Unavailable(_) => {
            ErrorKind::ServiceUnavailable
        }
    };
    ApiError::new(kind, error.to_string())
}

/// Translates an error of `Catalog::commit`.
pub(crate) fn from_catalog_error(failure: &CatalogError, context: ErrorContext<'_>) -> ApiError {
    match failure {
        CatalogError::Refused(refusal) => from_change_error(refusal, context),
        CatalogError::Denied(reason) => limit_exceeded(reason.as_str()),
        CatalogError::Store(source) => {
            // An internal error. SDKs retry it.
            error!(resource = context.resource, error = %source, "cannot store a catalog change");
            ApiError::bare(ErrorKind::InternalFailure)
        }
        CatalogError::Unavailable(reason) => {
            error!(
                resource = context.resource,
                reason, "catalog temporarily unavailable for changes"
            );
            ApiError::bare(ErrorKind::InternalFailure)
        }
    }
}

/// Translates the refusal of a change.
#[allow(clippy::too_many_lines, reason = "a table reads best in one piece")]
pub(crate) fn from_change_error(refusal: &ChangeError, context: ErrorContext<'_>) -> ApiError {
    use ChangeError as E;
    let account = context.account.id;
    let region = &context.account.region;
    match refusal {
        E::StreamExists { stream } => in_use(format!(
            "Stream {stream} under account {account} already exists."
        )),
        E::StreamNotFound { stream } | E::StreamReplaced { stream } => {
            stream_not_found(stream.as_str(), account.as_str())
        }
        E::StreamNotActive { stream, status } => in_use(format!(
            "Stream {stream} under account {account} not ACTIVE, instead in state {status}"
        )),
        E::StreamHasConsumers { stream, .. } => in_use(format!(
            "DeleteStream can\u{2019}t delete {account}:{stream} because there are consumers associated with this data \
             stream. To delete {stream} anyway, set the EnforceConsumerDeletion parameter to true to force the deletion of all \
             the consumers that are associated with it."
        )),
        E::StreamIsOnDemand { stream } => validation(format!(
            "Request is invalid. Stream {stream} under account {account} is in On-Demand mode."
        )),
        E::StreamIsProvisioned { stream } => invalid_argument(format!(
            "Request is invalid. Stream {stream} under account {account} is in Provisioned mode."
        )),
        E::ShardCountRequired => invalid_argument(
            "ShardCount cannot be null when creating stream in PROVISIONED StreamMode",
        ),
        // Terraform matches this text, including AWS's grammar error.
        E::TooManyCreatingStreams { limit, .. } => limit_exceeded(format!(
            "This request would have exceed the limit on the number of streams that can simultaneously be in CREATING or \
             DELETING for the account {account}. Limit: {limit}."
        )),
        // Unrecorded.
        E::TooManyOnDemandStreams { count, limit } => limit_exceeded(format!(
            "This request would exceed the on-demand stream limit for the account {account} in {region}. Current on-demand \
             stream count for the account: {count}. Limit: {limit}."
        )),
        E::ShardLimit {
            open,
            limit,
            additional,
        } => limit_exceeded(format!(
            "This request would exceed the shard limit for the account {account} in {region}. Current shard count for the \
             account: {open}. Limit: {limit}. Number of additional shards that would have resulted from this request: \
             {additional}. Refer to the AWS Service Limits page \
             (http://docs.aws.amazon.com/general/latest/gr/aws_service_limits.html) for current limits and how to request \
             higher limits."
        )),

        E::RetentionTooShort { requested, min } => invalid_argument(format!(
            "Minimum allowed retention period is {min} hours. Requested retention period ({requested} hours) is too short."
        )),
        E::RetentionTooLong { requested, max } => invalid_argument(format!(
            "Maximum allowed retention period is {max} hours. Requested retention period ({requested} hours) is too long."
        )),
        E::RetentionBelowExisting {
            stream,
            requested,
            existing,
        } => invalid_argument(format!(
            "Requested retention period ({requested} hours) for stream {stream} can not be shorter than existing retention \
             period ({existing} hours). Use DecreaseRetentionPeriod API."
        )),
        E::RetentionAboveExisting {
            stream,
            requested,
            existing,
        } => invalid_argument(format!(
            "Requested retention period ({requested} hours) for stream {stream} can not be longer than existing retention \
             period ({existing} hours). Use IncreaseRetentionPeriod API."
        )),

        // As recorded. The colon, which is valid by now, is missing.
        E::IllegalTag(IllegalTag::InvalidCharacter) => invalid_argument(
            "Some tags contain invalid characters. Valid characters: Unicode letters, digits, white space, _ . / = + - % @.",
        ),
        E::IllegalTag(IllegalTag::ReservedKey) => invalid_argument(
            "Some tag keys in the request started with 'aws:'. System tags cannot be modified.",
        ),
        // Recorded when the limit was ten.
        E::TooManyTags { limit } => invalid_argument(format!(
            "Failed to add tags to stream {} under account {account} because a given stream cannot have more than {limit} tags \
             associated with it.",
            context.resource
        )),
        E::PolicyNotFound => not_found(format!(
            "No resource policy found for resource ARN {}.",
            context.resource
        )),

        // Quotas per 24 hours: unrecorded.
        E::TooManyEncryptionChanges { limit, .. } => limit_exceeded(format!(
            "Encryption of stream {} under account {account} has been changed {limit} times within 24 hours. Limit: {limit}.",
            context.resource
        )),
        E::TooManyModeSwitches { limit, .. } => limit_exceeded(format!(
            "Stream mode of stream {} under account {account} has been changed {limit} times within 24 hours. Limit: {limit}.",
            context.resource
        )),
        E::TooManyShardCountUpdates { limit, .. } => limit_exceeded(format!(
            "UpdateShardCount has been called {limit} times on stream {} under account {account} within 24 hours. Limit: {limit}.",
            context.resource
        )),

        E::WarmThroughputNeedsCommitment => validation(format!(
            "Account {account} is not enabled for minimum throughput billing commitment"
        )),
        // Unrecorded.
        E::WarmThroughputTooHigh { requested, limit } => invalid_argument(format!(
            "WarmThroughputMiBps {requested} exceeds the limit of {limit} MiBps for an on-demand stream."
        )),
        // The constraint of the service model, for callers that bypass the request validation.
        E::RecordSizeOutOfRange {
            requested,
            min,
            max,
        } => validation(format!(
            "1 validation error detected: Value '{requested}' at 'maxRecordSizeInKiB' failed to satisfy constraint: \
             Member must have value between {min} and {max}"
        )),

        E::ConsumerExists { stream, consumer } => in_use(format!(
            "Consumer {consumer} under stream {stream} already exists for account {account}."
        )),
        E::ConsumerNotFound { stream, consumer } => {
            consumer_not_found(consumer.as_str(), stream.as_str(), account.as_str())
        }
        E::ConsumerDeleting { stream, consumer } => in_use(format!(
            "Consumer {consumer} under stream: {stream} , account {account} is not in ACTIVE status."
        )),
        // Unrecorded.
        E::TooManyConsumers { limit, .. } => limit_exceeded(format!(
            "Stream {} under account {account} already has {limit} registered consumers. Limit: {limit}.",
            context.resource
        )),
        // Unrecorded.
        E::TooManyCreatingConsumers { limit, .. } => limit_exceeded(format!(
            "Stream {} under account {account} already has {limit} consumers in the CREATING state. Limit: {limit}.",
            context.resource
        )),

        // Queues: unrecorded.
        E::QueueExists { queue } => in_use(format!(
            "Queue {queue} under account {account} already exists."
        )),
        E::QueueNotFound { id } => queue_not_found(context.account.queue_arn(*id)),
        E::StreamHasQueues { stream } => in_use(format!(
            "Stream {stream} under account {account} has queues, so it can neither be deleted nor leave the on-demand mode. Keep the mode, or delete the queues with their progress first."
        )),

        E::InternalStream { stream } => stream_not_found(stream.as_str(), account.as_str()),
        E::ShardNotFound { stream, shard } => {
            shard_not_found(shard, stream.as_str(), account.as_str())
        }
        E::ShardNotOpen { stream, shard } => invalid_argument(format!(
            "Shard {shard} in stream {stream} under account {account} has already been merged or split, and thus is not \
             eligible for merging or splitting."
        )),
        E::SplitOutOfRange {
            stream,
            shard,
            key,
            start,
            end,
        } => {
            let shard = SplitTarget {
                shard: &shard,
                stream: stream.as_str(),
                start: &start,
                end: &end,
            };
            split_out_of_range(key, &shard, account.as_str())
        }
        E::NotAdjacent {
            stream,
            first,
            second,
        } => invalid_argument(format!(
            "Shards {first} and {second} in stream {stream} under account {account} are not an adjacent pair of shards \
             eligible for merging"
        )),
        // Not `LimitExceededException`, because SDKs retry that error, and these requests can never succeed.
        E::TargetTooHigh {
            current, target, ..
        } => invalid_argument(format!(
            "UpdateShardCount cannot scale up over double your current open shard count. Current open shard count: {current} \
             Target shard count: {target}"
        )),
        E::TargetTooLow {
            current, target, ..
        } => invalid_argument(format!(
            "UpdateShardCount cannot scale down below half your current open shard count. Current open shard count: {current} \
             Target shard count: {target}"
        )),
        E::TargetAboveStreamLimit { target, limit } => invalid_argument(format!(
            "Target shard count or number of open shards cannot be greater than {limit}. Target shard count: {target}"
        )),
        E::ShardIdsExhausted { stream } => invalid_argument(format!(
            "Stream {stream} under account {account} has used all of its shard ids. Create another stream."
        )),

        // Only internal tasks can cause these errors. If an API caller does, it is a bug in the server.
        E::StreamNotDeleting { .. }
        | E::WrongBoundary { .. }
        | E::TooManyBoundaries { .. }
        | E::PlanOutdated { .. }
        | E::ReshardNotRunning { .. }
        | E::StaleOperation { .. }
        | E::ShardStillOpen { .. }
        | E::WrongUidCount { .. }
        | E::InvalidShardRanges(_) => {
            error!(resource = context.resource, error = %refusal, "unexpected refusal of a catalog change");
            ApiError::bare(ErrorKind::InternalFailure)
        }
    }
}

/// `ResourceNotFoundException`: no such stream.
pub(crate) fn stream_not_found(stream: &str, account: &str) -> ApiError {
    not_found(format!(
        "Stream {stream} under account {account} not found."
    ))
}

/// `ResourceNotFoundException`: no such consumer.
pub(crate) fn consumer_not_found(consumer: &str, stream: &str, account: &str) -> ApiError {
    not_found(format!(
        "Consumer {consumer} under stream: {stream}, account {account} not found."
    ))
}

/// `ResourceNotFoundException`: no such queue. Unrecorded.
pub(crate) fn queue_not_found(arn: impl std::fmt::Display) -> ApiError {
    not_found(format!("Queue {arn} not found."))
}

/// `ResourceNotFoundException`: the text is not the ARN of a consumer. Unrecorded.
pub(crate) fn not_a_consumer(text: &str, account: &str) -> ApiError {
    not_found(format!("Consumer {text}, account {account} not found."))
}

/// `ResourceNotFoundException`: no such shard, in an operation that changes the shard. `shard` may be an invalid ID.
pub(crate) fn shard_not_found(
    shard: impl std::fmt::Display,
    stream: &str,
    account: &str,
) -> ApiError {
    not_found(format!(
        "Could not find shard {shard} in stream {stream} under account {account}."
    ))
}

/// The shard of an invalid split.
pub(crate) struct SplitTarget<'a> {
    pub shard: &'a dyn std::fmt::Display,
    pub stream: &'a str,
    pub start: &'a dyn std::fmt::Display,
    pub end: &'a dyn std::fmt::Display,
}

/// `InvalidArgumentException`: the hash key is not inside the range of the shard. It may exceed 128 bits.
pub(crate) fn split_out_of_range(
    key: impl std::fmt::Display,
    target: &SplitTarget<'_>,
    account: &str,
) -> ApiError {
    let SplitTarget {
        shard,
        stream,
        start,
        end,
    } = target;
    invalid_argument(format!(
        "NewStartingHashKey {key} used in SplitShard() on shard {shard} in stream {stream} under account {account} is not both \
         greater than one plus the shard's StartingHashKey {start} and less than the shard's EndingHashKey {end}."
    ))
}

/// `InvalidArgumentException`: the stream name and the stream ARN of a request differ.
pub(crate) fn stream_mismatch(name: &str, name_in_arn: &str) -> ApiError {
    invalid_argument(format!(
        "Input stream name {name} doesn't match the inferred name in stream arn {name_in_arn}"
    ))
}

/// `InvalidArgumentException`: two members identify different consumers. Unrecorded.
pub(crate) fn consumer_mismatch(name: &str, arn: &str) -> ApiError {
    invalid_argument(format!("{name} does not match {arn}."))
}

/// `ServiceUnavailable`: the replicated state with the lease tables cannot be reached.
pub(crate) fn tables_unavailable(error: &StateError) -> ApiError {
    let message = format!("The lease tables are unavailable: {error}");
    ApiError::new(ErrorKind::ServiceUnavailable, message)
}

/// `InternalFailure`: a dispatcher has no operation for `request`, which is a bug in the server.
pub(crate) fn not_implemented(request: &Request) -> ApiError {
    error!(action = %request.action(), "operation not implemented");
    ApiError::bare(ErrorKind::InternalFailure)
}

pub(crate) fn invalid_argument(message: impl Into<String>) -> ApiError {
    ApiError::new(ErrorKind::InvalidArgumentException, message)
}

pub(crate) fn validation(message: impl std::fmt::Display) -> ApiError {
    ApiError::new(ErrorKind::ValidationException, message.to_string())
}

pub(crate) fn in_use(message: impl Into<String>) -> ApiError {
    ApiError::new(ErrorKind::ResourceInUseException, message)
}

fn limit_exceeded(message: impl Into<String>) -> ApiError {
    ApiError::new(ErrorKind::LimitExceededException, message)
}

fn not_found(message: String) -> ApiError {
    ApiError::new(ErrorKind::ResourceNotFoundException, message)
}

#[cfg(test)]
#[path = "errors_test.rs"]
mod tests;
