//! `ListTagsForResource`: lists all tags of a stream, consumer or queue.

use anabranch_access::Caller;
use anabranch_wire::ApiError;
use anabranch_wire::shapes::{ListTagsForResourceInput, ListTagsForResourceOutput};

use crate::request::addressing::Resource;
use crate::request::{addressing, render};
use crate::services::Services;

pub(crate) fn execute(
    services: &Services,
    _: &Caller,
    input: &ListTagsForResourceInput,
) -> Result<ListTagsForResourceOutput, ApiError> {
    let tags = match addressing::resource(&services.snapshot(), &input.resource_arn)? {
        Resource::Stream(stream) => render::tags(&stream.tags),
        Resource::Queue(queue) => render::tags(&queue.tags),
        Resource::Consumer(found) => render::tags(&found.consumer.tags),
    };
    Ok(ListTagsForResourceOutput { tags: Some(tags) })
}
