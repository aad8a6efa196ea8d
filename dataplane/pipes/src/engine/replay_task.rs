//! Delivers the dead letters of a pipe again, to its own target and beside its other records.
//!
//! A replay stores positions and plans as the pipe does, so an interrupted one continues, with the guarantee of the target.
//! It has a second phase for the records that were transformed already.

use std::collections::BTreeMap;
use std::future::pending;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use anabranch_crds::desired_pipe::Target as Spec;
use anabranch_wire::Text;
use anabranch_wire::pipe_state::{LEASES, PipeEntries, PipeLease};
use futures_util::TryStreamExt as _;
use futures_util::future::try_join_all;
use serde_json::{Value, json};
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

use super::intake::Decoded;
use super::journal::{Journal, Owner};
use super::lane::ShardHandle;
use super::ledger::{InTarget, Ledger, Resume};
use super::replay_state;
use super::replay_watch::{self, GENERATION, key_in_target};
use super::replay_window::{Bounds, Window};
use super::route::{FileLane, Route};
use super::run::{Run, Stop, Tasks, within};
use crate::batch::Checkpoint;
use crate::dead_letters::{DeadLetter, DeadLetters};
use crate::state::{PipeState, REPLAYED, REPLAYS, StoredProgress};
use crate::stored::{PositionBuilder, ReplayOrder, ReplayResult, StoredPosition, TRIM_HORIZON};

/// The memory of the records that one read of the dead letters keeps.
const WINDOW_BYTES_MAX: usize = 32 << 20;
const STORE_INTERVAL: Duration = Duration::from_secs(1);
/// How long a stop waits for batches that are being sent. The pipe waits a little longer for the replay.
const STOP_TIMEOUT: Duration = Duration::from_secs(4);
/// The entry with the numbers of delivered and rejected records of a phase.
const COUNTS: &str = "counts";

pub(super) struct Replays {
    pub(super) builder: PositionBuilder,
    pub(super) lease: PipeLease,
    pub(super) state: PipeState,
    pub(super) orders: watch::Receiver<Option<ReplayOrder>>,
}

/// One phase of a replay.
struct Phase<'a> {
    replays: &'a Replays,
    order: &'a ReplayOrder,
    is_transformed: bool,
    has_other_letters: bool,
    run: Arc<Run>,
    files: Option<FileLane>,
    routes: BTreeMap<Text, Route>,
    bounds: BTreeMap<Text, Bounds>,
}

impl Replays {
    pub(super) async fn run(mut self, run: Arc<Run>) -> Result<(), Stop> {
        let mut last = None;
        loop {
            let next = async {
                let next = self.orders.wait_for(|it| it.is_some() && *it != last).await;
                next.ok().and_then(|order| order.clone())
            };
            let watching = async {
                replay_watch::watch(&run, &self.state, &self.lease).await;
                pending().await
            };
            let next = async {
                tokio::select! {
                    biased;
                    order = next => order,
                    order = watching => order,
                }
            };
            let order = run.tasks.unless_stopped(next).await?.ok_or(Stop::Stopped)?;
            let key = format!("{REPLAYS}{}", self.builder.pipe);
            // Records that fail again become newer dead letters.
            let until = order.until.min(run.services.now());
            let mut answer = order.clone();
            answer.until = until;
            let is_watched = run.checkpoint_target().is_some();
            if self.confirm_open(&key, &order, !is_watched).await? {
                let result = self.replay(&run, &answer).await?;
                if is_watched && result.delivered > 0 {
                    self.confirm_open(&key, &order, true).await?;
                }
                answer.result = Some(result);
                let answering = self.state.replace(key, json!(order), json!(answer));
                answering.await?;
            }
            last = Some(order);
        }
    }

    fn prefix(&self, order: &ReplayOrder) -> String {
        format!("{REPLAYED}{}/{}/", self.builder.pipe, order.id)
    }

    /// Returns false if `order` is no longer open. Progress outlasts its replay, for a worker that has seen the result late.
    async fn confirm_open(
        &self,
        key: &str,
        order: &ReplayOrder,
        removes_earlier: bool,
    ) -> Result<bool, Stop> {
        let (pipe, own) = (&self.builder.pipe, self.prefix(order));
        let stored = self.state.store.list(vec![format!("{REPLAYED}{pipe}/")]);
        let earlier = stored
            .await?
            .into_keys()
            .filter(|it| removes_earlier && !it.starts_with(&own));
        let entries = earlier.map(|key| (key, Value::Null)).collect();
        let conditions = PipeEntries::from([
            (format!("{LEASES}{pipe}"), json!(self.lease)),
            (key.to_owned(), json!(order)),
        ]);
        Ok(self.state.store.write(conditions, entries).await?)
    }

