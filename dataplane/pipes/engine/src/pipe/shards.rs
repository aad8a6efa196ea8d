//! Starts the shards that this worker has of a pipe, through splits and merges.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use anabranch_client::{Position, StreamStart, select_shards};
use anabranch_pipe_api::pipe_state::{PIPE_POSITIONS, PipeLease, PipeOrigin, WINDOWS};
use anabranch_wire::Text;
use anabranch_wire::shapes::Shard;
use serde_json::Value;
use tokio::sync::{Notify, mpsc};
use tokio::time::{Instant, sleep};
use tokio_util::task::TaskTracker;

use crate::deliver::lane::ShardHandle;
use crate::deliver::route::{FileLane, Route};
use crate::mirror::hash_keys::{CopyPlacement, Sightings};
use crate::mirror::read_failure;
use crate::mirror::resent::{ResentMembers, closed_ranges};
use crate::model::spread::{Layout, open_shards, parents};
use crate::pipe::shard_order::{KnownShards, ShardOrder, has_expired};
use crate::progress::ledger::{InTarget, Resume};
use crate::read::earlier_discards::EarlierDiscards;
use crate::read::expiry::{self, Expiry};
use crate::read::late_copies::LateCopies;
use crate::read::repeats::Twin;
use crate::read::shard_task::ShardTask;
use crate::run::{Run, within};
use crate::state::pipe_state::PipeState;
use crate::state::stored::{AT_TIMESTAMP, Plan, PositionBuilder, StoredPosition, TRIM_HORIZON};
use crate::tasks::Stop;

/// How often the positions of expired shards are removed.
const PRUNE_INTERVAL: Duration = Duration::from_hours(1);
/// How often the positions are read while a shard waits for a parent on another worker.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// How long a target may take to open, and to say what it has.
pub(crate) const OPEN_TIMEOUT: Duration = Duration::from_mins(2);

/// The place of this worker in the layout of a pipe.
#[derive(Clone, Debug)]
pub(crate) struct Membership {
    /// The index of its share. The owner has 0.
    pub(crate) share: usize,
    /// Notified when the layout has new shards.
    pub(crate) changed: Arc<Notify>,
}

/// Decides when the shards of one run start, and follows them to their ends.
pub(crate) struct Shards {
    run: Arc<Run>,
    state: PipeState,
    builder: PositionBuilder,
    lease: PipeLease,
    /// `None` if this worker has all shards.
    membership: Option<Membership>,
    layout: Option<Layout>,
    start: StreamStart,
    order: ShardOrder,
    /// Finished shards of this worker that have a position.
    prunable: BTreeSet<String>,
    /// The shards that had a position when the pipe started here, or that have expired without one and are counted.
    opened_before: BTreeSet<String>,
    /// Whether a shard may become ready without a signal.
    polls: bool,
    files: Option<FileLane>,
    /// Only a mirror adds to them.
    sightings: Arc<Sightings>,
    twin: Option<Arc<Twin>>,
    /// Those of the shards that have not started.
    discarded: BTreeMap<Text, EarlierDiscards>,
    /// The shards that have started, and have not looked for expired records yet.
    first_checks: TaskTracker,
    /// The task of a shard sends its ID when it has finished the shard.
    ended_sender: mpsc::UnboundedSender<Text>,
    ended: mpsc::UnboundedReceiver<Text>,
}

/// A shard whose position is known.
struct Ready {
    shard: ShardHandle,
    resume: Resume,
    position: Position,
    expiry: Option<Expiry>,
    resent: Option<ResentMembers>,
    placement: Option<CopyPlacement>,
    late_copies: LateCopies,
}

impl Shards {
    pub(crate) fn new(
        run: Arc<Run>,
        state: PipeState,
        builder: PositionBuilder,
        lease: PipeLease,
        start: Position,
        membership: Option<Membership>,
    ) -> Self {
        let (ended_sender, ended) = mpsc::unbounded_channel();
        Self {
            start: StreamStart::new(&run.pipe().stream, start),
            run,
            state,
            builder,
            lease,
            membership,
            layout: None,
            order: ShardOrder::default(),
            prunable: BTreeSet::new(),
            opened_before: BTreeSet::new(),
            polls: false,
            files: None,
            sightings: Arc::default(),
            twin: None,
            discarded: BTreeMap::new(),
            first_checks: TaskTracker::new(),
            ended_sender,
            ended,
        }
    }

