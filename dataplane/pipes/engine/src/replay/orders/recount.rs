//! Replaces the count of a pipe's dead letters with the number that their destination has.
//!
//! Workers count the writes that were confirmed. That misses the copy that a crash or a lost response leaves, dead letters that were
//! written without a count, and objects that are deleted from a bucket.

use std::sync::Arc;
use std::time::Duration;

use anabranch_pipe_api::dead_letters::{LetterCounts, Recount};
use futures_util::TryStreamExt as _;
use tokio::time::{Instant, sleep, timeout};
use tracing::debug;

use crate::dead_letters::DeadLetters;
use crate::run::Run;
use crate::state::pipe_state::PipeState;
use crate::tasks::Stop;

/// A recount waits until the pipe has written no dead letter for this time. The owner then knows those of the other workers.
const QUIET_TIME: Duration = Duration::from_secs(5);
/// How often an unchanged count is checked.
const INTERVAL: Duration = Duration::from_hours(1);
const LIST_TIMEOUT: Duration = Duration::from_mins(15);
const BACKOFF: Duration = Duration::from_mins(1);
/// The pause after a recount is this many times its duration, so that a long list adds little load.
const PAUSE_FACTOR: u32 = 50;

/// The task of a pipe's owner.
pub(super) async fn keep_counting(run: Arc<Run>, state: PipeState) -> Result<(), Stop> {
    let Some(letters) = run.outputs.dead_letters.as_deref() else {
        return Ok(());
    };
    if run.report.totals.lock().dead_letters(run.pipe()).is_none() {
        return Ok(());
    }
    run.tasks
        .unless_stopped(recount_after_changes(&run, &state, letters))
        .await
}

async fn recount_after_changes(run: &Run, state: &PipeState, letters: &dyn DeadLetters) {
    let pipe = &run.source.pipe;
    let written = || run.report.totals.lock().written().clone();
    let mut checked = None;
    let mut started = Instant::now();
    loop {
        let expected = written();
        sleep(QUIET_TIME).await;
        let is_checked = checked.as_ref() == Some(&expected) && started.elapsed() < INTERVAL;
        if is_checked || written() != expected {
            continue;
        }

        started = Instant::now();
        let counted = timeout(LIST_TIMEOUT, count(pipe, state, letters))
            .await
            .unwrap_or_else(|elapsed| Err(elapsed.to_string()));
        let pause = match counted {
            Ok(found) => {
                if let Some(found) = &found {
                    run.report.totals.lock().correct(&expected, found);
                }
                checked = found;
                (started.elapsed() * PAUSE_FACTOR).min(INTERVAL)
            }
            // The keys of a pipe need not allow it to list.
            Err(error) => {
                debug!(pipe, error, "dead letters not recounted");
                BACKOFF
            }
        };
        sleep(pause).await;
    }
}

/// `None` if a user has handled dead letters meanwhile, which the list may or may not have had.
async fn count(
    pipe: &str,
    state: &PipeState,
    letters: &dyn DeadLetters,
) -> Result<Option<LetterCounts>, String> {
    let marks = state.handled(pipe).await?;
    let of_destination = marks.without_discards();
    let mut recount = Recount::new(&of_destination);
    let mut ids = letters.ids(pipe, marks.before);
    while let Some(id) = ids.try_next().await? {
        recount.add(id);
    }
    Ok((state.handled(pipe).await? == marks).then(|| recount.finish()))
}
