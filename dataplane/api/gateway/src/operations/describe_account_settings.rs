//! `DescribeAccountSettings`: returns the billing commitment of the account.

use anabranch_access::Caller;
use anabranch_wire::ApiError;
use anabranch_wire::shapes::{DescribeAccountSettingsInput, DescribeAccountSettingsOutput};

use crate::request::render;
use crate::services::Services;

#[allow(
    clippy::unnecessary_wraps,
    reason = "all operations have this signature"
)]
pub(crate) fn execute(
    services: &Services,
    _: &Caller,
    _: &DescribeAccountSettingsInput,
) -> Result<DescribeAccountSettingsOutput, ApiError> {
    let commitment = services.snapshot().account.billing_commitment;
    Ok(DescribeAccountSettingsOutput {
        minimum_throughput_billing_commitment: Some(render::billing_commitment(
            commitment.at(services.now()),
        )),
    })
}
