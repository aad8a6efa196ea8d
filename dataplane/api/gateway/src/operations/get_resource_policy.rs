//! `GetResourcePolicy`: returns the resource policy of a stream, consumer or queue.

use anabranch_access::Caller;
use anabranch_wire::ApiError;
use anabranch_wire::shapes::{GetResourcePolicyInput, GetResourcePolicyOutput};

use crate::request::addressing;
use crate::request::addressing::Resource;
use crate::services::Services;

/// AWS returns this policy if none is set.
const NO_POLICY: &str = "{}";

pub(crate) fn execute(
    services: &Services,
    _: &Caller,
    input: &GetResourcePolicyInput,
) -> Result<GetResourcePolicyOutput, ApiError> {
    let policy = match addressing::resource(&services.snapshot(), &input.resource_arn)? {
        Resource::Stream(stream) => stream.resource_policy.clone(),
        Resource::Queue(queue) => queue.resource_policy,
        Resource::Consumer(found) => found.consumer.resource_policy.clone(),
    };
    Ok(GetResourcePolicyOutput {
        policy: policy.unwrap_or_else(|| NO_POLICY.to_owned()),
    })
}
