//! Starting positions of `GetShardIterator` and `SubscribeToShard`. Both operations have the same rules and messages.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use anabranch_domain::catalog::{Shard, ShardStatus, Snapshot, Stream, StreamStatus};
use anabranch_domain::iterator::Position;
use anabranch_domain::sequence_number::{ClientSequenceNumber, SequenceNumberVersion};
use anabranch_domain::{SequenceNumber, ShardId, Timestamp};
use anabranch_shard_api::{ReadError, ReadFrom, Resume};
use anabranch_wire::{ApiError, ErrorKind};
use futures_util::future::{Either, select};
use tokio::time::{Instant, timeout, timeout_at};
use tracing::error;

use crate::request::change;
use crate::request::errors::invalid_argument;
use crate::services::Services;

/// The starting position in a request.
#[derive(Debug, Clone, Copy)]
pub(crate) struct RequestedPosition<'a> {
    /// `ShardIteratorType`, or the `Type` of a `StartingPosition`.
    pub kind: &'a str,
    /// `StartingSequenceNumber`, or `SequenceNumber`.
    pub number: Option<&'a str>,
    /// `Timestamp`.
    pub timestamp: Option<anabranch_wire::Timestamp>,
}

/// The subject of the request, for error messages.
#[derive(Debug, Clone, Copy)]
pub(crate) struct PositionContext<'a> {
    pub stream: &'a Stream,
    pub shard: &'a Shard,
    pub account: &'a str,
    /// `GetShardIterator` or `SubscribeToShard`.
    pub action: &'static str,
    pub now: Timestamp,
}

/// A valid starting position.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Start {
    At(Position),
    /// At or after a sequence number, which the caller must verify with the shard.
    Number {
        number: SequenceNumber,
        side: Side,
    },
    /// After the newest record, which the caller must look up in the shard.
    Latest,
}

/// Whether a reader starts with the record of a sequence number, or with the next one.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Side {
    At,
    After,
}

/// A shard to read, and the version of its stream in which it was found.
pub(crate) struct FoundShard {
    pub stream: Arc<Stream>,
    pub shard: Arc<Shard>,
}

/// Checks a requested position, in the order of AWS's checks.
pub(crate) fn parse(
    requested: RequestedPosition<'_>,
    context: PositionContext<'_>,
) -> Result<Start, ApiError> {
    match (requested.kind, requested.number) {
        ("TRIM_HORIZON" | "LATEST" | "AT_TIMESTAMP", Some(_)) => {
            Err(wrong_combination(requested.kind, "also a"))
        }
        (_, Some(number)) => parse_number(requested.kind, number, context),
        ("TRIM_HORIZON", None) => Ok(Start::At(Position::TrimHorizon)),
        ("LATEST", None) => Ok(Start::Latest),
        ("AT_TIMESTAMP", None) => parse_timestamp(requested.timestamp, context.now),
        (kind, None) => Err(wrong_combination(kind, "no")),
    }
}

fn parse_number(kind: &str, text: &str, context: PositionContext<'_>) -> Result<Start, ApiError> {
    let given: ClientSequenceNumber = text
        .parse()
        .map_err(|_| invalid_number(text, context, ""))?;
    let shard = context.shard;
    if !given.shard().is(shard.id) {
        return Err(invalid_argument(format!(
            "Invalid StartingSequenceNumber. It encodes {}, while it was used in a call to a shard with {}",
            given.shard(),
            shard.id
        )));
    }
    if !given.is_of_shard_created_at(shard.created) {
        if given.version() == SequenceNumberVersion::V0 {
            return Err(ApiError::bare(ErrorKind::InternalFailure));
        }
        return Err(invalid_number(
            text,
            context,
            " because it did not come from this stream",
        ));
    }
    let number = given
        .number()
        .ok_or_else(|| invalid_number(text, context, ""))?;
    let side = if kind == "AT_SEQUENCE_NUMBER" {
        Side::At
    } else {
        Side::After
    };
    Ok(Start::Number { number, side })
}

fn parse_timestamp(
    timestamp: Option<anabranch_wire::Timestamp>,
    now: Timestamp,
) -> Result<Start, ApiError> {
    let Some(timestamp) = timestamp else {
        return Err(invalid_argument(
            "Must specify timestampInMillis parameter for iterator of type AT_TIMESTAMP. \
             Current request has no timestamp parameter.",
        ));
    };
    let requested_ms = timestamp.as_millis();
    let now_ms = now.as_millis();
    if i64::try_from(now_ms).is_ok_and(|now_ms| requested_ms > now_ms) {
        return Err(invalid_argument(format!(
            "The timestampInMillis parameter cannot be greater than the currentTimestampInMillis. \
             timestampInMillis: {requested_ms}, currentTimestampInMillis: {now_ms}"
        )));
    }
    let time = Timestamp::from_millis(u64::try_from(requested_ms).unwrap_or(0));
    Ok(Start::At(Position::AtTimestamp(time)))
}

