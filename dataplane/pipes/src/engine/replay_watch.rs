//! Notices that a database has lost rows of a finished replay, as in a failover, and opens that replay again.
//!
//! The positions of a replay stay until a later one has delivered a row. A database loses its last transactions first.

use std::time::Duration;

use anabranch_consumers::PIPE_POSITIONS;
use anabranch_wire::pipe_state::PipeLease;
use anabranch_wire::versioned_json::decode;
use serde_json::json;
use tokio::time::sleep;

use super::run::{Run, Stop, within};
use crate::batch::Checkpoint;
use crate::replay::start_of_replay;
use crate::state::{PipeState, REPLAYED, REPLAYS};
use crate::stored::{ReplayOrder, StoredPosition};

/// The entry of a phase with the generation of the lease. After a move, the pipe writes the rows itself.
pub(super) const GENERATION: &str = "generation";
const INTERVAL: Duration = Duration::from_secs(5);
/// The pause after each query, for pipes with many shards.
const QUERY_PAUSE: Duration = Duration::from_millis(100);

/// What the target has confirmed for one shard in one phase of a replay.
struct Mark {
    replay: u64,
    key: String,
    at: Checkpoint,
}

/// The target keeps the checkpoints of each replay apart.
pub(super) fn key_in_target(shard: &str, replay: u64, phase: &str) -> String {
    format!("{shard}/replay-{replay}-{phase}")
}

/// Returns at once if there is nothing to watch, and otherwise never. Must not run during a replay.
pub(super) async fn watch(run: &Run, state: &PipeState, lease: &PipeLease) {
    let Some(target) = run.checkpoint_target() else {
        return;
    };
    let marks = loop {
        sleep(INTERVAL).await;
        if let Ok(marks) = marks(run, state, lease, target).await {
            break marks;
        }
    };
    while !marks.is_empty() {
        for mark in &marks {
            let asking = run.outputs.target.checkpoint(&mark.key);
            // An outage matters only to records, and their lanes report it.
            let found = within(run.capabilities.timeout, asking).await;
            if found.is_ok_and(|found| found.is_none_or(|it| it < mark.at)) {
                // After an error, the next round tries again.
                let _ = reopen(run, state, mark.replay).await;
                break;
            }
            sleep(QUERY_PAUSE).await;
        }
        sleep(INTERVAL).await;
    }
}

async fn marks(
    run: &Run,
    state: &PipeState,
    lease: &PipeLease,
    target: u32,
) -> Result<Vec<Mark>, Stop> {
    let prefix = format!("{REPLAYED}{}/", run.source.pipe);
    let entries = state.store.list(vec![prefix.clone()]).await?;
    let marks = entries.iter().filter_map(|(key, value)| {
        let (replay, rest) = key.strip_prefix(&prefix)?.split_once('/')?;
        let (phase, rest) = rest.split_once('/')?;
        let generation = entries.get(&format!("{prefix}{replay}/{phase}/{GENERATION}"))?;
        if !rest.starts_with(PIPE_POSITIONS) || *generation != lease.generation {
            return None;
        }
        let stored = StoredPosition::decode(key, value).ok()?;
        let (replay, (_, shard)) = (replay.parse().ok()?, stored.position.key.rsplit_once(':')?);
        Some(Mark {
            replay,
            key: key_in_target(shard, replay, phase),
            at: stored.confirmed.filter(|it| it.target == target)?.at,
        })
    });
    Ok(marks.collect())
}

/// The replay then continues at the checkpoints of the target. One that overwrites newer rows waits for the user.
async fn reopen(run: &Run, state: &PipeState, replay: u64) -> Result<(), Stop> {
    let (pipe, key) = (&run.source.pipe, format!("{REPLAYS}{}", run.source.pipe));
    let before = json!(state.entry(&key).await?);
    let order = decode::<ReplayOrder>(&key, &before).ok();
    let Some(mut order) = order.filter(|it| it.id == replay) else {
        (run.report).lost(
            pipe,
            "the target has lost rows of an earlier replay: replay their dead letters again"
                .to_owned(),
        );
        return Ok(());
    };
    let Some(result) = &mut order.result else {
        return Ok(());
    };
    let from = start_of_replay(order.from);
    let lost = format!("the target has lost rows of the replay with --from {from}");
    if order.overwrites || result.error.is_some() {
        result.can_continue = true;
        run.report.lost(pipe, format!("{lost}: run it again"));
    } else {
        (order.result, order.attempt) = (None, order.attempt.saturating_add(1));
        run.report.lost(
            pipe,
            format!("{lost}: the pipe repeats it, but no earlier replay"),
        );
    }
    if json!(order) != before {
        state.replace(key, before, json!(order)).await?;
    }
    Ok(())
}
