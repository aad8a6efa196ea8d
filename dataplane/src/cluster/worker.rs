//! The composition root of `anabranch worker`: runs the pipes of a namespace and writes their status.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use anabranch_catalog_kube::{Client, PipeObject, Pipes, follow_secret};
use anabranch_client::{Credentials, Kinesis};
use anabranch_crds::condition::{ConditionType, ConditionUpdate, Reason};
use anabranch_crds::desired_pipe::function_object_name;
use anabranch_crds::{PipeStatus, Secrets, Time};
use anabranch_pipes::{
    ConfiguredPipe, Environment, FunctionScaler, PipeHealth, PipePhase, PipeReport, PipeState,
    Reports, Worker, WorkerSettings, http_client,
};
use anabranch_process::{Clock as _, LogOptions, SystemClock, logging, stop_signal};
use anabranch_wire::pipe_state::{error_without_content, state_without_content};
use tokio::sync::watch;
use tokio::time::sleep;
use tracing::{info, warn};

use crate::cluster::pipe_metrics::serve_metrics;
use crate::cluster::process::Process;

/// How often the status of the pipes is compared with what they do. Only changes are written.
const STATUS_INTERVAL: Duration = Duration::from_secs(1);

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
        process.spawn_background(following);
    }
    let environment = Environment {
        kinesis: Arc::clone(&kinesis),
        http: http_client()?,
        connections: anabranch_pipes::Connections::from_process(),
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
    let status = Arc::new(StatusWriter {
        pipes: Pipes::new(&client, &options.namespace),
        state: PipeState::new(kinesis),
        objects: Mutex::default(),
        reports,
    });
    let followed = Arc::clone(&status);
    process.spawn_background(async move {
        let follow = |objects: Vec<PipeObject>, secrets: Secrets| {
            configured.send_if_modified(|current| {
                let new = configure(&objects, &secrets);
                let is_changed = *current != new;
                *current = new;
                is_changed
            });
            followed.replace(objects);
        };
        followed.pipes.follow(follow).await;
    });
    process.spawn_background(async move { status.run().await });
    info!(namespace = options.namespace, "running pipes");
    let running = worker.run(process.stop_requests.clone());
    let running = process.tasks.spawn(running);
    let signal = stop_signal().await?;
    info!(signal, "stopping");
    process.stop_requests.cancel();
    if tokio::time::timeout(options.shutdown_grace, running)
        .await
        .is_err()
    {
        warn!("stopped before all batches were finished: another worker sends them again");
    }
    process.stop(options.shutdown_grace).await;
    info!("stopped");
    Ok(())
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
    desired
        .map(|pipe| Arc::new(ConfiguredPipe::new(pipe.clone(), secrets)))
        .collect()
}

/// Writes the status of the pipes that this worker runs, and of those whose spec is invalid. Removes the state of deleted pipes.
struct StatusWriter {
    pipes: Pipes,
    state: PipeState,
    objects: Mutex<BTreeMap<String, Arc<PipeObject>>>,
    reports: Reports,
}

impl StatusWriter {
    fn replace(&self, objects: Vec<PipeObject>) {
        let objects = objects.into_iter();
        let objects = objects
            .map(|object| (object.name.clone(), Arc::new(object)))
            .collect();
        *self.objects.lock().unwrap_or_else(PoisonError::into_inner) = objects;
    }

