//! `UntagResource`: removes tags from a stream, consumer or queue.

use anabranch_access::Caller;
use anabranch_domain::catalog::RemoveTags;
use anabranch_wire::ApiError;
use anabranch_wire::shapes::UntagResourceInput;

use crate::request::{addressing, change};
use crate::services::Services;

pub(crate) async fn execute(
    services: &Services,
    _: &Caller,
    input: UntagResourceInput,
) -> Result<(), ApiError> {
    let found = addressing::resource(&services.snapshot(), &input.resource_arn)?;
    let change = RemoveTags {
        resource: found.name(),
        keys: input.tag_keys,
    };
    change::commit(services, change.into(), &input.resource_arn).await?;
    Ok(())
}
