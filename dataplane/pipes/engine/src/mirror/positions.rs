//! Carries the positions of the source's consumers to the mirror's own server, which keeps them for a failover.
//!
//! After a failure here, the copy waits at most once, at the `standby_gate`. The status shows how old the positions are.

use std::sync::Arc;
use std::time::Duration;

use anabranch_client::CallError;
use anabranch_pipe_api::failover::{
    FindOriginalInput, LocalTime, PositionKind, StorePositionsInput,
};
use anabranch_wire::ErrorKind;
use tokio::time::{Instant, sleep};
use tracing::{debug, warn};

use crate::model::assignment::HEARTBEAT_INTERVAL;
use crate::run::Run;
use crate::tasks::Stop;

/// A failover repeats the records of about twice this time, in addition to its margin.
const INTERVAL: Duration = Duration::from_secs(2);
/// A key may lack the permission for good, and each denial is a line in the audit log of the source.
const DENIED_INTERVAL: Duration = Duration::from_mins(1);
/// A failover or an import reads the copies of about this time itself.
const SEARCH_INTERVAL: Duration = Duration::from_secs(30);
/// A report that takes longer may be from before an outage.
const FRESH_WITHIN: Duration = Duration::from_secs(5);
/// Each worker reads the roles of its pipes after its next heartbeat.
const PIPES_STOP_WITHIN: Duration = HEARTBEAT_INTERVAL.saturating_add(Duration::from_secs(1));

pub(crate) async fn carry_positions(run: Arc<Run>) -> Result<(), Stop> {
    let mut has_failed = false;
    loop {
        let failure = run.tasks.unless_stopped(carry(&run)).await?.err();
        if let Some(error) = failure.as_ref().filter(|_| !has_failed) {
            let pipe = &run.source.pipe;
            warn!(
                pipe,
                kind = error.name(),
                "cannot carry the positions of the source's consumers, retrying"
            );
        }
        if failure.as_ref().is_some_and(|error| !error.is_transient()) {
            run.standby_gate.leave_open();
        }
        has_failed = failure.is_some();
        let pause = match failure {
            Some(error) if error.is(ErrorKind::AccessDeniedException) => DENIED_INTERVAL,
            _ => INTERVAL,
        };
        run.tasks.unless_stopped(sleep(pause)).await?;
    }
}

async fn carry(run: &Run) -> Result<(), CallError> {
    let started = Instant::now();
    let asked_at = LocalTime(run.services.server_now());
    let Some(report) = run.services.source_positions().await? else {
        run.standby_gate.leave_open();
        return Ok(());
    };
    let has_taken_pipe = report.consumers.iter().any(|consumer| {
        consumer.kind == PositionKind::Pipe && consumer.role.is_some_and(|role| role.is_active())
    });
    // The pipes of a rebuilt site stand by only after the opposite mirror has found its new stream.
    let is_role_open = has_taken_pipe && report.way_back.is_none();
    let input = StorePositionsInput {
        mirror_name: run.source.pipe.clone(),
        target_name: run.pipe().local_stream().to_owned(),
        asked_at,
        report,
    };
    run.services.store_positions(&input).await?;

    if started.elapsed() < FRESH_WITHIN && !(is_role_open && run.standby_gate.is_closed()) {
        if has_taken_pipe && run.standby_gate.is_closed() {
            sleep(PIPES_STOP_WITHIN).await;
        }
        run.standby_gate.open_until_next_report();
    }
    Ok(())
}

/// Keeps the search for originals in the target close to its end, so that a failover or an import has little left to read.
pub(crate) async fn search_originals(run: Arc<Run>) -> Result<(), Stop> {
    let pipe = &run.source.pipe;
    let mut input = FindOriginalInput {
        mirror_name: pipe.clone(),
        stream_name: run.pipe().local_stream().to_owned(),
        from: LocalTime::OLDEST,
        until: None,
    };
    let mut pause = SEARCH_INTERVAL;
    loop {
        run.tasks.unless_stopped(sleep(pause)).await?;
        pause = SEARCH_INTERVAL;
        match run
            .tasks
            .unless_stopped(run.services.find_original(&input))
            .await?
        {
            Ok(found) => {
                input.from = found.only_copies_until;
                (run.report)
                    .update_mirror(|progress| progress.only_copies_until = Some(input.from.0));
                if !found.is_complete {
                    pause = Duration::ZERO;
                }
            }
            Err(error) => debug!(
                pipe,
                kind = error.name(),
                "cannot search the target for originals"
            ),
        }
    }
}