    async fn replay(&self, of: &Arc<Run>, order: &ReplayOrder) -> Result<ReplayResult, Stop> {
        let mut result = ReplayResult::default();
        let letters = match check(of, order) {
            Ok(letters) => letters,
            Err(problem) => {
                result.error = Some(problem.to_owned());
                // An earlier attempt may have delivered records.
                result.can_continue = order.attempt > 0;
                return Ok(result);
            }
        };
        for is_transformed in [false, true] {
            let phase = self.phase(of, order, is_transformed, &**letters, &mut result);
            match phase.await {
                Ok(false) => break,
                Ok(true) => {}
                Err(Stop::Problem(problem)) => {
                    (result.error, result.can_continue) = (Some(problem), true);
                    break;
                }
                Err(other) => return Err(other),
            }
        }
        Ok(result)
    }

    /// Returns whether the other phase has dead letters.
    async fn phase(
        &self,
        of: &Arc<Run>,
        order: &ReplayOrder,
        is_transformed: bool,
        letters: &dyn DeadLetters,
        result: &mut ReplayResult,
    ) -> Result<bool, Stop> {
        let prefix = format!("{}{}/", self.prefix(order), u8::from(is_transformed));
        let state = replay_state::below(prefix, &self.state);
        let owner = Owner {
            state: state.clone(),
            pipe: self.builder.pipe.clone(),
            lease: self.lease.clone(),
            share: None,
        };
        // A write of the last attempt may still be on its way, with the same lease.
        let mut revision = Value::Null;
        owner.write(&mut revision, None, PipeEntries::new()).await?;
        let progress = state.progress(&self.builder.pipe).await?;
        let counts = state.entry(COUNTS).await?.map(serde_json::from_value);
        let [delivered, rejected]: [u64; 2] = counts.and_then(Result::ok).unwrap_or_default();
        result.was_interrupted |= !progress.positions.is_empty();
        let mut ledger = Ledger::new(self.builder.clone(), progress.plan.clone());
        ledger.set(GENERATION.to_owned(), json!(self.lease.generation));
        let tasks = Tasks::new(&of.tasks.stop);
        let _aborts = tasks.abort.clone().drop_guard();
        let run = Arc::new(Run {
            configured: Arc::clone(&of.configured),
            source: of.source.clone(),
            services: Arc::clone(&of.services),
            budget: Arc::clone(&of.budget),
            report: Arc::clone(&of.report),
            outputs: of.outputs.clone(),
            capabilities: of.capabilities,
            intake: Arc::clone(&of.intake),
            journal: Arc::new(Journal::new(owner, ledger, revision)),
            tasks: Arc::clone(&tasks),
            is_replay: true,
            delivered: AtomicU64::new(delivered),
            given_up: AtomicU64::new(rejected),
        });
        tasks.spawn(store_periodically(Arc::clone(&run)));
        let mut phase = Phase {
            replays: self,
            order,
            is_transformed,
            has_other_letters: false,
            run: Arc::clone(&run),
            files: None,
            routes: BTreeMap::new(),
            bounds: BTreeMap::new(),
        };
        let sending = phase.send(progress, letters, &mut result.incomplete);
        let sent = tasks.unless_stopped(sending).await.and_then(|it| it);
        let sent = sent.map_err(|error| {
            tasks.fail(error);
            tasks.take_failure().unwrap_or(Stop::Stopped)
        });
        tasks.stop.cancel();
        tasks.tracker.close();
        let _ = timeout(STOP_TIMEOUT, tasks.tracker.wait()).await;
        tasks.abort.cancel();
        tasks.tracker.wait().await;
        result.delivered += run.delivered.load(Relaxed);
        result.rejected += run.given_up.load(Relaxed);
        let stored = store(&run).await;
        sent.and(stored).map(|()| phase.has_other_letters)
    }
}

/// The dead letters of the pipe, or why they cannot be replayed.
fn check<'a>(run: &'a Run, order: &ReplayOrder) -> Result<&'a Arc<dyn DeadLetters>, &'static str> {
    let letters = (run.outputs.dead_letters.as_ref()).ok_or("the pipe has no onFailure")?;
    let upserts = match &run.pipe().target {
        Spec::Function(function) if function.window().is_some() => {
            return Err("the windows of these records have ended: replay them into the stream");
        }
        Spec::Postgres(postgres) => postgres.upsert.is_some(),
        Spec::OpenSearch(opensearch) => opensearch.upsert.is_some(),
        _ => false,
    };
    if upserts && !order.overwrites {
        return Err(
            "with `upsert`, a dead letter replaces what later records of its key have written or deleted: add --overwrite, or \
             process the stream again with `anabranch pipe move`",
        );
    }
    Ok(letters)
}

async fn store_periodically(run: Arc<Run>) -> Result<(), Stop> {
    loop {
        run.tasks.unless_stopped(sleep(STORE_INTERVAL)).await?;
        store(&run).await?;
    }
}

async fn store(run: &Run) -> Result<(), Stop> {
    let counts = json!([run.delivered.load(Relaxed), run.given_up.load(Relaxed)]);
    run.journal.ledger().set(COUNTS.to_owned(), counts);
    run.journal.flush().await
}

