//! Keeps the description of a mirror's source current, and finds out if another stream has taken its name.
//!
//! Descriptions are [scarce](super::quota), but lists of shards are not. A shard's first sequence number has the time of its
//! creation. So a list that still has a known shard with the same number is of the same stream, and needs no description.

use std::sync::Arc;
use std::time::Duration;

use anabranch_client::CallError;
use anabranch_wire::shapes::{Shard, StreamDescriptionSummary};
use parking_lot::Mutex;
use tokio::time::sleep;
use tracing::debug;

use super::quota::Account;
use crate::run::Run;
use crate::tasks::Stop;

/// The shortest pause between two routine descriptions of one source. Many mirrors of one account make it longer.
const REFRESH_INTERVAL: Duration = Duration::from_secs(10);
/// A shorter sequence number is a counter, which starts at the same value in each stream.
const UNIQUE_DIGITS_MIN: usize = 20;

/// A shard that no other stream has.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Landmark {
    shard: String,
    first_number: String,
}

impl Landmark {
    /// The newest shard of a list, because it is the last to expire.
    pub(super) fn of(listed: &[Shard]) -> Option<Self> {
        let newest = listed.iter().max_by_key(|shard| &shard.shard_id)?;
        let first_number = &newest.sequence_number_range.starting_sequence_number;
        (first_number.len() >= UNIQUE_DIGITS_MIN).then(|| Self {
            shard: newest.shard_id.clone(),
            first_number: first_number.clone(),
        })
    }

    pub(super) fn is_in(&self, listed: &[Shard]) -> bool {
        listed.iter().any(|shard| {
            shard.shard_id == self.shard
                && shard.sequence_number_range.starting_sequence_number == self.first_number
        })
    }
}

/// The last description of the stream that a run reads.
pub(crate) struct SourceDescription {
    run: Arc<Run>,
    quota: Arc<Account>,
    last: Mutex<StreamDescriptionSummary>,
}

impl SourceDescription {
    pub(super) fn new(
        run: &Arc<Run>,
        quota: Arc<Account>,
        first: StreamDescriptionSummary,
    ) -> Self {
        Self {
            run: Arc::clone(run),
            quota,
            last: Mutex::new(first),
        }
    }

    pub(crate) fn last(&self) -> StreamDescriptionSummary {
        self.last.lock().clone()
    }

    /// Describes the source as soon as the quota allows. Stops the run if the source is another stream now.
    pub(super) async fn confirm(&self) -> Result<Result<(), CallError>, Stop> {
        self.quota.turn().await;
        self.describe().await
    }

    /// Follows the settings of the source until the run stops.
    pub(super) async fn follow(self: Arc<Self>) -> Result<(), Stop> {
        loop {
            let refresh = async {
                sleep(REFRESH_INTERVAL).await;
                self.quota.routine_turn().await;
                self.describe().await
            };
            // The lists of shards report an outage.
            if let Err(error) = self.run.tasks.unless_stopped(refresh).await?? {
                let pipe = &self.run.source.pipe;
                debug!(pipe, kind = error.name(), "cannot describe the source");
            }
        }
    }

    async fn describe(&self) -> Result<Result<(), CallError>, Stop> {
        let summary = match self.run.services.summary(&self.run.pipe().stream).await {
            Ok(summary) => summary,
            Err(error) => return Ok(Err(error)),
        };
        let mut last = self.last.lock();
        if summary.stream_creation_timestamp != last.stream_creation_timestamp {
            let problem = "the source was deleted and created again";
            return Err(Stop::Problem(problem.to_owned()));
        }
        // After a restore or an upgrade of the source, the copies need another mark.
        if summary.origin_id != last.origin_id {
            return Err(Stop::Reassigned);
        }
        *last = summary;
        Ok(Ok(()))
    }
}
