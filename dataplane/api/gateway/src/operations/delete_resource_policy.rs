//! `DeleteResourcePolicy`: deletes the resource policy of a stream, consumer or queue.

use anabranch_access::Caller;
use anabranch_domain::catalog::DeleteResourcePolicy;
use anabranch_wire::ApiError;
use anabranch_wire::shapes::DeleteResourcePolicyInput;

use crate::request::{addressing, change};
use crate::services::Services;

pub(crate) async fn execute(
    services: &Services,
    _: &Caller,
    input: DeleteResourcePolicyInput,
) -> Result<(), ApiError> {
    let found = addressing::resource(&services.snapshot(), &input.resource_arn)?;
    let change = DeleteResourcePolicy {
        resource: found.name(),
    };
    change::commit(services, change.into(), &input.resource_arn).await?;
    Ok(())
}