    /// Continues where the last workers have stopped.
    pub(crate) async fn resume(&mut self) -> Result<(), Stop> {
        let progress = self.state.progress(&self.builder.pipe).await?;
        self.discarded =
            EarlierDiscards::load(&self.run, &self.state, &self.builder.stream).await?;
        self.twin = Twin::find(&self.run, &self.state).await?.map(Arc::new);
        let listed = self.list().await?;
        let has_positions = !progress.positions.is_empty();
        let opened = progress
            .positions
            .iter()
            .filter_map(|position| self.shard_of(position));
        self.opened_before = opened.collect();
        let stored = self.without_leftovers(progress.positions, &listed);

        let is_current = self.run.writes_files() && !(has_positions && stored.is_empty());
        // All shards of a plan are with one worker.
        let plan = progress
            .plan
            .filter(|plan| plan.ends.keys().all(|shard| self.is_mine(shard)));
        let plan = self.run.journal.ledger().take_over(plan, is_current);

        // No shard starts until the positions of all were read.
        let ready = self.prepare(&listed, stored, plan.as_ref()).await?;
        if self.is_newer_than(&listed) {
            let problem = "the stream does not list its newest shards yet";
            return Err(Stop::Problem(problem.to_owned()));
        }
        // The planned records of other shards have expired.
        let plan = plan.map(|mut plan| {
            plan.ends
                .retain(|shard, _| ready.iter().any(|ready| ready.shard.id == shard.as_str()));
            plan
        });

        // From now on, the pipe is a consumer with a lag.
        self.run.journal.flush().await?;
        self.files = FileLane::start(&self.run, plan);
        self.read(ready);
        Ok(())
    }

    /// Waits until the records that expired before this run are in the stored counts. They are not part of the lag, so until
    /// then the pipe would seem to have missed nothing.
    pub(crate) fn counted_expired(&self) -> impl Future<Output = Result<(), Stop>> + use<> {
        let run = Arc::clone(&self.run);
        let first_checks = self.first_checks.clone();
        async move {
            first_checks.close();
            first_checks.wait().await;
            run.journal.flush().await
        }
    }

    /// Starts the children of the shards that end.
    pub(crate) async fn follow(mut self) -> Result<(), Stop> {
        let changed = self
            .membership
            .as_ref()
            .map(|member| Arc::clone(&member.changed))
            .unwrap_or_default();
        let mut pruned = Instant::now();
        loop {
            let mut ended = Vec::new();
            let pause = if self.polls {
                POLL_INTERVAL
            } else {
                PRUNE_INTERVAL
            };
            let is_due = tokio::select! {
                biased;
                _ = self.ended.recv_many(&mut ended, usize::MAX) => true,
                () = changed.notified() => true,
                () = sleep(pause) => self.polls,
            };

            self.end(&ended).await?;
            if is_due {
                let listed = self.list().await?;
                let progress = self.state.progress(&self.builder.pipe).await?;
                let stored = progress
                    .positions
                    .into_iter()
                    .filter_map(|position| Some((self.shard_of(&position)?, position)))
                    .collect();
                let ready = self.prepare(&listed, stored, None).await?;
                self.read(ready);
            }

            if pruned.elapsed() >= PRUNE_INTERVAL {
                pruned = Instant::now();
                // If the list fails, the next interval tries again.
                let listed = self
                    .run
                    .services
                    .shards(&self.run.pipe().stream)
                    .await
                    .unwrap_or_default();
                let expired = self
                    .prunable
                    .extract_if(.., |shard| has_expired(shard, &listed));
                for shard in expired.collect::<Vec<_>>() {
                    self.remove(&self.builder.key(&shard));
                }
            }
        }
    }

    async fn end(&mut self, shards: &[Text]) -> Result<(), Stop> {
        for shard in shards {
            if !self.run.journal.ledger().end(shard) {
                let problem = format!("{shard} has ended with unfinished records");
                return Err(Stop::Problem(problem));
            }
            self.order.finish(shard);
            self.prunable.insert(shard.to_string());
        }
        // The ends are stored before the children start, whose lag counts only from then on.
        self.run.journal.flush().await
    }

