//! Creates the missing target of a mirror, with the settings of its source.
//!
//! A mirror creates its target only before it has had one, so a stream that somebody has deleted stays deleted. In a cluster, the
//! workers may do more than the author of a pipe, so the manifest has to ask for the stream, and the admission policy checks that.

use std::time::Duration;

use anabranch_client::CallError;
use anabranch_crds::DesiredPipe;
use anabranch_crds::desired_pipe::Target as Spec;
use anabranch_pipe_api::pipe_state::TargetDifference;
use anabranch_wire::ErrorKind;
use anabranch_wire::shapes::StreamDescriptionSummary;
use serde_json::json;
use tokio::time::{sleep, timeout};
use tracing::info;

use super::settings::Settings;
use crate::run::Run;
use crate::tasks::Stop;

/// How long a new stream may take to become active. After that, the mirror waits for it as for any target.
const ACTIVE_TIMEOUT: Duration = Duration::from_mins(2);
const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// `to.stream.create` of the manifest.
pub(crate) fn stated_creation(pipe: &DesiredPipe) -> Option<bool> {
    match &pipe.target {
        Spec::Stream(stream) => stream.create,
        _ => None,
    }
}

/// The stream of the pipe's own server that gets the copies. `None` if it does not exist.
pub(super) async fn find_target(run: &Run) -> Result<Option<StreamDescriptionSummary>, CallError> {
    match run.services.target_summary(run.pipe().local_stream()).await {
        Err(error) if error.is(ErrorKind::ResourceNotFoundException) => Ok(None),
        found => found.map(Some),
    }
}

/// Why the mirror would not create its target, and what to do instead.
fn obstacle(run: &Run) -> Option<&'static str> {
    let name = run.pipe().local_stream();
    if run.report.witnesses.lock().has_had_stream(name) {
        return Some("the mirror has had a target before, and does not replace it: create it");
    }
    let is_wanted = stated_creation(run.pipe()).unwrap_or_else(|| run.services.creates_targets());
    (!is_wanted).then_some("create it, or set to.stream.create to true")
}

/// The only difference of a target that does not exist.
pub(super) fn missing_target(run: &Run, source: &StreamDescriptionSummary) -> TargetDifference {
    let name = run.pipe().local_stream();
    let advice = obstacle(run).unwrap_or("create it");
    TargetDifference {
        field: "streamName".to_owned(),
        source: source.stream_name.clone(),
        target: "none".to_owned(),
        is_severe: true,
        message: format!("the target {name} does not exist: {advice}"),
    }
}

/// Creates the target if it is missing and the mirror may do so, and waits until it takes records.
pub(crate) async fn create_target(
    run: &Run,
    source: &StreamDescriptionSummary,
) -> Result<(), Stop> {
    if obstacle(run).is_some() || find_target(run).await?.is_some() {
        return Ok(());
    }
    let name = run.pipe().local_stream();
    // One call sets everything. After an interruption between several calls, the stream would look like that of a user.
    let manifest = json!({
        "apiVersion": "anabranch.dev/v1alpha1",
        "kind": "DataStream",
        "metadata": { "name": name },
        "spec": Settings::of(source).spec(),
    });
    match run.services.create_stream(manifest).await {
        Ok(()) => info!(pipe = run.source.pipe, stream = name, "target created"),
        // A manifest or another mirror was faster.
        Err(error) if error.is(ErrorKind::ResourceInUseException) => {}
        Err(error) => {
            return Err(Stop::Problem(format!(
                "cannot create the stream {name} with the settings of the source ({error}): create it yourself"
            )));
        }
    }
    let active = timeout(ACTIVE_TIMEOUT, wait_until_active(run)).await;
    Ok(active.unwrap_or(Ok(()))?)
}

/// A gateway may not know the new stream yet.
async fn wait_until_active(run: &Run) -> Result<(), CallError> {
    let is_pending = |target: StreamDescriptionSummary| target.stream_status == "CREATING";
    while find_target(run).await?.is_none_or(is_pending) {
        sleep(POLL_INTERVAL).await;
    }
    Ok(())
}
