//! Finds the copies that a pipe must not repeat after a failover, because the lost site has written newer rows since.
//!
//! A pipe that is ahead of the mirror writes records that this site never gets. Repeating the copies before them would put old values
//! back. But a database has the checkpoints of that pipe too. If none of them is behind the mirror, the database has all copies.

use std::collections::BTreeMap;
use std::time::Duration;

use anabranch_domain::{SequenceNumber, ShardId};
use anabranch_pipe_api::failover::PositionKind;
use anabranch_pipe_api::pipe_state::{HEALTH, StoredPipeHealth};
use anabranch_pipes_records::Checkpoint;
use anabranch_wire::versioned_json::decode;
use tokio::time::sleep;

use crate::progress::journal::STORE_INTERVAL;
use crate::run::{Run, within};
use crate::state::pipe_state::PipeState;
use crate::state::stored::key_at_source;
use crate::tasks::Stop;

/// A mirror stores a copy, and the position of its record, within this time.
const STORED_WITHIN: Duration = STORE_INTERVAL.saturating_add(Duration::from_millis(500));

/// The copies of one mirror that the target has from the pipe at the mirror's source.
#[derive(Debug)]
pub(crate) struct WrittenCopies {
    mirror: String,
    /// The mirror was created or moved at this time, so its positions say nothing about earlier copies.
    since: i64,
    /// The last copy in each shard of this site.
    last: BTreeMap<ShardId, SequenceNumber>,
}

impl WrittenCopies {
    /// `None` unless a failover is under way, and the target proves it.
    pub(crate) async fn find(run: &Run, state: &PipeState) -> Result<Option<Self>, Stop> {
        let (Some(sites), Some(_)) = (&run.other_sites, run.checkpoint_target()) else {
            return Ok(None);
        };
        let known = sites.known().await?;
        let twin = known.sources.iter().find_map(|(mirror, carried)| {
            let twin = carried.report.find(PositionKind::Pipe, &run.source.pipe)?;
            carried
                .expects_late_copies()
                .then_some((mirror, twin.generation?))
        });
        let Some((mirror, generation)) = twin else {
            return Ok(None);
        };
        sleep(STORED_WITHIN).await;
        let Some(copies) = Self::of_mirror(state, mirror).await? else {
            return Ok(None);
        };
        // The positions must cover those copies, also if the mirror was in the middle of a batch.
        sleep(STORED_WITHIN).await;
        for stored in state.progress(mirror).await?.positions {
            let position = stored.sequence_number().map(Checkpoint::after);
            let Some(position) = position.or(stored.last_record) else {
                continue;
            };
            let key = key_at_source(&stored.position.key).unwrap_or_default();
            let key = format!("{key}#{generation}");
            let asking = within(
                run.capabilities.timeout,
                run.outputs.target.checkpoint(&key),
            );
            let written = asking
                .await
                .map_err(|error| Stop::Problem(error.to_string()))?;
            if written < Some(position) {
                return Ok(None);
            }
        }
        Ok(Some(copies))
    }

    async fn of_mirror(state: &PipeState, mirror: &str) -> Result<Option<Self>, Stop> {
        let key = format!("{HEALTH}{mirror}");
        let health = state.entry(&key).await?;
        let health: Option<StoredPipeHealth> = health.and_then(|it| decode(&key, &it).ok());
        let Some(progress) = health.and_then(|health| health.mirror) else {
            return Ok(None);
        };
        let witnesses = state.witnesses(mirror, progress.generation).await?;
        let by_shard = witnesses.unwrap_or_default().by_shard();
        let last_copies =
            (by_shard.iter()).filter_map(|shard| shard.iter().map(|it| it.number).max());
        let last: BTreeMap<_, _> = last_copies.map(|number| (number.shard(), number)).collect();
        Ok(progress.started_at.map(|since| Self {
            mirror: mirror.to_owned(),
            since,
            last,
        }))
    }

    /// `arrival` is in milliseconds since 1970.
    pub(crate) fn contains(&self, mirror: &str, number: SequenceNumber, arrival: i64) -> bool {
        let last = self.last.get(&number.shard());
        self.mirror == mirror && self.since <= arrival && last.is_some_and(|last| number <= *last)
    }
}
