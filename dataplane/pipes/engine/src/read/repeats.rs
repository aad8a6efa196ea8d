//! Finds out, after a failover, whether the pipe of the other site has written newer rows than the copies of this site.
//!
//! A pipe that is ahead of the mirror writes records that this site lacks. Repeating the copies before them would put old values back.
//! A database has the checkpoints of that pipe too, which tell who was ahead. Other targets do not.

use std::collections::BTreeMap;
use std::time::Duration;

use anabranch_domain::{SequenceNumber, ShardId};
use anabranch_pipe_api::failover::{CarriedPositions, LocalTime, PositionKind};
use anabranch_pipe_api::pipe_state::{HEALTH, StoredPipeHealth};
use anabranch_pipes_records::Checkpoint;
use anabranch_wire::versioned_json::decode;
use tokio::time::sleep;

use crate::run::{Run, within};
use crate::state::pipe_state::PipeState;
use crate::state::stored::key_at_source;
use crate::tasks::Stop;

/// In this time, a source that is up reports, and a mirror whose source is down stores its last positions. If either takes longer,
/// more copies become dead letters.
const SETTLES_WITHIN: Duration = Duration::from_secs(4);

/// What a pipe knows about its twin at the source of a mirror that has not caught up since a failover.
#[derive(Debug)]
pub(crate) struct Twin {
    mirror: String,
    /// See [`CarriedPositions::is_silent_since_failover`].
    is_silent: bool,
    progress: TwinProgress,
}

/// Where the twin is, compared with the mirror.
#[derive(Debug)]
enum TwinProgress {
    /// It had written no record that the mirror lacked at this time.
    NotAhead(LocalTime),
    /// It has written these copies, and maybe more.
    HasWritten(Copies),
    Unknown,
}

/// The copies whose records the stored positions of a mirror cover.
#[derive(Debug)]
struct Copies {
    /// The mirror was created or moved at this time, so its positions say nothing about earlier copies.
    since: LocalTime,
    /// The last copy in each shard of this site.
    last: BTreeMap<ShardId, SequenceNumber>,
}

impl Twin {
    /// `None` unless a failover is under way. A user who has moved the pipe since then wants the copies written again.
    pub(crate) async fn find(run: &Run, state: &PipeState) -> Result<Option<Self>, Stop> {
        let Some(sites) = &run.other_sites else {
            return Ok(None);
        };
        let twin_at = |carried: &CarriedPositions| {
            let twin = carried.report.find(PositionKind::Pipe, &run.source.pipe);
            twin.filter(|_| carried.expects_late_copies())
                .map(|twin| twin.generation)
        };
        let known = sites.known().await?;
        let taken_as = known.role.and_then(|role| role.lease_generation);
        if taken_as.is_some_and(|generation| generation != run.journal.generation()) {
            return Ok(None);
        }
        let mut sources = known.sources.iter();
        let found = sources.find_map(|(mirror, carried)| Some((mirror, twin_at(carried)?)));
        let Some((mirror, generation)) = found else {
            return Ok(None);
        };

        sleep(SETTLES_WITHIN).await;
        let progress = match (generation, run.checkpoint_target()) {
            (Some(generation), Some(_)) => compare(run, state, mirror, generation).await?,
            _ => TwinProgress::Unknown,
        };
        let known = sites.known().await?;
        let carried = known.sources.get(mirror);
        Ok(Some(Self {
            mirror: mirror.clone(),
            is_silent: carried.is_some_and(CarriedPositions::is_silent_since_failover),
            progress,
        }))
    }

    pub(crate) fn is_at_source_of(&self, mirror: &str) -> bool {
        self.mirror == mirror
    }

    pub(crate) fn has_written(&self, copy: SequenceNumber, arrival: LocalTime) -> bool {
        let TwinProgress::HasWritten(copies) = &self.progress else {
            return false;
        };
        let last = copies.last.get(&copy.shard());
        copies.since <= arrival && last.is_some_and(|last| copy <= *last)
    }

    /// Whether the twin can have written a later record than a copy, which nothing would write again.
    pub(crate) fn may_have_overtaken(&self, arrival: LocalTime) -> bool {
        match self.progress {
            TwinProgress::NotAhead(time) if arrival <= time => false,
            _ => self.is_silent,
        }
    }
}

/// Compares the checkpoints that the twin has left in the target with the positions of the mirror.
async fn compare(
    run: &Run,
    state: &PipeState,
    mirror: &str,
    generation: u64,
) -> Result<TwinProgress, Stop> {
    let now = LocalTime(run.services.server_now());
    // Positions only advance, so those that are read next cover these copies too.
    let copies = settled_copies(state, mirror).await?;
    let mut is_ahead = false;
    let mut is_behind = false;
    for stored in state.progress(mirror).await?.positions {
        let position = stored.sequence_number().map(Checkpoint::after);
        let position = position.or(stored.last_record);
        let key = key_at_source(&stored.position.key).unwrap_or_default();
        let key = format!("{key}#{generation}");
        let asking = within(
            run.capabilities.timeout,
            run.outputs.target.checkpoint(&key),
        );
        let written = asking
            .await
            .map_err(|error| Stop::Problem(error.to_string()))?;
        is_ahead |= written > position;
        is_behind |= written < position;
    }
    Ok(match (copies, is_behind, is_ahead) {
        (Some(copies), false, _) => TwinProgress::HasWritten(copies),
        (_, _, false) => TwinProgress::NotAhead(now),
        (_, _, true) => TwinProgress::Unknown,
    })
}

/// `None` if the mirror was in the middle of a batch when it last stored its positions.
async fn settled_copies(state: &PipeState, mirror: &str) -> Result<Option<Copies>, Stop> {
    let key = format!("{HEALTH}{mirror}");
    let health = state.entry(&key).await?;
    let health: Option<StoredPipeHealth> = health.and_then(|it| decode(&key, &it).ok());
    let Some(progress) = health.and_then(|health| health.mirror) else {
        return Ok(None);
    };
    let witnesses = state.witnesses(mirror, progress.generation).await?;
    let Some(witnesses) = witnesses.filter(|it| it.is_settled) else {
        return Ok(None);
    };
    let by_shard = witnesses.by_shard();
    let last_copies = (by_shard.iter()).filter_map(|shard| shard.iter().map(|it| it.number).max());
    Ok(progress.started_at.map(|since| Copies {
        since: LocalTime(since),
        last: last_copies.map(|number| (number.shard(), number)).collect(),
    }))
}
