//! Decides which replay runs: the one that a user has ordered, and before it those whose rows a database has lost.
//!
//! The target notices a loss while it runs, and the pipe then restarts. So the history is compared with it only at the start.

mod recount;
mod state;
mod task;
mod window;

use std::sync::Arc;
use std::time::Duration;

use anabranch_client::rfc3339;
use anabranch_pipe_api::dead_letters::{HANDLED_BEFORE, Handled, Selection};
use anabranch_pipe_api::pipe_state::{HANDLED, LEASES, PipeEntries, PipeLease, REPLAYS};
use anabranch_wire::Timestamp;
use anabranch_wire::versioned_json::decode;
use serde_json::json;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};
use tracing::warn;

use self::task::replay;
use crate::run::{Run, within};
use crate::state::pipe_state::PipeState;
use crate::state::replay_history::{self, History, ORDER, Replay};
use crate::state::stored::{PositionBuilder, ReplayOrder, ReplayResult};
use crate::tasks::Stop;

/// The pause after a replay could not be checked or repeated.
const BACKOFF: Duration = Duration::from_secs(10);
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// Longer than a destination may take for the largest dead letter.
const LETTERS_TIMEOUT: Duration = Duration::from_mins(15);

/// The task of a pipe's owner that runs replays, and recounts the dead letters that wait for one.
pub(crate) struct Replays {
    pub(crate) builder: PositionBuilder,
    pub(crate) lease: PipeLease,
    pub(crate) state: PipeState,
    pub(crate) orders: watch::Receiver<Option<ReplayOrder>>,
}

impl Replays {
    pub(crate) async fn run(mut self, run: Arc<Run>) -> Result<(), Stop> {
        run.tasks
            .spawn(recount::keep_counting(Arc::clone(&run), self.state.clone()));
        let mut last = None;
        let mut has_checked_history = false;
        loop {
            if !has_checked_history {
                match self.repeat_lost(&run).await {
                    Ok(()) => has_checked_history = true,
                    Err(Stop::Problem(problem)) => {
                        let pipe = &self.builder.pipe;
                        let problem = run.report.without_secrets(&problem);
                        warn!(pipe, problem, "cannot check earlier replays, retrying");
                    }
                    Err(other) => return Err(other),
                }
            }

            let next = async {
                let next = self
                    .orders
                    .wait_for(|order| order.is_some() && *order != last)
                    .await;
                next.ok().and_then(|order| order.clone())
            };
            let next = run.tasks.unless_stopped(next);
            let order = if has_checked_history {
                next.await
            } else if let Ok(order) = timeout(BACKOFF, next).await {
                order
            } else {
                continue;
            };
            let order = order?.ok_or(Stop::Stopped)?;
            self.answer(&run, &order).await?;
            last = Some(order);
        }
    }

    /// What the keys of a replay begin with.
    pub(crate) fn prefix(&self, order: &ReplayOrder) -> String {
        format!(
            "{}{}/",
            replay_history::prefix(&self.builder.pipe),
            order.id
        )
    }

    /// Runs the replay of an order, unless the order has changed, and stores its result.
    async fn answer(&self, run: &Arc<Run>, order: &ReplayOrder) -> Result<(), Stop> {
        let key = format!("{REPLAYS}{}", self.builder.pipe);
        let is_open = PipeEntries::from([(key.clone(), json!(order))]);
        if !self.write(is_open.clone(), PipeEntries::new()).await? {
            return Ok(());
        }

        let mut result = if wait_for_letters(run, order.until).await? {
            self.replay_with_lost(run, order).await?
        } else {
            ReplayResult {
                error: Some(
                    "a worker has not finished its dead letters: see `anabranch status`".to_owned(),
                ),
                can_continue: order.attempt > 0,
                ..ReplayResult::default()
            }
        };

        let mut entries = PipeEntries::new();
        if result.error.is_none() {
            // After a crash behind this write, the order is still open, and its replay has nothing left to deliver.
            match self.mark_handled(order, &result).await? {
                Ok(handled) => {
                    let copy = format!("{HANDLED_BEFORE}{}", self.builder.pipe);
                    entries.insert(copy, json!(handled.before));
                }
                Err(error) => {
                    result.error = Some(format!(
                        "the dead letters are replayed, but not marked as handled: {error}"
                    ));
                    result.can_continue = true;
                }
            }
        }

        let answer = ReplayOrder {
            result: Some(result),
            ..order.clone()
        };

        // The progress of this replay stays in any case, for a worker that sees the result late.
        let generation = run.checkpoint_target().and(Some(self.lease.generation));
        entries.extend(self.history().await?.pruning(order.id, generation));
        entries.insert(key, json!(answer));
        entries.extend(generation.map(|_| (self.prefix(order) + ORDER, json!(answer))));
        self.write(is_open, entries).await.map(drop)
    }

