//! `ListShards`: lists the shards of a stream in pages, all or filtered by time or ID.

use std::sync::Arc;

use anabranch_access::Caller;
use anabranch_domain::catalog::{Snapshot, Stream};
use anabranch_domain::lineage::ShardFilter;
use anabranch_domain::{ShardId, StreamUid, Timestamp};
use anabranch_wire::opaque_token::TokenKind;
use anabranch_wire::shapes::{ListShardsInput, ListShardsOutput, ShardFilter as FilterInput};
use anabranch_wire::{ApiError, Timestamp as WireTimestamp};

use crate::request::addressing::StreamAddress;
use crate::request::{addressing, errors, next_token, parse, render};
use crate::services::Services;

/// The maximum page size: <https://docs.aws.amazon.com/kinesis/latest/APIReference/API_ListShards.html>.
const SHARDS_MAX: usize = 1000;

/// The members of a valid request.
#[derive(Debug, PartialEq, Eq)]
struct Requested {
    /// `None` if the request has no filter.
    filter: Option<ShardFilter>,
    after: Option<ShardId>,
}

/// The shards that a page is taken from.
struct Selection {
    stream: Arc<Stream>,
    filter: ShardFilter,
    /// The page starts after this shard.
    after: Option<ShardId>,
}

/// The content of a page token. The `uid` tells the stream from a later one with the same name.
#[derive(Debug, serde::Serialize, serde::Deserialize)]
struct PageEnd {
    stream: String,
    uid: StreamUid,
    filter: ShardFilter,
    after: ShardId,
}

fn validate(input: &ListShardsInput) -> Result<Requested, ApiError> {
    if input.next_token.is_none() && input.stream_name.is_none() && input.stream_arn.is_none() {
        return Err(errors::invalid_argument(
            "Either NextToken or StreamName should be provided.",
        ));
    }
    if input.next_token.is_some() {
        refuse_with_next_token(input)?;
    }
    let after = input
        .exclusive_start_shard_id
        .as_deref()
        .map(|text| any_shard_id("ExclusiveStartShardId", text))
        .transpose()?;
    let filter = input.shard_filter.as_ref().map(parse_filter).transpose()?;
    Ok(Requested { filter, after })
}

/// Refuses members that cannot be combined with `NextToken`. The AWS documentation also excludes the stream name. But a
/// recording of 2026 shows that AWS accepts the name of the token's stream, and SDKs send it with every page.
fn refuse_with_next_token(input: &ListShardsInput) -> Result<(), ApiError> {
    let excluded = [
        (
            "StreamCreationTimestamp",
            input.stream_creation_timestamp.is_some(),
        ),
        (
            "ExclusiveStartShardId",
            input.exclusive_start_shard_id.is_some(),
        ),
    ];
    match excluded.into_iter().find(|(_, is_given)| *is_given) {
        Some((member, _)) => Err(errors::invalid_argument(format!(
            "NextToken and {member} cannot be provided together."
        ))),
        None => Ok(()),
    }
}

/// Parses the ID of a shard that need not exist.
fn any_shard_id(member: &str, text: &str) -> Result<ShardId, ApiError> {
    text.parse()
        .map_err(|_| errors::invalid_argument(format!("Invalid {member}: {text}")))
}

fn parse_filter(input: &FilterInput) -> Result<ShardFilter, ApiError> {
    let missing = |member: &str| {
        errors::invalid_argument(format!(
            "{member} must be specified when ShardFilter type is {}.",
            input.kind
        ))
    };
    let shard = || {
        let text = input
            .shard_id
            .as_deref()
            .ok_or_else(|| missing("ShardId"))?;
        any_shard_id("ShardId", text)
    };
    let time = || {
        input.timestamp.map(domain_time).ok_or_else(|| {
            errors::invalid_argument(
                "Timestamp must be provided when the ShardFilter Type is AT_TIMESTAMP or FROM_TIMESTAMP.",
            )
        })
    };
    match input.kind.as_str() {
        "AFTER_SHARD_ID" => Ok(ShardFilter::AfterShardId(shard()?)),
        "AT_TRIM_HORIZON" => Ok(ShardFilter::AtTrimHorizon),
        "FROM_TRIM_HORIZON" => Ok(ShardFilter::FromTrimHorizon),
        "AT_LATEST" => Ok(ShardFilter::AtLatest),
        "AT_TIMESTAMP" => Ok(ShardFilter::AtTimestamp(time()?)),
        "FROM_TIMESTAMP" => Ok(ShardFilter::FromTimestamp(time()?)),
        other => Err(errors::invalid_argument(format!(
            "Invalid ShardFilter type: {other}"
        ))),
    }
}

