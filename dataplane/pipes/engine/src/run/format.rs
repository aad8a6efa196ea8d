//! Gets the format of a pipe's stream, and notices when it changes.

use std::sync::Arc;
use std::time::Duration;

use anabranch_crds::DesiredPipe;
use anabranch_formats::Format;
use tokio::time::sleep;

use crate::model::intake::Intake;
use crate::run::Run;
use crate::run::services::Services;
use crate::tasks::Stop;

const INTERVAL: Duration = Duration::from_secs(3);

/// `None` if the stream has no format, or the pipe does not look into its records.
pub(crate) async fn format_for(
    services: &dyn Services,
    pipe: &DesiredPipe,
) -> Result<Option<Arc<Format>>, String> {
    if !Intake::needs_format(pipe) {
        return Ok(None);
    }
    let format = services.format(&pipe.stream).await;
    format.map_err(|error| format!("the stream {}: {error}", pipe.stream))
}

/// Ends the run when the stream gets another format or other files. One run decodes all its records in the same way.
pub(crate) fn watch_format(run: &Arc<Run>) {
    if Intake::needs_format(run.pipe()) {
        run.tasks.spawn(until_new_format(Arc::clone(run)));
    }
}

async fn until_new_format(run: Arc<Run>) -> Result<(), Stop> {
    loop {
        run.tasks.unless_stopped(sleep(INTERVAL)).await?;
        let known = run.intake.format.as_deref();
        let asking = run.services.has_other_format(&run.pipe().stream, known);
        if run.tasks.unless_stopped(asking).await? {
            return Err(Stop::NewFormat);
        }
    }
}