    /// Runs the replay of an order. With `--all --overwrite`, first repeats the lost replays that wait for this permission.
    async fn replay_with_lost(
        &self,
        run: &Arc<Run>,
        order: &ReplayOrder,
    ) -> Result<ReplayResult, Stop> {
        let mut repeated = 0;
        if order.overwrites && matches!(order.letters, Some(Selection::Except(_))) {
            for earlier in self.history().await?.replays {
                // A replay without a result was being repeated when an error ended it.
                let before = earlier.order.result.as_ref();
                let is_lost = before.is_none_or(|it| it.can_continue && it.error.is_none());
                if !is_lost || earlier.generation != Some(self.lease.generation) {
                    continue;
                }
                let result = self.repeat(run, earlier.order.clone()).await?;
                if let Some(error) = result.error {
                    return Ok(ReplayResult {
                        error: Some(error),
                        can_continue: order.attempt > 0,
                        ..ReplayResult::default()
                    });
                }
                repeated += result
                    .delivered
                    .saturating_sub(before.map_or(0, |it| it.delivered));
            }
        }
        let mut result = replay(self, run, order).await?;
        result.delivered += repeated;
        Ok(result)
    }

    /// Takes the dead letters of a finished replay off the list. An entry of a later release stays as it is.
    async fn mark_handled(
        &self,
        order: &ReplayOrder,
        result: &ReplayResult,
    ) -> Result<Result<Handled, String>, Stop> {
        let key = format!("{HANDLED}{}", self.builder.pipe);
        let marking = self.state.update(&key, |stored| {
            let read = if stored.is_null() {
                Ok(Handled::default())
            } else {
                decode::<Handled>(&key, stored).map_err(|error| error.to_string())
            };
            match read {
                Ok(mut handled) => match order.mark(result, &mut handled) {
                    Ok(()) => (Some(json!(handled)), Ok(handled)),
                    Err(error) => (None, Err(error.to_string())),
                },
                Err(error) => (None, Err(error)),
            }
        });
        marking
            .await
            .map_err(|error| Stop::Problem(error.to_string()))
    }

    /// Repeats the replays whose rows the target has lost, the oldest first. Each continues at the checkpoints of the target.
    async fn repeat_lost(&self, run: &Arc<Run>) -> Result<(), Stop> {
        let Some(target) = run.checkpoint_target() else {
            return Ok(());
        };
        let history = run.tasks.unless_stopped(self.history()).await??;
        if let Some(error) = history.unreadable(self.lease.generation) {
            let problem = format!(
                "cannot check whether the target has lost rows of an earlier replay: its {error}"
            );
            run.report.warning(&self.builder.pipe, &problem);
        }
        let mut losses = Vec::new();
        for (index, earlier) in history.replays.iter().enumerate() {
            let is_lost = earlier.generation == Some(self.lease.generation)
                && (earlier.order.result.is_none()
                    || run
                        .tasks
                        .unless_stopped(has_lost(run, earlier, target))
                        .await??);
            if !is_lost {
                continue;
            }

            let time = rfc3339(Timestamp(earlier.order.until));
            let mut loss = format!("the target has lost rows of the replay from {time}");
            if index == 0 && history.has_forgotten {
                loss.push_str(", and maybe of earlier ones that the pipe no longer knows");
            }
            let repeated = self.repeat_or_keep(run, earlier.order.clone()).await;
            losses.push(match &repeated {
                Ok(what) => format!("{loss}: {what}"),
                Err(Stop::Problem(problem)) => {
                    format!("{loss}: the pipe cannot repeat it yet: {problem}")
                }
                Err(_) => loss,
            });
            run.report.lost(&self.builder.pipe, &losses.join("; "));
            repeated?;
        }
        Ok(())
    }