/// Times before 1970 become 1970.
fn domain_time(time: WireTimestamp) -> Timestamp {
    Timestamp::from_millis(u64::try_from(time.as_millis()).unwrap_or(0))
}

/// The name of the stream that a later page belongs to. `None` for the first page.
pub(crate) fn stream_of_page_token(
    services: &Services,
    input: &ListShardsInput,
) -> Result<Option<String>, ApiError> {
    let Some(token) = &input.next_token else {
        return Ok(None);
    };
    // AWS reports wrong members before an invalid token.
    validate(input)?;
    let end: PageEnd = next_token::open(services, TokenKind::ListShards, token)?;
    Ok(Some(end.stream))
}

pub(crate) fn execute(
    services: &Services,
    _: &Caller,
    input: &ListShardsInput,
) -> Result<ListShardsOutput, ApiError> {
    let requested = validate(input)?;
    let snapshot = services.snapshot();
    let Selection {
        stream,
        filter,
        after,
    } = if let Some(token) = &input.next_token {
        let end: PageEnd = next_token::open(services, TokenKind::ListShards, token)?;
        check_agreement(&snapshot, input, &requested, &end)?;
        resume(&snapshot, &end)?
    } else {
        Selection {
            stream: find_stream(&snapshot, input)?,
            filter: requested.filter.unwrap_or_default(),
            after: requested.after,
        }
    };
    let mut rest = filter
        .shards(&stream)
        .filter(|shard| after.is_none_or(|after| shard.id > after));
    let shown: Vec<_> = rest
        .by_ref()
        .take(parse::page_size(input.max_results, SHARDS_MAX))
        .collect();
    let next_token = match (shown.last(), rest.next()) {
        (Some(last), Some(_)) => {
            let end = PageEnd {
                stream: stream.name.to_string(),
                uid: stream.uid,
                filter,
                after: last.id,
            };
            Some(next_token::seal(services, TokenKind::ListShards, end)?)
        }
        _ => None,
    };
    Ok(ListShardsOutput {
        shards: Some(
            shown
                .into_iter()
                .map(|shard| render::shard(shard))
                .collect(),
        ),
        next_token,
    })
}

fn find_stream(snapshot: &Snapshot, input: &ListShardsInput) -> Result<Arc<Stream>, ApiError> {
    let stream = addressing::stream(
        snapshot,
        StreamAddress::new(input.stream_name.as_ref(), input.stream_arn.as_ref()),
    )?;
    if let Some(created) = input.stream_creation_timestamp {
        addressing::check_created(snapshot, &stream, created)?;
    }
    Ok(stream)
}

/// Refuses a request with another stream or filter than in its token.
fn check_agreement(
    snapshot: &Snapshot,
    input: &ListShardsInput,
    requested: &Requested,
    end: &PageEnd,
) -> Result<(), ApiError> {
    let agrees = |member: &str, agrees: bool| {
        if agrees {
            return Ok(());
        }
        Err(errors::invalid_argument(format!(
            "NextToken does not match the provided {member}."
        )))
    };
    let name = input.stream_name.as_ref();
    agrees("StreamName", name.is_none_or(|name| *name == end.stream))?;
    let arn = input.stream_arn.as_deref();
    let is_of_arn = arn.is_none_or(|arn| addressing::is_arn_of(snapshot, arn, &end.stream));
    agrees("StreamARN", is_of_arn)?;
    let filter = requested.filter.as_ref();
    agrees(
        "ShardFilter",
        filter.is_none_or(|filter| *filter == end.filter),
    )
}

/// Continues after the previous page.
fn resume(snapshot: &Snapshot, end: &PageEnd) -> Result<Selection, ApiError> {
    let stream = addressing::stream(
        snapshot,
        StreamAddress {
            name: Some(&end.stream),
            arn: None,
        },
    )?;
    if stream.uid != end.uid {
        return Err(errors::stream_not_found(
            &end.stream,
            snapshot.account.id.as_str(),
        ));
    }
    Ok(Selection {
        stream,
        filter: end.filter,
        after: Some(end.after),
    })
}

#[cfg(test)]
#[path = "list_shards_test.rs"]
mod tests;
