//! `RemoveTagsFromStream`: removes tags from a stream.

use anabranch_access::Caller;
use anabranch_domain::catalog::{RemoveTags, Resource};
use anabranch_wire::ApiError;
use anabranch_wire::shapes::RemoveTagsFromStreamInput;

use crate::request::addressing::StreamAddress;
use crate::request::{addressing, change};
use crate::services::Services;

pub(crate) async fn execute(
    services: &Services,
    _: &Caller,
    input: RemoveTagsFromStreamInput,
) -> Result<(), ApiError> {
    let address = StreamAddress::new(input.stream_name.as_ref(), input.stream_arn.as_ref());
    let stream = addressing::stream(&services.snapshot(), address)?;
    let change = RemoveTags {
        resource: Resource::Stream(stream.name.clone()),
        keys: input.tag_keys,
    };
    change::commit(services, change.into(), stream.name.as_str()).await?;
    Ok(())
}
