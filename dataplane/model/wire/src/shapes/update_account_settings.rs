//! `UpdateAccountSettings`: changes the settings of the account.

use crate::schema::kinesis::MINIMUM_THROUGHPUT_BILLING_COMMITMENT_INPUT_STATUS;
use crate::schema::{Shape, Structured as _};
use crate::shapes::MinimumThroughputBillingCommitmentOutput;
use crate::shapes::minimum_throughput_billing_commitment_output::MINIMUM_THROUGHPUT_BILLING_COMMITMENT_OUTPUT;
use crate::structure::structure;

structure! {
    UpdateAccountSettingsInput {
        minimum_throughput_billing_commitment: MinimumThroughputBillingCommitmentInput = "MinimumThroughputBillingCommitment": MINIMUM_THROUGHPUT_BILLING_COMMITMENT_INPUT,
    }
}

structure! {
    UpdateAccountSettingsOutput {
        minimum_throughput_billing_commitment: Option<MinimumThroughputBillingCommitmentOutput> = "MinimumThroughputBillingCommitment": MINIMUM_THROUGHPUT_BILLING_COMMITMENT_OUTPUT,
    }
}

structure! {
    MinimumThroughputBillingCommitmentInput {
        /// `ENABLED` or `DISABLED`.
        status: String = "Status": MINIMUM_THROUGHPUT_BILLING_COMMITMENT_INPUT_STATUS,
    }
}

static MINIMUM_THROUGHPUT_BILLING_COMMITMENT_INPUT: Shape =
    Shape::Structure(MinimumThroughputBillingCommitmentInput::structure);
