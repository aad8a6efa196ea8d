//! `DescribeAccountSettings`: returns the settings of the account.

use crate::shapes::MinimumThroughputBillingCommitmentOutput;
use crate::shapes::minimum_throughput_billing_commitment_output::MINIMUM_THROUGHPUT_BILLING_COMMITMENT_OUTPUT;
use crate::structure::structure;

structure! {
    DescribeAccountSettingsInput {}
}

structure! {
    DescribeAccountSettingsOutput {
        minimum_throughput_billing_commitment: Option<MinimumThroughputBillingCommitmentOutput> = "MinimumThroughputBillingCommitment": MINIMUM_THROUGHPUT_BILLING_COMMITMENT_OUTPUT,
    }
}
