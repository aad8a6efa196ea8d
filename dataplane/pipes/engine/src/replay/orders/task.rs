//! Delivers the dead letters of a pipe again, to its own target and beside its other records.
//!
//! A replay stores positions and plans as the pipe does, so an interrupted one continues, with the guarantee of the target.
//! The records of a key keep their order, also across a reshard.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use anabranch_crds::desired_pipe::Target as Spec;
use anabranch_pipe_api::dead_letters::{SKIPPED_MAX, Selection, is_discard_id};
use anabranch_pipe_api::pipe_state::PipeEntries;
use anabranch_pipes_records::{Checkpoint, RunKind};
use anabranch_wire::Text;
use futures_util::future::try_join_all;
use futures_util::stream::{BoxStream, iter};
use futures_util::{StreamExt as _, TryStreamExt as _};
use serde_json::{Value, json};
use tokio::time::sleep;

use super::Replays;
use super::state::below;
use super::window::{Bounds, Shards, Window, remove, waves};
use crate::dead_letters::DeadLetter;
use crate::deliver::lane::ShardHandle;
use crate::deliver::route::{FileLane, Route};
use crate::model::intake::Decoded;
use crate::progress::journal::{Counter, Journal, Owner, STORE_INTERVAL};
use crate::progress::ledger::{InTarget, Ledger, ReadRecord, Resume};
use crate::replay::discards::{Discards, RecordPlace};
use crate::run::Run;
use crate::run::standby_gate::StandbyGate;
use crate::state::pipe_state::{StoredProgress, TOTALS};
use crate::state::replay_history::{GENERATION, key_in_target};
use crate::state::stored::{ReplayOrder, ReplayResult, StoredPosition, TRIM_HORIZON};
use crate::tasks::{Stop, Tasks};

/// The memory of the records that one read of the dead letters keeps.
const WINDOW_BYTES_MAX: usize = 32 << 20;
/// How long a stop waits for batches that are being sent. The pipe waits a little longer for the replay.
const STOP_TIMEOUT: Duration = Duration::from_secs(4);
/// The entry with the numbers of delivered and rejected records.
const COUNTS: &str = "counts";
/// No dead letter is further ahead of this worker's clock, in milliseconds.
const CLOCK_MARGIN: i64 = 3_600_000;

/// Reads the dead letters window by window, and gives their records to the lanes.
struct Replayer<'a> {
    replays: &'a Replays,
    order: &'a ReplayOrder,
    run: Arc<Run>,
    files: Option<FileLane>,
    routes: BTreeMap<Text, Route>,
    bounds: BTreeMap<Text, Bounds>,
    /// The shards whose records of an earlier window may be on their way.
    carried: BTreeSet<Text>,
}

/// Runs a replay beside the `live` run of its pipe, or continues the replay.
pub(super) async fn replay(
    replays: &Replays,
    live: &Arc<Run>,
    order: &ReplayOrder,
) -> Result<ReplayResult, Stop> {
    let mut result = ReplayResult::default();
    match check(live, order) {
        Ok(()) => match attempt(replays, live, order, &mut result).await {
            Err(Stop::Problem(problem)) => {
                result.error = Some(live.report.without_secrets(&problem));
                result.can_continue = true;
            }
            other => other?,
        },
        Err(problem) => {
            result.error = Some(problem.to_owned());
            // An earlier attempt may have delivered records.
            result.can_continue = order.attempt > 0;
        }
    }
    Ok(result)
}