    /// Lists the shards, and gives each a worker.
    async fn list(&mut self) -> Result<Vec<Shard>, Stop> {
        let pipe = self.run.pipe();
        let listing = self.run.services.shards(&pipe.stream).await;
        let listed = listing.map_err(|error| read_failure(pipe, error))?;
        if pipe.source.is_some() {
            // Without a load, the pipe stays on one worker, which so knows how far all shards are copied.
            return Ok(listed);
        }
        let mut counts = vec![open_shards(&listed).len()];
        if self.membership.is_some() {
            let PositionBuilder { pipe, stream, .. } = &self.builder;
            let layout = self.state.extend_layout(pipe, &self.lease, stream, &listed);
            let layout = self.layout.insert(layout.await?.ok_or(Stop::Reassigned)?);
            counts = layout.open_shards(&listed);
        }
        self.run.report.listed(counts, self.run.writes_files());
        Ok(listed)
    }

    /// Whether this worker has a shard. The owner cleans up a shard that had expired before any worker got it.
    fn is_mine(&self, shard: &str) -> bool {
        let spread = self.membership.as_ref().zip(self.layout.as_ref());
        spread.is_none_or(|(me, layout)| layout.share_of_shard(shard).unwrap_or(0) == me.share)
    }

    fn is_newer_than(&self, listed: &[Shard]) -> bool {
        let layout = self.layout.as_ref();
        self.order.is_newer_than(listed)
            || layout.is_some_and(|layout| layout.is_newer_than(listed))
    }

    /// The shard of a position. `None` if the position is in another stream.
    fn shard_of(&self, position: &StoredPosition) -> Option<String> {
        let (stream, shard) = position.position.key.rsplit_once(':')?;
        (stream == self.builder.stream).then(|| shard.to_owned())
    }

    /// Keeps the positions in this stream, and removes those of expired shards and of deleted streams with its name.
    fn without_leftovers(
        &self,
        positions: Vec<StoredPosition>,
        listed: &[Shard],
    ) -> BTreeMap<String, StoredPosition> {
        let without_time = |stream: &str| stream.rsplit_once(':').map(|(name, _)| name.to_owned());
        let name = without_time(&self.builder.stream);
        let mut stored = BTreeMap::new();
        for position in positions {
            let key = position.position.key.clone();
            let (stream, shard) = key.rsplit_once(':').unwrap_or_default();
            let is_mine = self.is_mine(shard);
            if stream == self.builder.stream && !(is_mine && has_expired(shard, listed)) {
                stored.insert(shard.to_owned(), position);
            } else if is_mine && without_time(stream) == name {
                if stream == self.builder.stream && !position.is_ended() {
                    self.note_expired(shard);
                }
                self.remove(&key);
            }
        }
        stored
    }

    fn note_expired(&self, shard: &str) {
        self.run.journal.ledger().expire_shard();
        self.run.report.expired(&self.builder.pipe, shard, None);
    }

    /// Removes the entries for the shard with this lease key.
    fn remove(&self, key: &str) {
        let pipe = &self.builder.pipe;
        let generation = self.lease.generation;
        let mut ledger = self.run.journal.ledger();
        ledger.set(format!("{PIPE_POSITIONS}{pipe}/{key}"), Value::Null);
        ledger.set(format!("{WINDOWS}{pipe}/{key}#{generation}"), Value::Null);
    }

