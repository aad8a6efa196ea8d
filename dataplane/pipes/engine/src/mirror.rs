//! What only a mirror does beside its shards: it makes sure that its source is still the same stream, and reports how far it has copied.

use std::sync::Arc;
use std::time::Duration;

use anabranch_client::{CallError, Position};
use anabranch_crds::DesiredPipe;
use anabranch_pipes_targets::source_problem;
use anabranch_wire::shapes::StreamDescriptionSummary;
use tokio::time::sleep;

use crate::report::{Cause, SourceFacts, WAITING_FOR_SOURCE};
use crate::run::Run;
use crate::tasks::Stop;

/// How often the source is described. AWS allows 20 such calls a second for each account.
const WATCH_INTERVAL: Duration = Duration::from_secs(2);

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

/// Watches the source of one run.
pub(crate) struct SourceWatch {
    run: Arc<Run>,
    /// The creation time of the stream that the run reads.
    created: i64,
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
            start: match start.in_shard("") {
                // A sequence number has its time in whole seconds.
                Position::Time(time) if start.shard().is_some() => time.as_millis() + 1_000,
                Position::Time(time) => time.as_millis(),
                _ => 0,
            },
        };
        watch.report(summary, None);
        watch
    }

    pub(crate) async fn run(self) -> Result<(), Stop> {
        let run = &self.run;
        let arn = &run.pipe().stream;
        let place = run.report.new_place();
        let mut has_failed = false;
        loop {
            run.tasks.unless_stopped(sleep(WATCH_INTERVAL)).await?;
            // Some servers apply an iterator to a later stream of the same name. So the time counts only if the stream is still the
            // same afterwards.
            let copied_until = run.journal.ledger().finished_until();
            match run.tasks.unless_stopped(run.services.summary(arn)).await? {
                Ok(summary) if created(&summary) != self.created => {
                    let problem = "the source was deleted and created again";
                    return Err(Stop::Problem(problem.to_owned()));
                }
                Ok(summary) => {
                    has_failed = false;
                    run.report.clear(place);
                    self.report(&summary, copied_until);
                }
                Err(error) if has_failed => {
                    let problem = source_problem(arn, &error);
                    run.report.trouble(place, Cause::Source, &problem);
                }
                Err(_) => has_failed = true,
            }
        }
    }

    fn report(&self, summary: &StreamDescriptionSummary, copied_until: Option<i64>) {
        let facts = SourceFacts {
            now: self.run.services.now(),
            created: self.created,
            retention_hours: summary.retention_period_hours.into(),
            start: self.start,
            copied_until,
        };
        self.run.report.saw_source(&self.run.source.pipe, facts);
    }
}
