//! Keeps the target stream and the dead-letter stream of a pipe as protected as its source.

use std::sync::Arc;
use std::time::Duration;

use anabranch_crds::DesiredPipe;
use anabranch_crds::desired_pipe::Target;
use anabranch_wire::ErrorKind;
use anabranch_wire::shapes::StreamDescriptionSummary;
use tokio::time::sleep;

use crate::mirror::SourceDescription;
use crate::run::Run;
use crate::tasks::Stop;

/// Far below the shortest retention. Encryption does not wait for this, because each put of encrypted records requires it.
const INTERVAL: Duration = Duration::from_mins(1);

/// The streams of its own server that a pipe writes to.
fn streams_with_copies(pipe: &DesiredPipe) -> Vec<&String> {
    let target = match &pipe.target {
        Target::Stream(stream) if stream.endpoint.is_none() => Some(&stream.name),
        _ => None,
    };
    target.into_iter().chain(&pipe.failure_stream).collect()
}

/// The task of a pipe's owner. `source` is from the start of the run.
pub(super) async fn keep_protected(
    run: Arc<Run>,
    mut source: StreamDescriptionSummary,
    mirrored: Option<Arc<SourceDescription>>,
) -> Result<(), Stop> {
    let pipe = run.pipe();
    let streams = streams_with_copies(pipe);
    if streams.is_empty() {
        return Ok(());
    }
    let protecting = async {
        loop {
            for stream in &streams {
                let Err(error) = run.services.protect(stream, &source).await else {
                    continue;
                };
                // The status names a missing stream already, and a stream that is being changed gets its turn later.
                let is_passing = error.is(ErrorKind::ResourceNotFoundException)
                    || error.is(ErrorKind::ResourceInUseException);
                if !is_passing {
                    let what = format!(
                        "cannot give {stream} the retention and the encryption of the source: {error}"
                    );
                    run.report.warning(&pipe.name, &what);
                }
            }
            sleep(INTERVAL).await;
            // Descriptions of a mirror's source have a quota, so its tasks share them.
            if let Some(mirrored) = &mirrored {
                source = mirrored.last();
            } else if let Ok(summary) = run.services.summary(&pipe.stream).await {
                source = summary;
            }
        }
    };
    run.tasks.unless_stopped(protecting).await
}