    /// Finds the shards of this worker that can start, and where they continue.
    async fn prepare(
        &mut self,
        listed: &[Shard],
        stored: BTreeMap<String, StoredPosition>,
        plan: Option<&Plan>,
    ) -> Result<Vec<Ready>, Stop> {
        let selected = select_shards(self.start.position(), listed).into_iter();
        let known = KnownShards {
            selected: selected
                .map(|shard| (shard.shard_id.clone(), shard))
                .collect(),
            stored,
        };
        let mut ready = Vec::new();
        let mut is_waiting = false;
        let origin = self.origin().await?;
        let stream = self.builder.stream.clone();
        let first = |shard: &str| origin.as_ref()?.first(&stream, shard);
        let is_mirror = self.run.pipe().source.is_some();
        let closed = is_mirror.then(|| closed_ranges(listed));

        // Parents come first in the order of IDs.
        for (id, listing) in &known.selected {
            let is_mine = self.is_mine(id);
            let stored = known.stored.get(id);
            if self.order.has_started(id) {
                continue;
            }

            // A plan without `paths` can have a merged shard before its parent. Its files need the same records again.
            let is_planned =
                plan.is_some_and(|plan| plan.paths.is_none() && plan.ends.contains_key(id));
            if !is_planned && !self.order.is_ready(listing, &known) {
                is_waiting |= is_mine;
                continue;
            }
            if !is_mine && !stored.is_some_and(StoredPosition::is_ended) {
                continue;
            }

            let shard = ShardHandle {
                key: format!("{}#{}", self.builder.key(id), self.lease.generation),
                id: Text::from(id.as_str()),
                ask: Arc::default(),
            };
            let in_target = self.in_target(&shard).await?;
            let resume = Resume::of(stored, self.run.pipe().parallelism, in_target);
            if resume.is_ended {
                self.order.finish(id);
                self.prunable.extend(is_mine.then(|| id.clone()));
            } else if is_mine {
                self.order.start(id);
                for parent in parents(listing).filter(|_| stored.is_none()) {
                    let was_opened = self.opened_before.contains(parent)
                        || known.stored.contains_key(parent)
                        || self.order.has_started(parent);
                    if !was_opened && has_expired(parent, listed) && first(parent).is_some() {
                        self.note_expired(parent);
                        self.opened_before.insert(parent.to_owned());
                    }
                }
                let expiry =
                    Expiry::new(listing, first(id)).filter(|_| self.run.services.has_ordinals());
                let resent = closed.clone().and_then(|it| ResentMembers::of(listing, it));
                let position = self.open(&shard, &resume, stored, expiry.as_ref()).await?;
                ready.push(Ready {
                    late_copies: LateCopies::new(listing, &position, self.twin.clone()),
                    shard,
                    resume,
                    position,
                    expiry,
                    resent,
                    placement: CopyPlacement::of(listing, &self.sightings).filter(|_| is_mirror),
                });
            }
        }
        self.polls = (is_waiting && self.layout.is_some()) || self.is_newer_than(listed);
        if !self.polls {
            self.run.journal.ledger().opened_all();
        }
        Ok(ready)
    }

    async fn origin(&self) -> Result<Option<PipeOrigin>, Stop> {
        Ok(expiry::load(&self.state, self.run.pipe(), &self.lease).await?)
    }

    /// Asks a target that stores checkpoints how far it has a shard.
    async fn in_target(&self, shard: &ShardHandle) -> Result<Option<InTarget>, Stop> {
        let Some(target) = self.run.checkpoint_target() else {
            return Ok(None);
        };
        let asking = self.run.outputs.target.checkpoint(&shard.key);
        let checkpoint = within(OPEN_TIMEOUT, asking)
            .await
            .map_err(|error| Stop::Problem(error.to_string()))?;
        Ok(Some(InTarget { checkpoint, target }))
    }

    /// Adds a shard to the ledger, and returns where it continues.
    async fn open(
        &self,
        shard: &ShardHandle,
        resume: &Resume,
        stored: Option<&StoredPosition>,
        expiry: Option<&Expiry>,
    ) -> Result<Position, Stop> {
        let position = match resume.floor() {
            Some(floor) if floor.within.is_some() => {
                Position::At(floor.sequence_number.to_string())
            }
            Some(floor) => Position::After(floor.sequence_number.to_string()),
            None => {
                let start = self.run.services.start_in(&self.start, &shard.id).await;
                start.map_err(|error| read_failure(self.run.pipe(), error))?
            }
        };

        let start = match self.start.position() {
            Position::TrimHorizon => TRIM_HORIZON,
            _ => AT_TIMESTAMP,
        };
        self.run
            .journal
            .ledger()
            .open(&shard.id, start, resume.clone(), stored);
        let expected = expiry.and_then(|expiry| expiry.expected(&position));
        self.run.journal.ledger().expect(&shard.id, expected);
        Ok(position)
    }

    /// Starts the tasks that read the shards.
    fn read(&mut self, ready: Vec<Ready>) {
        let run = &self.run;
        for ready in ready {
            let files = self.files.as_ref();
            let id = ready.shard.id.clone();
            let task = ShardTask {
                route: Route::start(run, &ready.shard, ready.resume.lanes, files),
                run: Arc::clone(run),
                shard: ready.shard,
                position: ready.position,
                expiry: ready.expiry,
                first_check: Some(self.first_checks.token()),
                resent: ready.resent,
                placement: ready.placement,
                late_copies: ready.late_copies,
                serial: 0,
                discarded: self.discarded.remove(&id).unwrap_or_default(),
                place: run.report.new_place(),
            };
            let ended = self.ended_sender.clone();
            run.tasks.spawn(async move {
                task.run().await?;
                ended.send(id).map_err(|_| Stop::Stopped)
            });
        }
    }
}
