//! What only a mirror does beside its shards: it makes sure that its source is still the same stream and that its target fits and
//! still has the copies, and reports how far it has copied.

pub(crate) mod creation;
mod description;
pub(crate) mod hash_keys;
pub(crate) mod origins;
pub(crate) mod own_stream;
mod pace;
pub(crate) mod positions;
pub(crate) mod quota;
pub(crate) mod resent;
pub(crate) mod returned_copies;
pub(crate) mod settings;
pub(crate) mod source_reader;
mod target;

use std::sync::Arc;
use std::time::Duration;

use anabranch_client::{CallError, Position};
use anabranch_crds::DesiredPipe;
use anabranch_pipes_targets::source_problem;
use anabranch_wire::Text;
use anabranch_wire::shapes::StreamDescriptionSummary;
use tokio::time::sleep;

use self::description::Landmark;
pub(crate) use self::description::SourceDescription;
use self::quota::Account;
use self::target::check_target;
pub(crate) use self::target::identify_target;
use crate::model::spread::open_shards;
use crate::model::witnesses::Witnesses;
use crate::run::Run;
use crate::status::report::{Cause, SourceFacts, WAITING_FOR_SOURCE};
use crate::tasks::Stop;

/// The pause between two checks. It is no whole number of seconds, so that the `Date` headers of the checks narrow the time of
/// the source.
const CHECK_INTERVAL: Duration = Duration::from_millis(2_120);
/// The shortest pause for each shard of the target that has a witness. That limits the lookups of an idle mirror.
const PAUSE_PER_SHARD: Duration = Duration::from_millis(5);
const CHECK_INTERVAL_MAX: Duration = Duration::from_secs(10);

/// Why a pipe stops after a call to the server of the stream that it reads.
pub(crate) fn read_failure(pipe: &DesiredPipe, error: CallError) -> Stop {
    if pipe.source.is_none() {
        return error.into();
    }
    let problem = source_problem(&pipe.stream, &error);
    Stop::Problem(format!("{WAITING_FOR_SOURCE}: {problem}"))
}

fn check_interval(run: &Run) -> Duration {
    let shards = u32::try_from(run.report.witnesses.lock().shard_count()).unwrap_or(u32::MAX);
    (PAUSE_PER_SHARD * shards).clamp(CHECK_INTERVAL, CHECK_INTERVAL_MAX)
}

/// Why the copied time does not move on.
struct FailedCheck {
    cause: Cause,
    problem: String,
}

/// Watches the source and the target of one run.
pub(crate) struct SourceWatch {
    run: Arc<Run>,
    source: Arc<SourceDescription>,
    /// From the last list of shards that was of the stream that the run reads.
    landmark: Option<Landmark>,
    /// The time from which the pipe reads all shards.
    start: i64,
    /// The witnesses after the last check.
    stored: Witnesses,
}

impl SourceWatch {
    /// Reports what the source has lost since the last run. That has to come before this run moves the copied time on.
    pub(crate) fn new(
        run: &Arc<Run>,
        quota: Arc<Account>,
        summary: StreamDescriptionSummary,
        start: &Position,
    ) -> Self {
        let watch = Self {
            run: Arc::clone(run),
            source: Arc::new(SourceDescription::new(run, quota, summary)),
            landmark: None,
            start: match start.in_shard("") {
                // A sequence number has its time in whole seconds.
                Position::Time(time) if start.shard().is_some() => time.as_millis() + 1_000,
                Position::Time(time) => time.as_millis(),
                _ => 0,
            },
            stored: Witnesses::default(),
        };
        watch.report(None);
        watch
    }

    pub(crate) fn description(&self) -> Arc<SourceDescription> {
        Arc::clone(&self.source)
    }

    pub(crate) async fn run(mut self) -> Result<(), Stop> {
        let run = Arc::clone(&self.run);
        run.tasks.spawn(Arc::clone(&self.source).follow());
        // The run has just described its source. If this list fails, the first check describes it again.
        let listing = run.services.shards(&run.pipe().stream);
        let listed = run.tasks.unless_stopped(listing).await?;
        self.landmark = Landmark::of(&listed.unwrap_or_default());

        let place = run.report.new_place();
        let mut has_failed = false;
        loop {
            run.tasks
                .unless_stopped(sleep(check_interval(&run)))
                .await?;
            let failure = run.tasks.unless_stopped(self.check()).await??;
            match &failure {
                None => run.report.clear(place),
                Some(FailedCheck { cause, problem }) if has_failed => {
                    run.report.trouble(place, cause.clone(), problem);
                }
                Some(_) => {}
            }
            has_failed = failure.is_some();
        }
    }

    /// Moves the copied time on, if the source and the target can be checked.
    async fn check(&mut self) -> Result<Option<FailedCheck>, Stop> {
        let run = Arc::clone(&self.run);
        let arn = &run.pipe().stream;
        let listed_at = self.list_shards().await?;
        // Some servers apply an iterator to a later stream of the same name. So no time counts after that of the list, which was
        // still of the same stream.
        let finished_until = run.journal.ledger().finished_until();
        if listed_at.is_ok() {
            // Without a later record, only the next run sees what a purge has taken.
            run.check_purge().await?;
        }
        let checked = check_target(&run, &self.source.last()).await;
        self.store_witnesses().await?;
        if let Ok(listed_at) = listed_at {
            let copied_until = finished_until.min(Some(listed_at));
            self.report(copied_until.filter(|_| checked.is_ok()));
        }
        if let Err(error) = listed_at {
            return Ok(Some(FailedCheck {
                cause: Cause::Source,
                problem: source_problem(arn, &error),
            }));
        }
        Ok(checked.err().map(|error| FailedCheck {
            cause: Cause::Target,
            problem: format!("cannot check that the target still has its copies: {error}"),
        }))
    }

    /// Stores the witnesses before the time that they prove. A loss changes them without moving a position.
    async fn store_witnesses(&mut self) -> Result<(), Stop> {
        let present = self.run.report.witnesses.lock().clone();
        if present != self.stored {
            self.run.journal.confirm_lease().await?;
            self.stored = present;
        }
        Ok(())
    }

    /// Lets the empty responses of the open shards count up to now, and returns that time. Stops the run if the source is another
    /// stream.
    async fn list_shards(&mut self) -> Result<Result<i64, CallError>, Stop> {
        let run = &self.run;
        let asked = run.services.server_now();
        let listed = match run.services.shards(&run.pipe().stream).await {
            Ok(listed) => listed,
            Err(error) => return Ok(Err(error)),
        };
        let is_same = self.landmark.as_ref().is_some_and(|it| it.is_in(&listed));
        if !is_same && let Err(error) = self.source.confirm().await? {
            return Ok(Err(error));
        }
        self.landmark = Landmark::of(&listed);
        for shard in open_shards(&listed) {
            run.journal.ledger().was_open_at(&Text::from(shard), asked);
        }
        Ok(Ok(asked))
    }

    fn report(&self, copied_until: Option<i64>) {
        let source = self.source.last();
        let facts = SourceFacts {
            now: self.run.services.server_now(),
            created: source.stream_creation_timestamp.as_millis(),
            origin_id: source.origin_id,
            retention_hours: source.retention_period_hours.into(),
            start: self.start,
            copied_until,
        };
        self.run.report.saw_source(&self.run.source.pipe, facts);
    }
}
