//! Carries the positions of the source's consumers to the mirror's own server, which keeps them for a failover.
//!
//! A failure here never holds up the copy. The status shows how old the positions are.

use std::sync::Arc;
use std::time::Duration;

use anabranch_client::CallError;
use anabranch_pipe_api::failover::StorePositionsInput;
use anabranch_wire::ErrorKind;
use tokio::time::sleep;
use tracing::warn;

use crate::pipe::run::Run;
use crate::pipe::tasks::Stop;

/// A failover repeats the records of about twice this time, in addition to its margin.
const INTERVAL: Duration = Duration::from_secs(2);
/// A key may lack the permission for good, and each denial is a line in the audit log of the source.
const DENIED_INTERVAL: Duration = Duration::from_mins(1);

pub(crate) async fn carry_positions(run: Arc<Run>) -> Result<(), Stop> {
    if run.source.origin_id.is_none() {
        return Ok(());
    }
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
        has_failed = failure.is_some();
        let pause = match failure {
            Some(error) if error.is(ErrorKind::AccessDeniedException) => DENIED_INTERVAL,
            _ => INTERVAL,
        };
        run.tasks.unless_stopped(sleep(pause)).await?;
    }
}

async fn carry(run: &Run) -> Result<(), CallError> {
    let asked_at = run.services.server_now();
    let Some(report) = run.services.source_positions().await? else {
        return Ok(());
    };
    let input = StorePositionsInput {
        mirror_name: run.source.pipe.clone(),
        target_name: run.pipe().local_stream().to_owned(),
        asked_at,
        report,
    };
    run.services.store_positions(&input).await
}