impl Phase<'_> {
    async fn send(
        &mut self,
        progress: StoredProgress,
        letters: &dyn DeadLetters,
        incomplete: &mut u64,
    ) -> Result<(), Stop> {
        self.resume(progress).await?;
        loop {
            let mut window = Window::new(&self.bounds, WINDOW_BYTES_MAX);
            let time = self.order.from..self.order.until;
            let mut letters = letters.read(&self.run.source.pipe, time);
            *incomplete = 0;
            while let Some(letter) = letters.try_next().await.map_err(Stop::Problem)? {
                let mut numbers = letter.records.iter().map(|it| &it.sequence_number);
                if letter.records.is_empty() || numbers.any(|it| it.parse::<Checkpoint>().is_err())
                {
                    *incomplete += 1;
                } else if letter.stage.is_transformed == self.is_transformed {
                    window.add(decode(&self.run, letter));
                } else {
                    self.has_other_letters = true;
                }
            }
            let transforms = !self.is_transformed && self.run.outputs.transform.is_some();
            let (is_last, shards) = (window.is_last(), window.into_shards(transforms));
            self.send_window(shards).await?;
            if is_last {
                let routes = std::mem::take(&mut self.routes).into_values();
                return try_join_all(routes.map(Route::end)).await.map(drop);
            }
        }
    }

    /// Opens the shards that an earlier attempt has begun.
    async fn resume(&mut self, progress: StoredProgress) -> Result<(), Stop> {
        let stored = progress.positions.iter().filter_map(|it| {
            let (_, shard) = it.position.key.rsplit_once(':')?;
            Some((Text::from(shard), it))
        });
        let stored: BTreeMap<Text, &StoredPosition> = stored.collect();
        let plan = progress.plan.map(|mut plan| {
            (plan.ends).retain(|shard, _| stored.contains_key(&Text::from(shard.as_str())));
            plan
        });
        self.files = FileLane::start(&self.run, plan);
        for (shard, position) in stored {
            self.open(&shard, Some(position)).await?;
        }
        Ok(())
    }

    async fn open(&mut self, id: &Text, stored: Option<&StoredPosition>) -> Result<(), Stop> {
        let (run, phase) = (&self.run, u8::from(self.is_transformed));
        let target = run.checkpoint_target();
        let key = if target.is_some() {
            key_in_target(id, self.order.id, &phase.to_string())
        } else {
            let (key, lease) = (self.replays.builder.key(id), &self.replays.lease);
            format!("{key}/replay-{phase}#{}", lease.generation)
        };
        let asked = within(
            run.capabilities.timeout,
            run.outputs.target.checkpoint(&key),
        );
        let checkpoint = (asked.await).map_err(|error| Stop::Problem(error.to_string()))?;
        let resume = Resume::of(
            stored,
            1,
            target.map(|target| InTarget { checkpoint, target }),
        );
        (run.journal.ledger()).open(id, TRIM_HORIZON, resume.clone(), stored);
        let shard = ShardHandle {
            id: id.clone(),
            key,
            ask: Arc::default(),
        };
        let (files, transforms) = (self.files.as_ref(), !self.is_transformed);
        let route = Route::start(run, &shard, resume.lanes, files, transforms);
        let bounds = Bounds {
            after: resume.position.map(Checkpoint::after),
            planned: route.planned_end.clone().map(Checkpoint::after),
        };
        self.bounds.insert(id.clone(), bounds);
        self.routes.insert(id.clone(), route);
        Ok(())
    }

    /// Sends to all shards at once, because a shard waits behind a resumed plan until the others have passed it.
    async fn send_window(
        &mut self,
        mut shards: BTreeMap<Text, Vec<Vec<Decoded>>>,
    ) -> Result<(), Stop> {
        for (shard, records) in &shards {
            if !self.routes.contains_key(shard) {
                self.open(shard, None).await?;
            }
            let number =
                |it: &Vec<Decoded>| Some((it.first()?.record.sequence_number.clone(), it.len()));
            let read: Vec<_> = records.iter().filter_map(number).collect();
            let after = read.last().map(|(last, _)| Checkpoint::after(last.clone()));
            let bounds = self.bounds.entry(shard.clone()).or_default();
            bounds.after = bounds.after.take().max(after);
            self.run.journal.ledger().read(shard, read);
        }
        // Then the next attempt knows of each shard whose records the target may have.
        self.run.journal.flush().await?;
        let sends = self.routes.iter_mut().map(|(shard, route)| {
            let records = shards.remove(shard).into_iter().flatten().flatten();
            let records: Vec<Decoded> = records.collect();
            async move {
                route.send(records).await?;
                match route.planned_end {
                    Some(_) => route.caught_up(i64::MIN).await,
                    None => Ok(()),
                }
            }
        });
        let sends: Vec<_> = sends.collect();
        try_join_all(sends).await.map(drop)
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