/// Runs the replay with tasks and a journal of its own, and notes its counts in `result`.
async fn attempt(
    replays: &Replays,
    live: &Arc<Run>,
    order: &ReplayOrder,
    result: &mut ReplayResult,
) -> Result<(), Stop> {
    let state = below(replays.prefix(order), &replays.state);
    let owner = Owner {
        state: state.clone(),
        pipe: replays.builder.pipe.clone(),
        lease: replays.lease.clone(),
        share: None,
    };
    // A write of the last attempt may still be on its way, with the same lease.
    let mut revision = Value::Null;
    owner.write(&mut revision, None, PipeEntries::new()).await?;

    let totals = state.totals(&replays.builder.pipe).await?;
    live.report.add_stored(&totals);
    let progress = state.progress(&replays.builder.pipe).await?;
    let counts = state.entry(COUNTS).await?.map(serde_json::from_value);
    let [delivered, rejected]: [u64; 2] = counts.and_then(Result::ok).unwrap_or_default();
    result.was_interrupted = !progress.positions.is_empty();
    let mut ledger = Ledger::of_replay(replays.builder.clone(), progress.plan.clone());
    ledger.set(GENERATION.to_owned(), json!(replays.lease.generation));
    // In the entry of the pipe's own journal, a slow write could replace higher counts.
    let counter = Counter {
        report: Arc::clone(&live.report),
        key: format!("{TOTALS}{}/0/replay", replays.builder.pipe),
    };

    let tasks = Tasks::new(&live.tasks.stop);
    let _aborts = tasks.abort.clone().drop_guard();
    let run = Arc::new(Run {
        configured: Arc::clone(&live.configured),
        source: live.source.clone(),
        services: Arc::clone(&live.services),
        budget: Arc::clone(&live.budget),
        report: Arc::clone(&live.report),
        outputs: live.outputs.clone(),
        capabilities: live.capabilities,
        intake: Arc::clone(&live.intake),
        journal: Arc::new(Journal::new(owner, ledger, counter, revision).beside(&live.journal)),
        tasks: Arc::clone(&tasks),
        kind: RunKind::Replay,
        delivered: AtomicU64::new(delivered),
        given_up: AtomicU64::new(rejected),
        standby_gate: StandbyGate::default(),
        purges: Arc::clone(&live.purges),
        other_sites: None,
    });
    tasks.spawn(store_periodically(Arc::clone(&run)));

    let mut replayer = Replayer {
        replays,
        order,
        run: Arc::clone(&run),
        files: None,
        routes: BTreeMap::new(),
        bounds: BTreeMap::new(),
        carried: BTreeSet::new(),
    };
    let sending = replayer.send(progress, result);
    let sent = tasks
        .unless_stopped(sending)
        .await
        .flatten()
        .map_err(|error| {
            tasks.fail(error);
            tasks.take_failure().unwrap_or(Stop::Stopped)
        });

    tasks.stop.cancel();
    tasks.shut_down(STOP_TIMEOUT).await;
    result.delivered = run.delivered.load(Relaxed);
    result.rejected = run.given_up.load(Relaxed);
    sent.and(store(&run).await)
}

/// Fails if the dead letters of the pipe cannot be replayed.
fn check(run: &Run, order: &ReplayOrder) -> Result<(), &'static str> {
    if matches!(&run.pipe().target, Spec::Function(function) if function.window().is_some()) {
        return Err(
            "the windows of these records have ended: process the stream again with `anabranch pipe move`",
        );
    }
    if run.pipe().target.upserts() && !order.overwrites {
        return Err(
            "with `upsert`, a dead letter replaces what later records of its key have written or deleted: add --overwrite, or \
             process the stream again with `anabranch pipe move`",
        );
    }
    Ok(())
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

