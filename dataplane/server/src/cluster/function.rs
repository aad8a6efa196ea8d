//! `anabranch worker` runs the pipes of a cluster, and `anabranch function` serves one of its functions.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use anabranch_client::command::{ClientArgs, Failure, Outcome, parse_duration};
use anabranch_pipes::{FunctionHost, FunctionSettings, Runtimes};
use anabranch_process::{logging, stop_signal};
use clap::Args;
use tokio::time::sleep;
use tracing::info;

use super::standalone;
use crate::cli::server_units::{OptionalListen, parse_listen, parse_optional_listen};
use crate::cli::standalone::ProcessArgs;
use crate::cluster::WorkerOptions;
use crate::standalone::serve::bind;

/// How long the last response may take after the end of the function.
const RESPONSE_TIME: Duration = Duration::from_millis(500);

/// Run the pipes of a Kubernetes cluster
///
/// Reads the Pipe objects of one namespace, and sends the records of their streams to their targets. Several workers
/// share the pipes. The Helm chart runs them.
#[derive(Debug, Args)]
pub(super) struct WorkerArgs {
    /// Namespace of the pipes
    #[arg(long, value_name = "NAME", env = "ANABRANCH_NAMESPACE")]
    namespace: String,

    /// Name of this pod
    #[arg(long, value_name = "NAME", env = "ANABRANCH_POD_NAME")]
    pod_name: String,

    /// Secret with `accessKeyId` and `secretAccessKey`. Changes apply without a restart [default: the access key in the
    /// environment]
    #[arg(long, value_name = "SECRET", env = "ANABRANCH_CREDENTIALS_SECRET")]
    credentials_secret: Option<String>,

    /// Address of /healthz, /readyz and /metrics, or `off`
    #[arg(long, value_name = "HOST:PORT", env = "ANABRANCH_ADMIN_LISTEN", default_value = "127.0.0.1:9567", value_parser = parse_optional_listen)]
    admin_listen: OptionalListen,

    #[command(flatten)]
    client: ClientArgs,
    #[command(flatten)]
    process: ProcessArgs,
}

pub(super) fn run(args: WorkerArgs) -> Result<Outcome, Failure> {
    let options = WorkerOptions {
        namespace: args.namespace,
        name: args.pod_name,
        admin_listen: args.admin_listen.0,
        kinesis: if args.credentials_secret.is_some() {
            args.client.connect_for_rotation()?
        } else {
            args.client.connect()?
        },
        credentials_secret: args.credentials_secret,
        log: args.process.log(),
        shutdown_grace: args.process.shutdown_grace,
    };
    let threads = args.process.worker_threads;
    // Unlike a server, a worker gives freed memory back: its budget counts only what is in use.
    standalone::runtime(threads)?.block_on(crate::cluster::run_worker(options))?;
    Ok(Outcome::Done)
}

/// Pass events from a pipe to the function in the same pod
///
/// Serves the Runtime API of AWS Lambda to the container of the function, and the Invoke API to the workers. The
/// operator runs it beside each function.
#[derive(Debug, Args)]
pub(super) struct FunctionArgs {
    /// Name of the function
    #[arg(long, value_name = "NAME")]
    name: String,

    /// How long one call may take
    #[arg(long, value_name = "TIME", default_value = "60s", value_parser = parse_duration)]
    timeout: Duration,

    /// AWS account ID of the function
    #[arg(
        long,
        value_name = "12 DIGITS",
        env = "ANABRANCH_ACCOUNT_ID",
        default_value = "000000000000"
    )]
    account_id: String,

    /// AWS region of the function
    #[arg(
        long,
        value_name = "NAME",
        env = "ANABRANCH_REGION",
        default_value = "us-east-1"
    )]
    region: String,

    /// Address of the Runtime API and the Extensions API
    #[arg(long, value_name = "HOST:PORT", default_value = "127.0.0.1:9001", value_parser = parse_listen)]
    runtime_api: SocketAddr,

    /// Address of the Invoke API, /healthz and /readyz
    #[arg(long, value_name = "HOST:PORT", default_value = "0.0.0.0:9002", value_parser = parse_listen)]
    listen: SocketAddr,

    #[command(flatten)]
    process: ProcessArgs,
}

pub(super) fn run_function(args: &FunctionArgs) -> Result<Outcome, Failure> {
    let threads = args.process.worker_threads.or(Some(1));
    standalone::block_on(threads, async {
        logging::install(&args.process.log())?;
        let runtime = bind(args.runtime_api).await?;
        let invoke = bind(args.listen).await?;
        let host = FunctionHost::new(FunctionSettings {
            name: args.name.clone(),
            timeout: args.timeout,
            runtimes: Runtimes::One,
            account_id: args.account_id.clone(),
            region: args.region.clone(),
        });
        info!(runtime_api = %args.runtime_api, listen = %args.listen, "ready");
        let stopping = async {
            stop_signal().await?;
            // Kubernetes stops this container after that of the function.
            host.function_has_ended();
            sleep(RESPONSE_TIME).await;
            Ok(())
        };
        tokio::select! {
            served = Arc::clone(&host).serve(runtime, Some(invoke)) => Ok(served?),
            stopped = stopping => stopped,
        }
    })
}
