//! `ListChannels`: lists the channels of the account or of some streams in pages, ordered by name.

use anabranch_access::Caller;
use anabranch_channels::{Channel, Channels};
use anabranch_domain::catalog::Snapshot;
use anabranch_wire::ApiError;
use anabranch_wire::opaque_token::TokenKind;
use anabranch_wire::shapes::{ListChannelsInput, ListChannelsOutput, StreamFilter};

use super::{Statuses, stream_of};
use crate::request::{addressing, next_token, parse};
use crate::services::Services;

/// The default and the maximum page size.
const CHANNELS_MAX: usize = 100;

pub(super) async fn execute(
    services: &Services,
    caller: &Caller,
    channels: &Channels,
    input: ListChannelsInput,
) -> Result<ListChannelsOutput, ApiError> {
    let limit = parse::page_size(input.max_results, CHANNELS_MAX);
    let after: String = match &input.next_token {
        Some(token) => next_token::open(services, TokenKind::ListChannels, token)?,
        None => String::new(),
    };
    let snapshot = services.snapshot();
    let mut page = channels.list().await?;
    page.retain(|channel| channel.settings.name > after);
    if let Some(filter) = &input.stream_filter {
        page.retain(|channel| {
            filter
                .iter()
                .any(|wanted| selects(&snapshot, wanted, channel))
        });
    }
    let has_more = page.len() > limit;
    page.truncate(limit);
    let Some(last) = page.last() else {
        return Ok(ListChannelsOutput::default());
    };
    let seal = || next_token::seal(services, TokenKind::ListChannels, &last.settings.name);
    let statuses = Statuses::read(services, caller).await?;
    let summaries = page.iter().map(|channel| {
        let status = statuses.of(&snapshot, channel);
        channel.summarize(&snapshot.account, stream_of(&snapshot, channel), status)
    });
    Ok(ListChannelsOutput {
        channel_summaries: summaries.collect(),
        next_token: has_more.then(seal).transpose()?,
    })
}

/// Compares seconds, because SDKs treat the milliseconds differently.
fn selects(snapshot: &Snapshot, filter: &StreamFilter, channel: &Channel) -> bool {
    let created = channel.stream_created_at(stream_of(snapshot, channel));
    let wanted = filter.stream_creation_timestamp;
    wanted.is_none_or(|time| time.as_millis() / 1000 == created.as_millis() / 1000)
        && addressing::is_arn_of(snapshot, &filter.stream_arn, channel.stream())
}
