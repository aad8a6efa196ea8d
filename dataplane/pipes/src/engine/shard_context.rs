//! A shard that a pipe processes: where its records come from, and where they go if they are given up.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::sleep;
use tokio_util::sync::CancellationToken;
use tracing::warn;

use super::failure::{Failure, FailureStream};
use crate::batch::{Batch, Source};
use crate::report::PipeReport;

/// The pause before the failure stream is tried again.
const BACKOFF: Duration = Duration::from_secs(5);

#[derive(Clone, Debug)]
pub(crate) struct ShardContext {
    pub(crate) source: Arc<Source>,
    pub(crate) id: String,
    /// Names the shard in reports.
    pub(crate) report_key: String,
    /// See [`Batch::shard_key`].
    pub(crate) key: String,
    pub(crate) failures: Option<FailureStream>,
    pub(crate) report: Arc<PipeReport>,
    /// Ends the work after the batch that is being sent.
    pub(crate) stop: CancellationToken,
}

/// Why work ends before all records are done.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Interrupted {
    /// The pipe stops.
    Stopped,
    /// Another worker has taken over.
    Superseded,
}

impl ShardContext {
    /// A batch of this shard without records.
    pub(crate) fn batch(&self) -> Batch<'_> {
        Batch {
            source: &self.source,
            shard: &self.id,
            shard_key: &self.key,
            records: &[],
            numbers: &[],
        }
    }

    /// The same shard, for the lanes that transform its records.
    pub(super) fn for_transformation(&self) -> Self {
        Self {
            report_key: format!("the transformation of {}", self.id),
            ..self.clone()
        }
    }

    /// Sends the failure record, until its stream takes it.
    pub(crate) async fn give_up(
        &self,
        batch: &Batch<'_>,
        failure: Failure<'_>,
    ) -> Result<(), Interrupted> {
        let (shard, records) = (&self.id, batch.records.len());
        let first = batch.first_sequence_number();
        let (pipe, error) = (&self.source.pipe, failure.error);
        warn!(
            pipe,
            shard, first, records, error, "records dead-lettered or discarded"
        );
        if let Some(failures) = &self.failures {
            while let Err(error) = failures.put(batch, failure).await {
                self.report.trouble(&self.report_key, None, &error);
                self.pause(BACKOFF).await?;
            }
        }
        self.report.given_up(&self.report_key, records);
        Ok(())
    }

    /// Whether a user has decided to give up the only record of `batch`.
    pub(crate) fn is_skipped(&self, batch: &Batch<'_>) -> bool {
        self.report.is_skipped(batch.first_sequence_number())
    }

    pub(crate) async fn pause(&self, time: Duration) -> Result<(), Interrupted> {
        match self.stop.run_until_cancelled(sleep(time)).await {
            Some(()) => Ok(()),
            None => Err(Interrupted::Stopped),
        }
    }
}
