//! What only a mirror does beside its shards: it makes sure that its source and its target are still the same streams, and
//! reports how far it has copied.

use std::sync::Arc;
use std::time::Duration;

use anabranch_client::{CallError, Position};
use anabranch_crds::DesiredPipe;
use anabranch_pipes_targets::source_problem;
use anabranch_wire::Text;
use anabranch_wire::shapes::StreamDescriptionSummary;
use tokio::time::sleep;

use crate::report::{Cause, MirrorTarget, SourceFacts, TargetFacts, WAITING_FOR_SOURCE};
use crate::run::Run;
use crate::spread::open_shards;
use crate::tasks::Stop;

/// How often a mirror with enhanced fan-out reports its time. No multiple is near a whole second, so that the `Date` headers of the
/// checks narrow the time of the source.
const TICK: Duration = Duration::from_millis(530);
/// The ticks between two checks of the source. AWS allows 20 descriptions a second for each account.
const TICKS_PER_CHECK: u32 = 4;

/// Why a pipe stops after a call to the server of the stream that it reads.
pub(crate) fn read_failure(pipe: &DesiredPipe, error: CallError) -> Stop {
    if pipe.source.is_none() {
        return error.into();
    }
    let problem = source_problem(&pipe.stream, &error);
    Stop::Problem(format!("{WAITING_FOR_SOURCE}: {problem}"))
}

fn created(summary: &StreamDescriptionSummary) -> i64 {
    summary.stream_creation_timestamp.as_millis()
}

/// Reports it if the target is not the stream that has the earlier copies. That has to come before the copied time moves on.
pub(crate) async fn check_target(run: &Run) -> Result<(), CallError> {
    let name = run.pipe().local_stream();
    let stream = match run.services.created_here(name).await {
        Err(error) if error.kind() == Some("ResourceNotFoundException") => None,
        found => Some(MirrorTarget {
            name: name.to_owned(),
            created: found?,
        }),
    };
    let now = run.services.server_now();
    let at_source = run.services.source_time();
    let facts = TargetFacts {
        stream,
        now,
        latest_arrival: at_source.map_or(now, |time| *time.end()),
    };
    run.report.saw_target(&run.source.pipe, &facts);
    Ok(())
}

/// Watches the source of one run.
pub(crate) struct SourceWatch {
    run: Arc<Run>,
    /// The creation time of the stream that the run reads.
    created: i64,
    retention_hours: i64,
    /// The time from which the pipe reads all shards.
    start: i64,
}

impl SourceWatch {
    /// Reports what the source has lost since the last run. That has to come before this run moves the copied time on.
    pub(crate) fn new(
        run: &Arc<Run>,
        summary: &StreamDescriptionSummary,
        start: &Position,
    ) -> Self {
        let watch = Self {
            run: Arc::clone(run),
            created: created(summary),
            retention_hours: summary.retention_period_hours.into(),
            start: match start.in_shard("") {
                // A sequence number has its time in whole seconds.
                Position::Time(time) if start.shard().is_some() => time.as_millis() + 1_000,
                Position::Time(time) => time.as_millis(),
                _ => 0,
            },
        };
        watch.report(None);
        watch
    }

    pub(crate) async fn run(mut self) -> Result<(), Stop> {
        let run = Arc::clone(&self.run);
        let arn = &run.pipe().stream;
        let source = run.pipe().source.as_ref();
        let is_fan_out = source.is_some_and(|source| source.consumer_arn.is_some());
        let finished_until = || run.journal.ledger().finished_until();
        let place = run.report.new_place();
        let mut has_failed = false;
        loop {
            for _ in 0..TICKS_PER_CHECK {
                run.tasks.unless_stopped(sleep(TICK)).await?;
                if is_fan_out {
                    // A consumer is deleted with its stream, so only the target needs a check.
                    let copied_until = finished_until();
                    let checked = run.tasks.unless_stopped(check_target(&run)).await?;
                    self.report(copied_until.filter(|_| checked.is_ok()));
                }
            }
            let listed = run.tasks.unless_stopped(self.note_open_shards()).await?;
            // Some servers apply an iterator to a later stream of the same name. So the time counts only if the stream is still the
            // same afterwards.
            let copied_until = finished_until();
            let described = run.tasks.unless_stopped(run.services.summary(arn)).await?;
            let checked = run.tasks.unless_stopped(check_target(&run)).await?;
            if let Ok(summary) = &described {
                if created(summary) != self.created {
                    let problem = "the source was deleted and created again";
                    return Err(Stop::Problem(problem.to_owned()));
                }
                self.retention_hours = summary.retention_period_hours.into();
                self.report(copied_until.filter(|_| checked.is_ok()));
            }
            match described.and(listed) {
                Ok(()) => {
                    has_failed = false;
                    run.report.clear(place);
                }
                Err(error) if has_failed => {
                    let problem = source_problem(arn, &error);
                    run.report.trouble(place, Cause::Source, &problem);
                }
                Err(_) => has_failed = true,
            }
        }
    }

    /// Lets the empty responses of the open shards count up to now.
    async fn note_open_shards(&self) -> Result<(), CallError> {
        let run = &self.run;
        let asked = run.services.server_now();
        let listed = run.services.shards(&run.pipe().stream).await?;
        for shard in open_shards(&listed) {
            run.journal.ledger().was_open_at(&Text::from(shard), asked);
        }
        Ok(())
    }

    fn report(&self, copied_until: Option<i64>) {
        let facts = SourceFacts {
            now: self.run.services.server_now(),
            created: self.created,
            retention_hours: self.retention_hours,
            start: self.start,
            copied_until,
        };
        self.run.report.saw_source(&self.run.source.pipe, facts);
    }
}
