//! Delivers a batch to a target that takes one record in each request.

use std::time::Duration;

use anabranch_pipes_records::{Batch, Capabilities, DeliveryError, Rejection};

/// How long the target may take for one record.
pub(super) const TIMEOUT: Duration = Duration::from_secs(30);

pub(super) const CAPABILITIES: Capabilities = Capabilities {
    records_max: 100,
    // Each record of the batch may use its whole timeout.
    timeout: Duration::from_hours(1),
    ..Capabilities::DEFAULT
};

/// Calls `send` with each record as a batch of its own, and stops at the first failure. No confirmed record is sent again.
pub(super) async fn send_each<'a, F>(
    batch: &Batch<'a>,
    send: impl Fn(Batch<'a>) -> F,
) -> Result<(), DeliveryError>
where
    F: Future<Output = Result<(), DeliveryError>>,
{
    for offset in 0..batch.records.len() {
        send(batch.part(offset, offset + 1))
            .await
            .map_err(|error| after(offset, error))?;
    }
    Ok(())
}

/// The error of a batch whose first `confirmed` records are delivered, and whose next one has failed with `error`.
pub(super) fn after(confirmed: usize, error: DeliveryError) -> DeliveryError {
    match error {
        DeliveryError::Record(rejection) => DeliveryError::Record(Rejection::From {
            offset: confirmed,
            reason: rejection.reason().to_owned(),
        }),
        DeliveryError::Unexplained { otherwise, .. } => DeliveryError::Unexplained {
            confirmed,
            is_located: true,
            otherwise,
        },
        error if confirmed == 0 => error,
        error => DeliveryError::TargetAfter {
            confirmed,
            reason: error.to_string(),
        },
    }
}
