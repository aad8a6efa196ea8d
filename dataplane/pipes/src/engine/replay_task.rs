//! Delivers the dead letters of a pipe again, to its own target and beside its other records. At least once: a replay
//! that is interrupted starts again.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;

use anabranch_crds::pipe::FunctionTarget;
use anabranch_wire::Text;
use futures_util::TryStreamExt as _;
use futures_util::future::try_join_all;
use serde_json::{Value, json};
use tokio::sync::watch;

use super::intake::Decoded;
use super::journal::Journal;
use super::lane::ShardHandle;
use super::ledger::Ledger;
use super::route::{FileLane, Route};
use super::run::{Run, Stop, Tasks, within};
use crate::dead_letters::{DeadLetter, Stage};
use crate::state::{PipeState, REPLAYS};
use crate::stored::{LaneMarks, PositionBuilder, ReplayOrder, ReplayResult};

pub(super) struct Replays {
    pub(super) builder: PositionBuilder,
    pub(super) generation: u64,
    pub(super) state: PipeState,
    pub(super) orders: watch::Receiver<Option<ReplayOrder>>,
}

impl Replays {
    pub(super) async fn run(mut self, run: Arc<Run>) -> Result<(), Stop> {
        let mut last = None;
        loop {
            let next = async {
                let next = self.orders.wait_for(|it| it.is_some() && *it != last).await;
                next.ok().and_then(|order| order.clone())
            };
            let order = run.tasks.unless_stopped(next).await?.ok_or(Stop::Stopped)?;
            // Records that fail again become newer dead letters.
            let until = order.until.min(run.services.now());
            let result = self.replay(&run, order.from, until).await?;
            let answered = ReplayOrder {
                until,
                result: Some(result),
                ..order
            };
            let key = format!("{REPLAYS}{}", run.source.pipe);
            self.state
                .replace(key, json!(order), json!(answered))
                .await?;
            last = Some(order);
        }
    }

    async fn replay(&self, of: &Arc<Run>, from: i64, until: i64) -> Result<ReplayResult, Stop> {
        let tasks = Tasks::new(&of.tasks.stop);
        let _aborts = tasks.abort.clone().drop_guard();
        let ledger = Ledger::new(self.builder.clone(), None);
        let run = Arc::new(Run {
            configured: Arc::clone(&of.configured),
            source: of.source.clone(),
            services: Arc::clone(&of.services),
            budget: Arc::clone(&of.budget),
            report: Arc::clone(&of.report),
            outputs: of.outputs.clone(),
            capabilities: of.capabilities,
            intake: Arc::clone(&of.intake),
            journal: Arc::new(Journal::new(None, ledger, Value::Null)),
            tasks: Arc::clone(&tasks),
            is_replay: true,
            delivered: AtomicU64::new(0),
            given_up: AtomicU64::new(0),
        });
        let mut incomplete = 0;
        let sending = self.send(&run, (from, until), &mut incomplete);
        let error = match tasks.unless_stopped(sending).await.and_then(|it| it) {
            Ok(()) => None,
            Err(error) => {
                tasks.fail(error);
                match tasks.take_failure() {
                    Some(Stop::Problem(problem)) => Some(problem),
                    // Starting again would deliver records twice without anybody knowing.
                    Some(Stop::Superseded) => {
                        Some("the target has another position than expected".to_owned())
                    }
                    other => return Err(other.unwrap_or(Stop::Stopped)),
                }
            }
        };
        Ok(ReplayResult {
            delivered: run.delivered.load(Relaxed),
            rejected: run.given_up.load(Relaxed),
            incomplete,
            error,
        })
    }

    async fn send(
        &self,
        run: &Arc<Run>,
        (from, until): (i64, i64),
        incomplete: &mut u64,
    ) -> Result<(), Stop> {
        let Some(destination) = &run.outputs.dead_letters else {
            return Err(Stop::Problem("the pipe has no onFailure".to_owned()));
        };
        if run
            .pipe()
            .function()
            .and_then(FunctionTarget::window)
            .is_some()
        {
            let problem = "the windows of these records have ended: replay them into the stream";
            return Err(Stop::Problem(problem.to_owned()));
        }
        let files = FileLane::start(run, None);
        let mut routes = BTreeMap::<(Text, bool), Route>::new();
        let mut letters = destination.read(&run.source.pipe, from..until);
        while let Some(letter) = letters.try_next().await.map_err(Stop::Problem)? {
            let Some(first) = letter.records.first() else {
                *incomplete += 1;
                continue;
            };
            let route = match routes.entry((first.shard.clone(), letter.stage.is_transformed)) {
                Entry::Occupied(entry) => entry.into_mut(),
                Entry::Vacant(entry) => {
                    let route = self.route(run, &first.shard, letter.stage, files.as_ref());
                    entry.insert(route.await?)
                }
            };
            route.send(decode(run, letter)).await?;
        }
        try_join_all(routes.into_values().map(Route::end)).await?;
        Ok(())
    }

    async fn route(
        &self,
        run: &Arc<Run>,
        shard: &Text,
        stage: Stage,
        files: Option<&FileLane>,
    ) -> Result<Route, Stop> {
        // A target that stores checkpoints keeps those of the replay apart.
        let (key, lane) = (self.builder.key(shard), u8::from(stage.is_transformed));
        let shard = ShardHandle {
            id: shard.clone(),
            key: format!("{key}/replay-{lane}#{}", self.generation),
            ask: Arc::default(),
        };
        let asking = run.outputs.target.checkpoint(&shard.key);
        let asked = within(run.capabilities.timeout, asking).await;
        asked.map_err(|error| Stop::Problem(error.to_string()))?;
        let marks = vec![LaneMarks::default()];
        Ok(Route::start(
            run,
            &shard,
            marks,
            files,
            !stage.is_transformed,
        ))
    }
}

fn decode(run: &Run, DeadLetter { records, stage, .. }: DeadLetter) -> Vec<Decoded> {
    let decoded = records.into_iter().flat_map(|record| {
        if stage.is_decoded {
            vec![record.into()]
        } else if stage.is_transformed {
            run.intake.split_transformed(&record, record.data.clone())
        } else {
            run.intake.split_again(&record)
        }
    });
    decoded.collect()
}
