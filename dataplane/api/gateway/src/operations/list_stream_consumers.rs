//! `ListStreamConsumers`: lists the enhanced fan-out consumers of a stream in pages, ordered by name.

use std::ops::Bound;

use anabranch_access::Caller;
use anabranch_domain::catalog::{Account, Stream};
use anabranch_wire::ApiError;
use anabranch_wire::opaque_token::TokenKind;
use anabranch_wire::shapes::{Consumer, ListStreamConsumersInput, ListStreamConsumersOutput};

use crate::request::addressing::StreamAddress;
use crate::request::{addressing, errors, next_token, parse, render};
use crate::services::Services;

/// The maximum page size: <https://docs.aws.amazon.com/kinesis/latest/APIReference/API_ListStreamConsumers.html>.
const CONSUMERS_MAX: usize = 100;

/// The content of a page token.
#[derive(serde::Serialize, serde::Deserialize)]
struct PageEnd {
    stream_arn: String,
    after: String,
}

fn validate(input: &ListStreamConsumersInput) -> Result<usize, ApiError> {
    if input.next_token.is_some() && input.stream_creation_timestamp.is_some() {
        return Err(errors::invalid_argument(
            "NextToken and StreamCreationTimestamp cannot be provided together.",
        ));
    }
    Ok(parse::page_size(input.max_results, CONSUMERS_MAX))
}

pub(crate) fn execute(
    services: &Services,
    _: &Caller,
    input: &ListStreamConsumersInput,
) -> Result<ListStreamConsumersOutput, ApiError> {
    let limit = validate(input)?;
    let snapshot = services.snapshot();
    let stream = addressing::stream(&snapshot, StreamAddress::of_arn(&input.stream_arn))?;
    if let Some(created) = input.stream_creation_timestamp {
        addressing::check_created(&snapshot, &stream, created)?;
    }
    let after = match &input.next_token {
        None => None,
        Some(token) => {
            let end: PageEnd = next_token::open(services, TokenKind::ListStreamConsumers, token)?;
            if end.stream_arn != input.stream_arn {
                return Err(errors::invalid_argument(
                    "NextToken was issued for another stream.",
                ));
            }
            Some(end.after)
        }
    };
    let page = page(&snapshot.account, &stream, after.as_deref(), limit);
    let next_token = match page.consumers.last() {
        Some(last) if page.has_more => {
            let end = PageEnd {
                stream_arn: input.stream_arn.clone(),
                after: last.consumer_name.clone(),
            };
            Some(next_token::seal(
                services,
                TokenKind::ListStreamConsumers,
                end,
            )?)
        }
        _ => None,
    };
    Ok(ListStreamConsumersOutput {
        consumers: Some(page.consumers),
        next_token,
    })
}

struct Page {
    consumers: Vec<Consumer>,
    has_more: bool,
}

fn page(account: &Account, stream: &Stream, after: Option<&str>, limit: usize) -> Page {
    let start = after.map_or(Bound::Unbounded, Bound::Excluded);
    let mut rest = stream
        .consumers
        .range::<_, str>((start, Bound::Unbounded))
        .map(|(_, consumer)| consumer);
    let shown = rest
        .by_ref()
        .take(limit)
        .map(|consumer| render::consumer(account, stream, consumer))
        .collect();
    Page {
        consumers: shown,
        has_more: rest.next().is_some(),
    }
}
