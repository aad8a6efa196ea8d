//! The current billing commitment to a minimum throughput.

use crate::schema::kinesis::{MINIMUM_THROUGHPUT_BILLING_COMMITMENT_OUTPUT_STATUS, TIMESTAMP};
use crate::schema::{Shape, Structured as _};
use crate::structure::structure;
use crate::timestamp::Timestamp;

structure! {
    MinimumThroughputBillingCommitmentOutput {
        /// `ENABLED`, `DISABLED` or `ENABLED_UNTIL_EARLIEST_ALLOWED_END`.
        status: String = "Status": MINIMUM_THROUGHPUT_BILLING_COMMITMENT_OUTPUT_STATUS,
        started_at: Option<Timestamp> = "StartedAt": TIMESTAMP,
        ended_at: Option<Timestamp> = "EndedAt": TIMESTAMP,
        earliest_allowed_end_at: Option<Timestamp> = "EarliestAllowedEndAt": TIMESTAMP,
    }
}

pub(super) static MINIMUM_THROUGHPUT_BILLING_COMMITMENT_OUTPUT: Shape =
    Shape::Structure(MinimumThroughputBillingCommitmentOutput::structure);
