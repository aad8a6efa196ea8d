//! Implements the tag operations for channels. The same rules apply as for stream tags.

use anabranch_channels::{Channel, Channels};
use anabranch_domain::catalog::{Account, ChangeError, Tags, check_tag};
use anabranch_domain::quota::TAGS_PER_RESOURCE_MAX;
use anabranch_wire::shapes::ListTagsForResourceOutput;
use anabranch_wire::{ApiError, Codec, Request, encode};
use bytes::Bytes;

use crate::request::errors::{self, ErrorContext, not_implemented};
use crate::request::render;

pub(super) async fn execute(
    account: &Account,
    codec: Codec,
    channels: &Channels,
    channel: Channel,
    request: &Request,
) -> Result<Bytes, ApiError> {
    if let Request::ListTagsForResource(_) = request {
        let tags = Some(render::tags(&channel.settings.tags));
        return Ok(encode(codec, &ListTagsForResourceOutput { tags }));
    }
    let change = |channel: &mut Channel| {
        let name = &channel.settings.name;
        let tags = &mut channel.settings.tags;
        match request {
            Request::TagResource(input) => tags.extend(input.tags.clone()),
            Request::UntagResource(input) => {
                let keys = input
                    .tag_keys
                    .iter()
                    .map(|key| (key.clone(), String::new()));
                check(account, name, &keys.collect())?;
                tags.retain(|key, _| !input.tag_keys.contains(key));
            }
            request => return Err(not_implemented(request)),
        }
        check(account, name, tags)
    };
    channels.change(account, channel, change).await?;
    Ok(encode(codec, &()))
}

pub(super) fn check(account: &Account, resource: &str, tags: &Tags) -> Result<(), ApiError> {
    let limit = TAGS_PER_RESOURCE_MAX;
    let refusal = match tags
        .iter()
        .try_for_each(|(key, value)| check_tag(key, value))
    {
        Err(illegal) => ChangeError::IllegalTag(illegal),
        Ok(()) if tags.len() > limit => ChangeError::TooManyTags { limit },
        Ok(()) => return Ok(()),
    };
    let context = ErrorContext { account, resource };
    Err(errors::from_change_error(&refusal, context))
}