fn wrong_combination(kind: &str, number: &str) -> ApiError {
    invalid_argument(format!(
        "Must either specify (1) AT_SEQUENCE_NUMBER or AFTER_SEQUENCE_NUMBER and StartingSequenceNumber or \
         (2) TRIM_HORIZON or LATEST and no StartingSequenceNumber. \
         Request specified {kind} and {number} StartingSequenceNumber."
    ))
}

pub(super) fn invalid_number(text: &str, context: PositionContext<'_>, because: &str) -> ApiError {
    invalid_argument(format!(
        "StartingSequenceNumber {text} used in {} on shard {} in stream {} under account {} is invalid{because}.",
        context.action, context.shard.id, context.stream.name, context.account
    ))
}

/// Converts a position to the start of a shard read.
pub(crate) fn read_from(position: Position) -> ReadFrom {
    match position {
        Position::AtSequence(number) => ReadFrom::Ordinal(number.ordinal()),
        Position::AfterSequence(number) => ReadFrom::Ordinal(number.ordinal_after()),
        Position::AtTimestamp(time) => ReadFrom::Timestamp(time),
        Position::TrimHorizon => ReadFrom::TrimHorizon,
        Position::Ordinal(ordinal) => ReadFrom::Ordinal(ordinal),
        Position::Resume { log_index, ordinal } => ReadFrom::Resume(Resume { log_index, ordinal }),
    }
}

/// Whether the catalog shows the end of a shard, and so its children. The log of the shard closes a moment earlier.
pub(crate) fn has_ended(snapshot: &Snapshot, stream: &Stream, shard: ShardId) -> bool {
    let newest = snapshot.still_serving(stream);
    let shard = newest.and_then(|stream| stream.shards.get(&shard));
    shard.is_none_or(|shard| shard.status.is_closed())
}

/// Waits briefly until the catalog shows the end of a shard whose log is closed. A reader that got the end earlier
/// would find no children.
pub(crate) async fn wait_for_end(services: &Services, stream: &Stream, shard: ShardId) {
    if !has_ended(&services.snapshot(), stream, shard) {
        services.catalog.note_closed(stream, shard);
    }
    change::wait_until(services, |snapshot| has_ended(snapshot, stream, shard)).await;
}

/// Waits for a child shard that another gateway may know already. Returns the newest state of the stream.
pub(crate) async fn wait_for_shard(
    services: &Services,
    stream: Arc<Stream>,
    shard: ShardId,
) -> Result<Arc<Stream>, ApiError> {
    let is_single_server = services.catalog.opened_at().is_some();
    if is_single_server || !may_be_new(&stream, shard) {
        return Ok(stream);
    }
    let parent = stream.shards.get(&shard).and_then(|child| child.parent);
    if let Some(parent) = parent {
        services.catalog.note_closed(&stream, parent);
    }
    let is_known = |snapshot: &Snapshot| {
        let newest = snapshot.still_serving(&stream);
        newest.is_none_or(|newest| !may_be_new(newest, shard))
    };
    change::wait_until(services, is_known).await;
    // The Kinesis Client Library takes a shard that does not exist for one that has ended, and skips its records.
    if parent.is_none() && !is_known(&services.snapshot()) {
        let is_complete = search_shards(services, &stream, is_known).await;
        if !is_complete && !is_known(&services.snapshot()) {
            return Err(ApiError::bare(ErrorKind::InternalFailure));
        }
    }
    let newest = services.snapshot().still_serving(&stream).cloned();
    Ok(newest.unwrap_or(stream))
}

/// Asks the shard pods for new shards of `stream`, but stops as soon as the catalog satisfies `is_known`. Returns whether the
/// search has ended, and has confirmed that the catalog has all open shards.
async fn search_shards(
    services: &Services,
    stream: &Stream,
    is_known: impl Fn(&Snapshot) -> bool,
) -> bool {
    let mut changes = services.catalog.subscribe();
    let until_known = pin!(async {
        while !is_known(&services.snapshot()) {
            if changes.changed().await.is_err() {
                break;
            }
        }
    });
    let search = services.catalog.find_new_shards(stream);
    match timeout(SHARD_CREATION_TIMEOUT, select(until_known, search)).await {
        Ok(Either::Right((is_complete, _))) => is_complete,
        Ok(Either::Left(_)) | Err(_) => false,
    }
}

/// Whether `shard` may be an open child that `stream` does not show as such yet.
fn may_be_new(stream: &Stream, shard: ShardId) -> bool {
    match stream.shards.get(&shard) {
        Some(known) => known.status == ShardStatus::Creating,
        // A child appears only together with its siblings, so a reshard can leave a gap below the next ID.
        None => shard >= stream.next_shard || stream.status == StreamStatus::Updating,
    }
}

