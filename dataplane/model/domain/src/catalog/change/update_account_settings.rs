//! `UpdateAccountSettings`.

use std::sync::Arc;

use super::CatalogEdit;
use crate::Timestamp;
use crate::catalog::ChangeError;

/// Enables or disables the billing commitment to a minimum throughput.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum UpdateAccountSettings {
    /// Also cancels a planned end.
    EnableBillingCommitment,
    /// Ends the commitment, or plans its end for when its first day is over.
    DisableBillingCommitment,
}

impl UpdateAccountSettings {
    #[allow(
        clippy::unnecessary_wraps,
        reason = "the same shape as every other change"
    )]
    pub(super) fn apply(self, edit: &mut CatalogEdit, now: Timestamp) -> Result<(), ChangeError> {
        let account = Arc::make_mut(&mut edit.snapshot.account);
        account.billing_commitment = match self {
            Self::EnableBillingCommitment => account.billing_commitment.enable(now),
            Self::DisableBillingCommitment => account.billing_commitment.disable(now),
        };
        edit.touch_account();
        Ok(())
    }
}
