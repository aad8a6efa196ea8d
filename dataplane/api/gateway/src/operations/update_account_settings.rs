//! `UpdateAccountSettings`: starts or ends the billing commitment of the account.

use anabranch_access::Caller;
use anabranch_domain::catalog::UpdateAccountSettings;
use anabranch_wire::ApiError;
use anabranch_wire::shapes::{UpdateAccountSettingsInput, UpdateAccountSettingsOutput};

use crate::request::{change, errors, render};
use crate::services::Services;

fn validate(input: &UpdateAccountSettingsInput) -> Result<UpdateAccountSettings, ApiError> {
    match input.minimum_throughput_billing_commitment.status.as_str() {
        "ENABLED" => Ok(UpdateAccountSettings::EnableBillingCommitment),
        "DISABLED" => Ok(UpdateAccountSettings::DisableBillingCommitment),
        other => Err(errors::invalid_argument(format!(
            "Invalid MinimumThroughputBillingCommitment status: {other}"
        ))),
    }
}

pub(crate) async fn execute(
    services: &Services,
    _: &Caller,
    input: UpdateAccountSettingsInput,
) -> Result<UpdateAccountSettingsOutput, ApiError> {
    let change = validate(&input)?;
    let after = change::commit(services, change.into(), "account").await?;
    let commitment = after.account.billing_commitment.at(services.now());
    Ok(UpdateAccountSettingsOutput {
        minimum_throughput_billing_commitment: Some(render::billing_commitment(commitment)),
    })
}
