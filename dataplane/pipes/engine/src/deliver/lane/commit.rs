//! Sends a batch to a target with checkpoints.
//!
//! **Invariant:** the batch takes effect only once the journal has what a later worker needs to count it, and once the records that
//! the target leaves out are dead letters.

use std::future::pending;
use std::time::Duration;

use anabranch_pipes_records::{Batch, CommitGate, DeliveryError, RejectedRecord, UserRecord};
use futures_util::future::try_join;
use tokio::sync::oneshot;

use super::judge::Judge;
use crate::model::retry::Scope;
use crate::run::{Run, within};
use crate::tasks::Stop;

/// How long after a confirmation of its lease a worker may begin commits. The checkpoints of a target do not stop a worker whose
/// pipe was moved or recreated, because such a pipe has new checkpoints.
const LEASE_AGE_MAX: Duration = Duration::from_millis(50);

pub(super) struct Attempt {
    pub(super) answer: Result<(), DeliveryError>,
    /// The records that the answer is about, if others were dead-lettered.
    pub(super) kept: Option<Vec<UserRecord>>,
}

/// The journal and the target write at the same time. If the batch `is_suspect`, the journal waits until the target has judged the
/// records, so that a long run of rejections does not cost an extra write for each attempt.
pub(super) async fn commit(
    judge: &Judge<'_>,
    batch: &Batch<'_>,
    is_suspect: bool,
) -> Result<Attempt, Stop> {
    let run = judge.run;
    let (ask, asked) = oneshot::channel::<Vec<RejectedRecord>>();
    let (reply, replied) = oneshot::channel();
    let gate: CommitGate = Box::new(|rejected| {
        ask.send(rejected).unwrap_or_default();
        Box::pin(async {
            match replied.await {
                Ok(may_commit) => may_commit,
                Err(_) => pending().await,
            }
        })
    });

    let storing = async {
        if !is_suspect {
            store(run, batch.records).await?;
        }
        // A target that fails drops the gate.
        let Ok(rejected) = asked.await else {
            return Ok(None);
        };
        if !judge
            .dead_letter_if_final(batch.records, &rejected, Scope::Request)
            .await?
        {
            reply.send(false).unwrap_or_default();
            return Ok(None);
        }
        let kept = (!rejected.is_empty()).then(|| without(batch.records, &rejected));
        if is_suspect || kept.is_some() {
            store(run, kept.as_deref().unwrap_or(batch.records)).await?;
        }
        // The target may have waited long, as for a lock.
        run.check_purge().await?;
        reply.send(true).unwrap_or_default();
        Ok::<_, Stop>(kept)
    };
    let sending = async {
        let answer = run.outputs.target.send_gated(batch, gate);
        Ok(within(run.capabilities.timeout, answer).await)
    };
    let (kept, answer) = run.reporting_delay(try_join(storing, sending)).await?;
    Ok(Attempt { answer, kept })
}

async fn store(run: &Run, records: &[UserRecord]) -> Result<(), Stop> {
    let must_store = run.journal.ledger().committing(records);
    if must_store || !run.journal.is_confirmed_within(LEASE_AGE_MAX) {
        run.journal.confirm_lease().await?;
    }
    Ok(())
}

fn without(records: &[UserRecord], rejected: &[RejectedRecord]) -> Vec<UserRecord> {
    let is_kept = |offset: &usize| {
        rejected
            .binary_search_by_key(offset, |it| it.offset)
            .is_err()
    };
    let offsets = (0..records.len()).filter(is_kept);
    offsets.map(|offset| records[offset].clone()).collect()
}
