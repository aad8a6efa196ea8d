//! `anabranch worker`: runs the pipes of a namespace and writes their status.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::sync::Arc;

use anabranch_catalog::pipes::{PipeCatalog as _, PipeObject};
use anabranch_catalog_kube::{Client, Pipes, follow_secret, register_watch_metrics};
use anabranch_client::command::{Failure, Outcome};
use anabranch_client::{Credentials, Kinesis, Route};
use anabranch_crds::Secrets;
use anabranch_crds::desired_pipe::function_object_name;
use anabranch_pipes::memory_limit;
use anabranch_pipes::{ConfiguredPipe, Environment, Reports, Worker, WorkerSettings, http_client};
use anabranch_process::{Admin, run_main, stop_signal};
use prometheus::Registry;
use tokio::sync::watch;
use tracing::{info, warn};

use super::WorkerOptions;
use super::pipe_status::StatusWriter;
use crate::listeners::{ADMIN_TIMEOUTS, admin_connections, bind};
use crate::pipes::{DeletedPipes, metrics};
use crate::process::Process;
use crate::runtime;

/// Runs pipes until SIGTERM or ^C.
pub fn run_worker(options: &WorkerOptions) -> Result<Outcome, Failure> {
    let kinesis = if options.credentials_secret.is_some() {
        options.client.connect_for_rotation()?
    } else {
        options.client.connect()?
    };
    let kinesis = kinesis.with_route(Route::Local);
    // Unlike a server, a worker gives freed memory back: its budget counts only what is in use.
    let runtime = runtime::build(options.process.worker_threads)?;
    run_main(
        &runtime,
        Box::pin(run_until_stop(options, Arc::new(kinesis))),
    )?;
    Ok(Outcome::Done)
}

async fn run_until_stop(options: &WorkerOptions, kinesis: Arc<Kinesis>) -> anyhow::Result<()> {
    options.process.install_logging()?;
    let client = super::client().await?;
    let process = Process::default();
    let namespace = options.namespace.clone();
    if let Some(secret) = options.credentials_secret.clone() {
        let following = follow_access_key(
            client.clone(),
            namespace.clone(),
            secret,
            Arc::clone(&kinesis),
        );
        process.background.spawn("access key watch", following);
    }

    let environment = Environment {
        kinesis: Arc::clone(&kinesis),
        http: http_client()?,
        connections: anabranch_pipes::Connections::from_process().without_files(),
        creates_targets: false,
        memory_limit: memory_limit::of_pipes()?,
        function_url: Box::new(move |pipe| {
            format!("http://{}.{namespace}", function_object_name(pipe))
        }),
    };
    let (configured, pipes) = watch::channel(Vec::new());
    let worker = Worker::new(WorkerSettings {
        group: "cluster".to_owned(),
        id: options.pod_name.clone(),
        environment: Arc::new(environment),
        pipes,
    });
    let reports = worker.reports();
    if let Some(address) = options.admin_listen.address() {
        serve_metrics(address, Arc::clone(&reports), &process).await?;
    }

    let catalog = Pipes::new(&client, &options.namespace);
    let (known, names) = watch::channel(BTreeSet::new());
    let deleted = DeletedPipes {
        catalog: Arc::new(catalog.clone()),
        kinesis,
        reports: Arc::clone(&reports),
        names,
    };
    process
        .background
        .spawn("cleanup of deleted pipes", deleted.run());

    let status = Arc::new(StatusWriter::new(catalog.clone(), reports));
    let followed = Arc::clone(&status);
    process.background.spawn("pipe watch", async move {
        let follow = |objects: Vec<PipeObject>, secrets: Secrets| {
            configured.send_if_modified(|current| {
                let new = configure(&objects, &secrets);
                let is_changed = *current != new;
                *current = new;
                is_changed
            });
            known.send_replace(objects.iter().map(|object| object.name.clone()).collect());
            followed.replace(objects);
        };
        catalog.follow(&follow).await;
    });
    process
        .background
        .spawn("pipe status", async move { status.run().await });

    info!(namespace = options.namespace, "running pipes");
    let running = worker.run(process.requests.stop_token());
    process.requests.spawn_graceful("pipe worker", running);

    let outcome = process.until_stop(stop_signal()).await;
    if tokio::time::timeout(options.process.shutdown_grace, process.requests.stop())
        .await
        .is_err()
    {
        warn!("stopped before all batches were finished: another worker sends them again");
    }
    process.stop(options.process.shutdown_grace).await;
    info!("stopped");
    outcome
}

/// Serves `/healthz`, `/readyz` and `/metrics` until the process stops.
async fn serve_metrics(
    address: SocketAddr,
    reports: Reports,
    process: &Process,
) -> anyhow::Result<()> {
    let registry = Registry::new();
    register_watch_metrics(&registry)?;
    let admin = Admin {
        before_scrape: metrics::register(&registry, reports)?,
        registry,
        readiness: Arc::new(|| Ok(())),
    };
    let connections = admin_connections(ADMIN_TIMEOUTS, process.requests.stop_token());
    let serving = connections.serve(bind(address).await?, admin.router().into(), None);
    process.requests.spawn_graceful("admin listener", serving);
    Ok(())
}

/// Gives `kinesis` the access key of the Secret. This is a watch and not a mounted file: the gateways watch the Secret too, so both get a new key within milliseconds.
async fn follow_access_key(
    client: Client,
    namespace: String,
    secret: String,
    kinesis: Arc<Kinesis>,
) {
    follow_secret(client, &namespace, &secret, &|fields| {
        let text = |name: &str| Some(fields?.get(name)?.as_str()?.to_owned());
        let Some((id, secret_access_key)) = text("accessKeyId").zip(text("secretAccessKey")) else {
            warn!(
                secret,
                "the Secret of the worker has no accessKeyId and secretAccessKey yet"
            );
            return;
        };
        info!(secret, id, "access key loaded");
        kinesis.replace_credentials(Credentials {
            access_key_id: id,
            secret_access_key,
            session_token: None,
        });
    })
    .await;
}

/// The pipes with a valid spec.
fn configure(objects: &[PipeObject], secrets: &Secrets) -> Vec<Arc<ConfiguredPipe>> {
    let desired = objects
        .iter()
        .filter_map(|object| object.desired.as_ref().ok());
    ConfiguredPipe::all(&desired.cloned().collect::<Vec<_>>(), secrets)
}
