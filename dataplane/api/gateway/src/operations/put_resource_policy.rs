//! `PutResourcePolicy`: sets the resource policy of a stream, consumer or queue.

use anabranch_access::{Caller, InvalidPolicy, ResourcePolicy};
use anabranch_domain::catalog::PutResourcePolicy;
use anabranch_wire::ApiError;
use anabranch_wire::shapes::PutResourcePolicyInput;
use tracing::warn;

use crate::request::{addressing, change, errors};
use crate::services::Services;
use crate::unknown_actions::policy_warnings;

/// Refuses policies that the server cannot enforce, and those that AWS does not allow for a queue.
fn validate(input: &PutResourcePolicyInput) -> Result<(), ApiError> {
    let checked = ResourcePolicy::parse(&input.policy).and_then(|policy| {
        if addressing::is_queue_arn(&input.resource_arn) {
            policy.check_for_queue()?;
        }
        Ok(())
    });
    match checked {
        Ok(()) => Ok(()),
        Err(reason @ (InvalidPolicy::NotJson | InvalidPolicy::Form(_))) => Err(
            errors::invalid_argument(format!("Policy validation error: {reason}")),
        ),
        Err(reason) => Err(errors::invalid_argument(format!(
            "Invalid resource policy: {reason}"
        ))),
    }
}

pub(crate) async fn execute(
    services: &Services,
    _: &Caller,
    input: PutResourcePolicyInput,
) -> Result<(), ApiError> {
    validate(&input)?;
    let found = addressing::resource(&services.snapshot(), &input.resource_arn)?;
    for problem in policy_warnings(&input.policy) {
        warn!(
            resource = input.resource_arn,
            problem, "doubtful resource policy"
        );
    }
    let change = PutResourcePolicy {
        resource: found.name(),
        policy: input.policy,
    };
    change::commit(services, change.into(), &input.resource_arn).await?;
    Ok(())
}
