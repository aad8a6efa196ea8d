//! `ListTagsForStream`: lists the tags of a stream in pages, ordered by key.

use std::ops::Bound;

use anabranch_access::Caller;
use anabranch_domain::catalog::Stream;
use anabranch_wire::ApiError;
use anabranch_wire::shapes::{ListTagsForStreamInput, ListTagsForStreamOutput};

use crate::request::addressing::StreamAddress;
use crate::request::{addressing, parse, render};
use crate::services::Services;

/// The maximum page size. No stream can have this many tags.
const TAGS_MAX: usize = 100;

pub(crate) fn execute(
    services: &Services,
    _: &Caller,
    input: &ListTagsForStreamInput,
) -> Result<ListTagsForStreamOutput, ApiError> {
    let snapshot = services.snapshot();
    let address = StreamAddress::new(input.stream_name.as_ref(), input.stream_arn.as_ref());
    let stream = addressing::stream(&snapshot, address)?;
    let limit = parse::page_size(input.limit, TAGS_MAX);
    Ok(page(
        &stream,
        input.exclusive_start_tag_key.as_deref(),
        limit,
    ))
}

fn page(stream: &Stream, after: Option<&str>, limit: usize) -> ListTagsForStreamOutput {
    let start = after.map_or(Bound::Unbounded, Bound::Excluded);
    let mut rest = stream.tags.range::<str, _>((start, Bound::Unbounded));
    ListTagsForStreamOutput {
        tags: render::tags(rest.by_ref().take(limit)),
        has_more_tags: rest.next().is_some(),
    }
}
