//! The composition root of `anabranch worker`: runs the pipes of a namespace and writes their status.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use anabranch_catalog::pipes::{PipeCatalog as _, PipeObject};
use anabranch_catalog_kube::{Client, Pipes, follow_secret};
use anabranch_client::{Credentials, Kinesis};
use anabranch_crds::Secrets;
use anabranch_crds::desired_pipe::function_object_name;
use anabranch_pipes::{ConfiguredPipe, Environment, Worker, WorkerSettings, http_client};
use anabranch_process::{LogOptions, logging, stop_signal};
use tokio::sync::watch;
use tracing::{info, warn};

use crate::cluster::pipe_metrics::serve_metrics;
use crate::cluster::pipe_status::StatusWriter;
use crate::cluster::process::Process;
use crate::pipes::DeletedPipes;

/// The settings of one `anabranch worker` process.
#[derive(Debug)]
pub struct WorkerOptions {
    /// The namespace of the pipes.
    pub namespace: String,
    /// A name that no other worker has.
    pub name: String,
    /// Address of `/healthz`, `/readyz` and `/metrics`. `None` turns them off.
    pub admin_listen: Option<SocketAddr>,
    /// The API with the streams of the namespace.
    pub kinesis: Kinesis,
    /// The Secret with the access key for `kinesis`.
    pub credentials_secret: Option<String>,
    pub log: LogOptions,
    /// How long a stop waits for batches that are being sent.
    pub shutdown_grace: Duration,
}

/// Runs pipes until SIGTERM or ^C.
pub async fn run_worker(options: WorkerOptions) -> anyhow::Result<()> {
    logging::install(&options.log)?;
    let client = super::client().await?;
    let process = Process::new();
    let namespace = options.namespace.clone();
    let kinesis = Arc::new(options.kinesis);
    if let Some(secret) = options.credentials_secret {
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
        memory_limit: crate::memory_limit::of_pipes()?,
        function_url: Box::new(move |pipe| {
            format!("http://{}.{namespace}", function_object_name(pipe))
        }),
    };
    let (configured, pipes) = watch::channel(Vec::new());
    let worker = Worker::new(WorkerSettings {
        group: "cluster".to_owned(),
        id: options.name,
        environment: Arc::new(environment),
        pipes,
    });
    let reports = worker.reports();
    if let Some(address) = options.admin_listen {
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
            known.send_replace(objects.iter().map(|it| it.name.clone()).collect());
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
    if tokio::time::timeout(options.shutdown_grace, process.requests.stop())
        .await
        .is_err()
    {
        warn!("stopped before all batches were finished: another worker sends them again");
    }
    process.stop(options.shutdown_grace).await;
    info!("stopped");
    outcome
}

/// A watch, not a mounted file: the gateways watch the Secret too, so both get a new key within milliseconds.
async fn follow_access_key(
    client: Client,
    namespace: String,
    secret: String,
    kinesis: Arc<Kinesis>,
) {
    follow_secret(client, &namespace, &secret, |fields| {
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

fn configure(objects: &[PipeObject], secrets: &Secrets) -> Vec<Arc<ConfiguredPipe>> {
    let desired = objects
        .iter()
        .filter_map(|object| object.desired.as_ref().ok());
    ConfiguredPipe::all(&desired.cloned().collect::<Vec<_>>(), secrets)
}
