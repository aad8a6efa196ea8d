//! `ListQueues`: lists the queues of the account or of some streams in pages, ordered by name.

use std::collections::HashSet;

use anabranch_access::Caller;
use anabranch_domain::StreamName;
use anabranch_domain::catalog::{Queue, Snapshot, Stream};
use anabranch_queues::QueueError;
use anabranch_wire::ApiError;
use anabranch_wire::opaque_token::TokenKind;
use anabranch_wire::shapes::{
    ListQueuesInput, ListQueuesOutput, QueueStreamFilter, QueueStreamIdentifier, QueueSummary,
};
use futures_util::future::try_join_all;

use crate::request::addressing::StreamAddress;
use crate::request::{addressing, next_token, parse, queues, render};
use crate::services::Services;

/// The maximum page size. The status of each queue on a page is read from its state.
const QUEUES_MAX: usize = 100;

pub(crate) async fn execute(
    services: &Services,
    _: &Caller,
    input: ListQueuesInput,
) -> Result<ListQueuesOutput, ApiError> {
    let limit = parse::page_size(input.max_results, QUEUES_MAX);
    let after: String = match &input.next_token {
        Some(token) => next_token::open(services, TokenKind::ListQueues, token)?,
        None => String::new(),
    };
    let snapshot = services.snapshot();
    let streams = input
        .stream_filter
        .map(|filter| streams_of(&snapshot, &filter));
    let mut page: Vec<_> = snapshot
        .queues()
        .filter(|(stream, _)| {
            streams
                .as_ref()
                .is_none_or(|names| names.contains(&stream.name))
        })
        .filter(|(_, queue)| queue.name.as_str() > after.as_str())
        .collect();
    page.sort_unstable_by_key(|&(_, queue)| &queue.name);
    let has_more = page.len() > limit;
    page.truncate(limit);
    let next_token = page
        .last()
        .filter(|_| has_more)
        .map(|(_, last)| next_token::seal(services, TokenKind::ListQueues, last.name.as_str()))
        .transpose()?;
    let mut summaries = Vec::with_capacity(page.len());
    for (stream, queue) in page {
        summaries.push(summarize(services, &snapshot, stream, queue));
    }
    let summaries = try_join_all(summaries).await?;
    Ok(ListQueuesOutput {
        queue_summaries: summaries.into_iter().flatten().collect(),
        next_token,
    })
}

/// The streams that a filter selects. An unknown stream is no error.
fn streams_of(snapshot: &Snapshot, filter: &[QueueStreamFilter]) -> HashSet<StreamName> {
    let find = |wanted: &QueueStreamFilter| {
        let stream =
            addressing::stream(snapshot, StreamAddress::of_arn(&wanted.stream_arn)).ok()?;
        if let Some(created) = wanted.stream_creation_timestamp {
            addressing::check_created(snapshot, &stream, created).ok()?;
        }
        Some(stream.name.clone())
    };
    filter.iter().filter_map(find).collect()
}

/// `None` if the queue has been deleted.
async fn summarize(
    services: &Services,
    snapshot: &Snapshot,
    stream: &Stream,
    queue: &Queue,
) -> Result<Option<QueueSummary>, ApiError> {
    let account = &snapshot.account;
    let began = match services.queues.began(stream, queue).await {
        Ok(began) => began,
        Err(QueueError::NotFound) => return Ok(None),
        Err(failure) => return Err(queues::failed(account, queue, &failure)),
    };
    Ok(Some(QueueSummary {
        queue_name: queue.name.to_string(),
        queue_arn: account.queue_arn(queue.id).to_string(),
        queue_status: queues::status(began).to_owned(),
        queue_creation_timestamp: render::timestamp(queue.created),
        streams: vec![QueueStreamIdentifier {
            stream_arn: account.stream_arn(&stream.name).to_string(),
            stream_creation_timestamp: render::timestamp(stream.created),
        }],
    }))
}