/// How long a read waits for a child shard that is still being created. Another gateway may list it already, and the
/// reshard completes within milliseconds.
const SHARD_CREATION_TIMEOUT: Duration = Duration::from_secs(5);

/// Finds a shard to read, and its stream. Waits for a child shard that is still being created, because its creation
/// time, which is part of all its sequence numbers, may change until then. `number` is the reader's position in the shard.
pub(crate) async fn find_created_shard(
    services: &Services,
    stream: Arc<Stream>,
    shard_id: &str,
    number: Option<&str>,
    account: &str,
) -> Result<FoundShard, ApiError> {
    let number = number.and_then(|number| number.parse::<SequenceNumber>().ok());
    if let Some(number) = number.filter(|number| {
        shard_id
            .parse()
            .is_ok_and(|id: ShardId| id == number.shard())
    }) && number.shard_created_secs() >= stream.created.as_secs()
    {
        check_not_lost(services, &stream, number.shard(), account)?;
    }
    let mut changes = services.catalog.subscribe();
    let mut stream = match shard_id.parse() {
        Ok(shard) => wait_for_shard(services, stream, shard).await?,
        Err(_) => stream,
    };
    let deadline = Instant::now() + SHARD_CREATION_TIMEOUT;
    loop {
        let shard = Arc::clone(find_shard(&stream, shard_id, account)?);
        if shard.status != ShardStatus::Creating {
            return Ok(FoundShard { stream, shard });
        }
        let newest = services.snapshot().streams.get(&stream.name).cloned();
        match newest.filter(|newest| newest.uid == stream.uid) {
            Some(newest) if !Arc::ptr_eq(&newest, &stream) => stream = newest,
            Some(_) => {
                if !matches!(timeout_at(deadline, changes.changed()).await, Ok(Ok(()))) {
                    return Err(ApiError::bare(ErrorKind::InternalFailure));
                }
            }
            None => {
                return Err(shard_does_not_exist(
                    shard.id,
                    stream.name.as_str(),
                    account,
                ));
            }
        }
    }
}

/// Finds the shard with this ID in `stream`, or returns the AWS error.
fn find_shard<'a>(
    stream: &'a Stream,
    text: &str,
    account: &str,
) -> Result<&'a Arc<Shard>, ApiError> {
    let id: ShardId = text.parse().map_err(|_| {
        crate::request::errors::shard_not_found(text, stream.name.as_str(), account)
    })?;
    stream
        .shards
        .get(&id)
        .ok_or_else(|| missing_shard(stream, id, account))
}

/// The error for a read of a shard that `stream` does not have.
pub(crate) fn missing_shard(stream: &Stream, shard: ShardId, account: &str) -> ApiError {
    if !stream.has_lost(shard) {
        return shard_does_not_exist(shard, stream.name.as_str(), account);
    }
    lost_shard(stream, shard, account)
}

/// For a shard in which `stream` has issued a position. A single server that has never had the shard runs on an older copy of
/// its data directory. The reader has finished the parent, which is open again.
pub(crate) fn check_not_lost(
    services: &Services,
    stream: &Stream,
    shard: ShardId,
    account: &str,
) -> Result<(), ApiError> {
    if shard >= stream.next_shard && services.catalog.opened_at().is_some() {
        return Err(lost_shard(stream, shard, account));
    }
    Ok(())
}

pub(crate) fn lost_shard(stream: &Stream, shard: ShardId, account: &str) -> ApiError {
    // The Kinesis Client Library takes `ResourceNotFoundException` for the end of the shard, and reports nothing.
    invalid_argument(format!(
        "Shard {shard} in stream {} under account {account} does not exist, because the stream was restored from an \
         earlier backup. Delete this checkpoint, and start the shards without one at TRIM_HORIZON.",
        stream.name
    ))
}

/// Translates a read error. If the shard was deleted in the meantime, it does not exist. Otherwise logs `what`.
pub(crate) fn read_error(
    services: &Services,
    stream: &Stream,
    shard: &Shard,
    failed: &ReadError,
    what: &str,
) -> ApiError {
    let snapshot = services.snapshot();
    let newest = snapshot.still_serving(stream);
    if newest.is_none_or(|newest| !newest.shards.contains_key(&shard.id)) {
        let account = snapshot.account.id;
        return shard_does_not_exist(shard.id, stream.name.as_str(), account.as_str());
    }
    error!(stream = %stream.name, shard = %shard.id, %failed, "{what}");
    ApiError::bare(ErrorKind::InternalFailure)
}

/// `ResourceNotFoundException`: no such shard, in an operation that reads it.
pub(crate) fn shard_does_not_exist(shard: ShardId, stream: &str, account: &str) -> ApiError {
    ApiError::new(
        ErrorKind::ResourceNotFoundException,
        format!("Shard {shard} in stream {stream} under account {account} does not exist"),
    )
}
