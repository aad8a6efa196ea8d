//! `TagResource`: adds or replaces tags of a stream, consumer or queue.

use anabranch_access::Caller;
use anabranch_domain::catalog::AddTags;
use anabranch_wire::ApiError;
use anabranch_wire::shapes::TagResourceInput;

use crate::request::{addressing, change};
use crate::services::Services;

pub(crate) async fn execute(
    services: &Services,
    _: &Caller,
    input: TagResourceInput,
) -> Result<(), ApiError> {
    let found = addressing::resource(&services.snapshot(), &input.resource_arn)?;
    let change = AddTags {
        resource: found.name(),
        tags: input.tags,
    };
    change::commit(services, change.into(), &input.resource_arn).await?;
    Ok(())
}
