//! `anabranch function`: passes the events of a pipe to the function in the same pod.

use std::sync::Arc;
use std::time::Duration;

use anabranch_client::command::{Failure, Outcome};
use anabranch_pipes::{FunctionHost, FunctionSettings, Runtimes};
use anabranch_process::{run_main, stop_signal};
use tokio::time::sleep;
use tracing::info;

use super::FunctionOptions;
use crate::listeners::bind;
use crate::runtime;

/// How long the last response may take after the end of the function.
const RESPONSE_TIME: Duration = Duration::from_millis(500);

/// Serves the function until SIGTERM or ^C.
pub fn run_function(options: &FunctionOptions) -> Result<Outcome, Failure> {
    let threads = options.process.worker_threads.unwrap_or(1);
    let runtime = runtime::for_server(Some(threads))?;
    run_main(&runtime, Box::pin(serve(options)))?;
    Ok(Outcome::Done)
}

async fn serve(options: &FunctionOptions) -> anyhow::Result<()> {
    options.process.install_logging()?;
    let runtime_api = bind(options.runtime_api).await?;
    let invoke_api = bind(options.listen).await?;
    let host = FunctionHost::new(FunctionSettings {
        name: options.name.clone(),
        timeout: options.timeout,
        runtimes: Runtimes::One,
        account_id: options.account_id.clone(),
        region: options.region.clone(),
    });
    info!(runtime_api = %options.runtime_api, listen = %options.listen, "ready");

    let stopping = async {
        stop_signal().await?;
        // Kubernetes stops this container after that of the function.
        host.function_has_ended();
        sleep(RESPONSE_TIME).await;
        Ok(())
    };
    tokio::select! {
        served = Arc::clone(&host).serve(runtime_api, Some(invoke_api)) => Ok(served?),
        stopped = stopping => stopped,
    }
}
