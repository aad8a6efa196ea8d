//! Delivery to a target that takes one record in each request.

use std::time::Duration;

use super::{Capabilities, DeliveryError, Rejection};
use crate::batch::Batch;

/// How long the target may take for one record.
pub(super) const TIMEOUT: Duration = Duration::from_secs(30);

pub(super) const CAPABILITIES: Capabilities = Capabilities {
    records_max: 100,
    // Enough for each record to use its own.
    timeout: Duration::from_hours(1),
    ..Capabilities::DEFAULT
};

/// Calls `send` with a batch of each record in turn, and stops at the first failure. No confirmed record is sent again.
pub(super) async fn send_each<'a, F>(
    batch: &Batch<'a>,
    send: impl Fn(Batch<'a>) -> F,
) -> Result<(), DeliveryError>
where
    F: Future<Output = Result<(), DeliveryError>>,
{
    for offset in 0..batch.records.len() {
        let result = send(batch.part(offset, offset + 1)).await;
        result.map_err(|error| after(offset, error))?;
    }
    Ok(())
}

/// The error of a batch whose first `confirmed` records are delivered, and whose next one has failed with `error`.
pub(super) fn after(confirmed: usize, error: DeliveryError) -> DeliveryError {
    match error {
        DeliveryError::Record(rejection) => {
            DeliveryError::Record(Rejection::From(confirmed, rejection.reason().to_owned()))
        }
        error if confirmed == 0 => error,
        error => DeliveryError::TargetAfter(confirmed, error.to_string()),
    }
}