    /// Repeats a lost replay, unless it would overwrite newer rows or continue behind its error. Says what has happened, or what to do.
    async fn repeat_or_keep(
        &self,
        run: &Arc<Run>,
        mut order: ReplayOrder,
    ) -> Result<&'static str, Stop> {
        let advice = match &order.result {
            Some(result) if result.error.is_some() => "it had failed, so repeat its command",
            Some(_) if order.overwrites => {
                "repeat it with `anabranch pipe replay --all --overwrite`"
            }
            _ => {
                return match self.repeat(run, order).await?.error {
                    Some(error) => Err(Stop::Problem(error)),
                    None => Ok("the pipe has repeated it, as far as its dead letters still exist"),
                };
            }
        };
        order.result.get_or_insert_default().can_continue = true;
        self.keep(&order).await?;
        Ok(advice)
    }

    /// Runs a replay of the history again. It stays unfinished there if it ends with an error.
    async fn repeat(&self, run: &Arc<Run>, mut order: ReplayOrder) -> Result<ReplayResult, Stop> {
        // From its first write on, the positions of the replay no longer show the loss.
        if order.result.take().is_some() {
            order.attempt = order.attempt.saturating_add(1);
            self.keep(&order).await?;
        }
        let result = replay(self, run, &order).await?;
        if result.error.is_none() {
            order.result = Some(result.clone());
            self.keep(&order).await?;
        }
        Ok(result)
    }

    async fn keep(&self, order: &ReplayOrder) -> Result<(), Stop> {
        let entries = PipeEntries::from([(self.prefix(order) + ORDER, json!(order))]);
        let is_written = self.write(PipeEntries::new(), entries).await?;
        is_written.then_some(()).ok_or(Stop::LeaseLost)
    }

    async fn history(&self) -> Result<History, Stop> {
        Ok(self.state.replay_history(&self.builder.pipe).await?)
    }

    /// Writes entries if `conditions` hold, and the worker still has its lease.
    async fn write(&self, mut conditions: PipeEntries, entries: PipeEntries) -> Result<bool, Stop> {
        conditions.insert(format!("{LEASES}{}", self.builder.pipe), json!(self.lease));
        Ok(self.state.store.write(conditions, entries).await?)
    }
}

/// Returns whether all workers of the pipe have written their dead letters before `until`.
async fn wait_for_letters(run: &Run, until: i64) -> Result<bool, Stop> {
    let deadline = Instant::now() + LETTERS_TIMEOUT;
    while run.report.letters_until() < until {
        if Instant::now() >= deadline {
            return Ok(false);
        }
        run.tasks.unless_stopped(sleep(POLL_INTERVAL)).await?;
    }
    Ok(true)
}

/// Whether the target lacks rows of a replay. From now on, the target watches the checkpoints that it returns here.
async fn has_lost(run: &Run, replay: &Replay, target: u32) -> Result<bool, Stop> {
    for (key, confirmed) in &replay.confirmed {
        let found = within(run.capabilities.timeout, run.outputs.target.checkpoint(key))
            .await
            .map_err(|error| Stop::Problem(error.to_string()))?;
        if confirmed.is_lost(found.as_ref(), target) {
            return Ok(true);
        }
    }
    Ok(false)
}