impl Replayer<'_> {
    async fn send(
        &mut self,
        progress: StoredProgress,
        result: &mut ReplayResult,
    ) -> Result<(), Stop> {
        self.resume(progress).await?;
        let discards = self
            .discards(self.order.times().start)
            .await
            .map_err(Stop::Problem)?;
        let mut is_first_read = true;
        let mut start = None;
        loop {
            let mut unreadable = 0;
            let mut window = Window::new(&self.bounds, WINDOW_BYTES_MAX);
            result.incomplete = 0;
            let mut missing = match &self.order.letters {
                Some(Selection::Only(ids)) => Some(ids.clone()),
                _ => None,
            };
            // Chosen dead letters are looked for in each read. Otherwise discarded records are read only once, because they are in order.
            let is_ordered = missing.is_none();
            let mut letters =
                self.read(&discards, self.order.times(), start.filter(|_| is_ordered));
            while let Some(letter) = letters.try_next().await.map_err(Stop::Problem)? {
                let is_beyond = |record| window.ends_before(record);
                if is_ordered && is_discard_id(&letter.id) && letter.records.iter().all(is_beyond) {
                    break;
                }
                if !self.order.selects(&letter.id) {
                    continue;
                }
                let is_last = missing
                    .as_mut()
                    .is_some_and(|ids| ids.remove(&letter.id) && ids.is_empty());
                let mut numbers = letter.records.iter().map(|record| &record.sequence_number);
                if letter.records.is_empty()
                    || numbers.any(|number| number.parse::<Checkpoint>().is_err())
                {
                    result.incomplete += 1;
                    if result.skipped.len() <= SKIPPED_MAX {
                        result.skipped.insert(letter.id);
                    }
                } else {
                    window.add(decode(&self.run, letter, &mut unreadable).await);
                }
                if is_last {
                    break;
                }
            }
            drop(letters);
            result.not_found = missing.unwrap_or_default();
            // Each window reads all dead letters, so only the first one counts the unreadable records.
            if std::mem::take(&mut is_first_read) {
                self.run.report.skipped.unreadable.add(unreadable);
            }

            start = window.next_start();
            let mut shards = window.into_shards(self.run.outputs.transform.is_some());
            if self.order.attempt > 0 && self.run.checkpoint_target().is_some() {
                self.remove_later_letters(&discards, &mut shards).await?;
            }
            let next = start.as_ref().map(|start| &start.shard);
            self.send_window(shards, next).await?;
            if next.is_none() {
                return Ok(());
            }
        }
    }

    async fn discards(&self, since: i64) -> Result<Discards, String> {
        let run = &self.run;
        Discards::load(
            &self.replays.state,
            run.pipe(),
            &run.services,
            &run.intake,
            since,
        )
        .await
    }

    /// The dead letters of a time in `onFailure`, and then the discarded records from `start` on.
    fn read<'a>(
        &self,
        discards: &'a Discards,
        time: Range<i64>,
        start: Option<RecordPlace>,
    ) -> BoxStream<'a, Result<DeadLetter, String>> {
        let pipe = self.run.pipe();
        // A destination without payloads has nothing to replay but the error that says so.
        let destination = self.run.outputs.dead_letters.as_ref();
        let destination = destination.filter(|_| pipe.has_failure_payload || discards.is_empty());
        let stored = destination.map(|letters| letters.read(&pipe.name, time.clone()));
        let discarded = discards.read(&time, start).map_ok(|found| found.letter);
        iter(stored).flatten().chain(discarded).boxed()
    }

    /// Removes the records that have a newer dead letter, which belongs to a later replay. After a failover, a replay gets to records
    /// again that it had rejected.
    async fn remove_later_letters(
        &self,
        discards: &Discards,
        shards: &mut Shards,
    ) -> Result<(), Stop> {
        let time = self.order.until..self.run.services.now() + CLOCK_MARGIN;
        let mut letters = self.read(discards, time, None);
        while let Some(letter) = letters.try_next().await.map_err(Stop::Problem)? {
            remove(shards, &decode(&self.run, letter, &mut 0).await);
        }
        Ok(())
    }

    /// Opens the shards that an earlier attempt has begun.
    async fn resume(&mut self, progress: StoredProgress) -> Result<(), Stop> {
        let stored: BTreeMap<Text, &StoredPosition> = progress
            .positions
            .iter()
            .filter_map(|position| {
                let (_, shard) = position.position.key.rsplit_once(':')?;
                Some((Text::from(shard), position))
            })
            .collect();
        let plan = progress.plan.map(|mut plan| {
            plan.ends
                .retain(|shard, _| stored.contains_key(&Text::from(shard.as_str())));
            plan
        });
        self.files = FileLane::start(&self.run, plan);
        for (shard, position) in stored {
            self.open(&shard, Some(position)).await?;
        }
        Ok(())
    }

    async fn open(&mut self, id: &Text, stored: Option<&StoredPosition>) -> Result<(), Stop> {
        let run = &self.run;
        let target = run.checkpoint_target();
        let key = if target.is_some() {
            key_in_target(id, self.order.id)
        } else {
            let key = self.replays.builder.key(id);
            let lease = &self.replays.lease;
            format!("{key}/replay#{}", lease.generation)
        };

        let checkpoint = run
            .wait_for_target(|| run.outputs.target.checkpoint(&key))
            .await?;
        let resume = Resume::of(
            stored,
            1,
            target.map(|target| InTarget { checkpoint, target }),
        );
        run.journal
            .ledger()
            .open(id, TRIM_HORIZON, resume.clone(), stored);

        let shard = ShardHandle {
            id: id.clone(),
            key,
            ask: Arc::default(),
        };
        let route = Route::start(run, &shard, resume.lanes, self.files.as_ref());
        let bounds = Bounds {
            after: resume.position.map(Checkpoint::after),
            planned: route.planned_end.clone().map(Checkpoint::after),
            is_ended: false,
        };
        self.bounds.insert(id.clone(), bounds);
        self.routes.insert(id.clone(), route);
        Ok(())
    }

    /// Sends one window. Ends the shards before `next`, which is the first shard with records in a later window.
    async fn send_window(&mut self, mut shards: Shards, next: Option<&Text>) -> Result<(), Stop> {
        for (shard, records) in &shards {
            if !self.routes.contains_key(shard) {
                self.open(shard, None).await?;
            }
            let bounds = self.bounds.entry(shard.clone()).or_default();
            bounds.after = bounds.after.take().max(records.keys().last().cloned());
            let read = records.iter().map(|(after, user_records)| ReadRecord {
                sequence_number: after.sequence_number.clone(),
                user_records: user_records.len(),
            });
            self.run.journal.ledger().read(shard, read.collect());
        }
        // After this write, the next attempt knows each shard whose records the target may have.
        self.run.journal.flush().await?;
        for shard in self.routes.keys() {
            shards.entry(shard.clone()).or_default();
        }

        let planned = self
            .routes
            .iter()
            .rfind(|(_, route)| route.planned_end.is_some());
        for wave in waves(&shards, &self.carried, planned.map(|(shard, _)| shard)) {
            self.send_wave(&wave, &mut shards).await?;
            let mut ends = Vec::new();
            for shard in wave
                .iter()
                .filter(|shard| next.is_none_or(|next| *shard < next))
            {
                self.carried.remove(shard);
                self.bounds.entry(shard.clone()).or_default().is_ended = true;
                ends.extend(self.routes.remove(shard).map(Route::end));
            }
            try_join_all(ends).await?;
        }
        Ok(())
    }

    /// Sends to all shards at once, because a shard waits behind a resumed plan until the others have passed it.
    async fn send_wave(&mut self, wave: &BTreeSet<Text>, shards: &mut Shards) -> Result<(), Stop> {
        let mut sends = Vec::new();
        for (shard, route) in self
            .routes
            .iter_mut()
            .filter(|(shard, _)| wave.contains(*shard))
        {
            let records: Vec<Decoded> = shards
                .remove(shard)
                .unwrap_or_default()
                .into_values()
                .flatten()
                .collect();
            if !records.is_empty() {
                self.carried.insert(shard.clone());
            }
            sends.push(async move {
                route.send(records).await?;
                match route.planned_end {
                    Some(_) => route.caught_up(i64::MIN).await,
                    None => Ok(()),
                }
            });
        }
        try_join_all(sends).await.map(drop)
    }
}

/// The user records of a dead letter. The steps that the letter has not been through are done now.
async fn decode(run: &Run, letter: DeadLetter, unreadable: &mut u64) -> Vec<Decoded> {
    let DeadLetter { records, stage, .. } = letter;
    for record in records.iter().filter(|_| !stage.is_decoded) {
        // A replay waits for no schema. It rejects the record again.
        let _ = run.intake.fetch_schemas(&record.data).await;
    }
    let mut decoded: Vec<Decoded> = records
        .into_iter()
        .flat_map(|record| {
            if stage.is_decoded {
                vec![record.into()]
            } else if stage.is_transformed {
                let folder_values = record.folder_values.as_ref();
                run.intake
                    .split_transformed(&record, record.data.clone(), folder_values)
            } else {
                run.intake.split_again(&record, unreadable)
            }
        })
        .collect();
    for Decoded { record, .. } in &mut decoded {
        record.is_transformed = stage.is_transformed;
        record.has_base64 = !stage.is_transformed && run.intake.writes_base64();
    }
    decoded
}
