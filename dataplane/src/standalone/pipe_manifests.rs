//! Applies changed `Pipe`s and Secrets in the manifests while the server runs.

use std::path::PathBuf;
use std::time::Duration;

use anabranch_crds::{DesiredPipe, Manifests, Secrets};
use tokio::time::sleep;
use tracing::{info, warn};

use crate::pipes::RunningPipes;

const INTERVAL: Duration = Duration::from_secs(1);

type Content = Result<(Vec<DesiredPipe>, Secrets), String>;

/// Runs until the future is dropped. `applied` are the pipes and Secrets of the start.
pub(super) async fn follow(
    path: PathBuf,
    mut applied: (Vec<DesiredPipe>, Secrets),
    mut pipes: RunningPipes,
) {
    let (mut before, mut reported) = (None, None);
    loop {
        sleep(INTERVAL).await;
        let content = read(path.clone()).await;
        // The beginning of a file that is being written can be a valid pipe, such as one without its filter.
        if before.replace(content.clone()).as_ref() != Some(&content) {
            continue;
        }
        let error = match content {
            Ok(content) if content == applied => None,
            Ok(content) => match pipes.replace(content.0.clone(), &content.1).await {
                Ok(()) => {
                    info!(pipes = content.0.len(), "changed manifests applied");
                    applied = content;
                    None
                }
                Err(error) => Some(format!("{error:#}")),
            },
            Err(error) => Some(error),
        };
        if let Some(error) = error.as_ref().filter(|_| error != reported) {
            warn!(error, "changed manifests not applied, pipes run as before");
        }
        reported = error;
    }
}

async fn read(path: PathBuf) -> Content {
    let read = tokio::task::spawn_blocking(move || Manifests::read(&path)).await;
    let read = read.map_err(|error| error.to_string())?;
    let manifests = read.map_err(|error| format!("{:#}", anyhow::Error::new(error)))?;
    // Otherwise a typing error in a JSON file would stop its pipe.
    match manifests.invalid.into_iter().next() {
        Some(error) => Err(error),
        None => Ok((manifests.pipes, manifests.secrets)),
    }
}