    async fn run(&self) {
        let mut scalers = BTreeMap::new();
        let mut known = BTreeSet::new();
        loop {
            let objects = self.objects.lock();
            let objects = objects.unwrap_or_else(PoisonError::into_inner).clone();
            scalers.retain(|pipe, _| objects.contains_key(pipe));
            known.extend(objects.keys().cloned());
            let deleted = known.iter().filter(|pipe| !objects.contains_key(*pipe));
            let deleted: Vec<String> = deleted.cloned().collect();
            for pipe in deleted {
                match self.state.remove_pipe(&pipe).await {
                    Ok(()) => {
                        info!(pipe, "removed the position of the deleted pipe");
                        known.remove(&pipe);
                    }
                    Err(error) => warn!(pipe, %error, "cannot remove the position, retrying"),
                }
            }
            for (name, object) in objects {
                let report = self.reports.lock();
                let report = report
                    .unwrap_or_else(PoisonError::into_inner)
                    .get(&name)
                    .cloned();
                if let Err(error) = self.write(&object, report, &mut scalers).await {
                    warn!(
                        pipe = name,
                        error, "cannot write the status of the pipe, retrying"
                    );
                }
            }
            sleep(STATUS_INTERVAL).await;
        }
    }

    async fn write(
        &self,
        object: &PipeObject,
        report: Option<Arc<PipeReport>>,
        scalers: &mut BTreeMap<String, FunctionScaler>,
    ) -> Result<(), String> {
        let (health, replicas) = match (&object.desired, report) {
            (Err(error), _) => (invalid(error), object.status.function_replicas),
            // Another worker runs the pipe.
            (Ok(_), None) => return Ok(()),
            (Ok(pipe), Some(report)) => {
                let replicas = match pipe.function() {
                    Some(function) => {
                        let (now, batch_time) = (Instant::now(), report.batch_time());
                        let before = object.status.function_replicas;
                        let scaler = scalers.entry(object.name.clone()).or_insert_with(|| {
                            let replicas = before.unwrap_or(function.scale.min);
                            FunctionScaler::new(replicas, now, batch_time)
                        });
                        Some(scaler.replicas(now, batch_time, function.scale))
                    }
                    None => None,
                };
                (report.health(), replicas)
            }
        };
        let now = Time::from_millis(SystemClock.now().as_millis());
        let now = now.map_err(|error| error.to_string())?;
        // Those who may read a Pipe need not have the permission to read records.
        let health = PipeHealth {
            state: state_without_content(&health.state),
            ..health
        };
        let last_error = health
            .last_error
            .as_ref()
            .or(object.status.last_error.as_ref());
        let last_error = last_error.map(|error| error_without_content(error));
        let conditions = conditions(&health);
        let status = PipeStatus {
            state: Some(health.state),
            rate: health.rate.or_else(|| object.status.rate.clone()),
            last_error,
            function_replicas: replicas,
            ..PipeStatus::default()
        };
        let written = self.pipes.write_status(object, status, conditions, now);
        let status = written.await?;
        let mut objects = self.objects.lock().unwrap_or_else(PoisonError::into_inner);
        // The watch may be later than the next comparison.
        if let Some(known) = objects.get_mut(&object.name) {
            Arc::make_mut(known).status = status;
        }
        Ok(())
    }
}

fn invalid(error: &str) -> PipeHealth {
    PipeHealth {
        phase: PipePhase::NotRunning,
        state: error.to_owned(),
        sent: 0,
        given_up: 0,
        unmapped: 0,
        rate: None,
        last_error: None,
        blocked: None,
    }
}

fn conditions(health: &PipeHealth) -> [ConditionUpdate; 2] {
    let reason = match health.phase {
        PipePhase::Running => Reason::AsExpected,
        PipePhase::Paused => Reason::Paused,
        PipePhase::NotRunning => Reason::NotRunning,
        PipePhase::TargetUnavailable => Reason::TargetUnavailable,
        PipePhase::Blocked => Reason::RecordRefused,
    };
    let state = health.state.as_str();
    let ready = if health.is_ready() {
        ConditionUpdate::holds(ConditionType::Ready, reason, state)
    } else {
        ConditionUpdate::does_not_hold(ConditionType::Ready, reason, state)
    };
    let blocked = if health.phase == PipePhase::Blocked {
        ConditionUpdate::holds(ConditionType::Blocked, reason, state)
    } else {
        let text = "the target refuses no record";
        ConditionUpdate::does_not_hold(ConditionType::Blocked, Reason::NotDetected, text)
    };
    [ready, blocked]
}
