//! Collects from a namespace with kubectl, and so with the permissions of the user. Collects no Secret and no `ConfigMap`.

use std::io::{self, Read as _};
use std::process::Stdio;
use std::time::Instant;

use anabranch_client::Kinesis;
use anabranch_client::command::{ClientArgs, Failure};
use anyhow::{Context as _, anyhow, ensure};
use serde_json::Value;

use super::bundle::{Bundle, FILE_BYTES_MAX, STEP_TIMEOUT};
use super::server;
use crate::kubectl::{Gateway, Kubectl, Process};

const CUSTOM_KINDS: [&str; 7] = [
    "datastreams",
    "pipes",
    "queues",
    "reshards",
    "shardpools",
    "shards",
    "streamconsumers",
];
const WORKLOAD_KINDS: [&str; 3] = ["deployments", "statefulsets", "persistentvolumeclaims"];
const SELECTOR: &str = "--selector=app.kubernetes.io/name=anabranch";
/// The components whose pods run only Anabranch. The function of a pipe may print anything.
const COMPONENTS: [&str; 4] = ["gateway", "operator", "shard", "worker"];
const LOG_LINES: &str = "--tail=2000";
const ADMIN_PORT: u16 = 9567;

pub(super) async fn collect(
    bundle: &mut Bundle,
    kubectl: &Kubectl,
    client: &ClientArgs,
) -> io::Result<()> {
    let version = json(kubectl, &["version"]);
    bundle.add_json("versions/kubernetes.json", version).await?;
    for kind in CUSTOM_KINDS {
        let arguments = ["get", &format!("{kind}.anabranch.dev")];
        let name = format!("objects/{kind}.json");
        bundle.add_json(&name, json(kubectl, &arguments)).await?;
    }
    for kind in WORKLOAD_KINDS {
        let arguments = ["get", kind, SELECTOR];
        let name = format!("objects/{kind}.json");
        bundle.add_json(&name, json(kubectl, &arguments)).await?;
    }
    let events = json(kubectl, &["get", "events"]);
    bundle.add_json("events.json", events).await?;
    let listed = json(kubectl, &["get", "pods", SELECTOR]);
    let Some(list) = bundle.add_json("objects/pods.json", listed).await? else {
        bundle.note_gap("status, logs and metrics", "the pods are unknown");
        return Ok(());
    };

    // The port stays open until the gateway is dropped.
    match kubectl.gateway(Instant::now() + STEP_TIMEOUT) {
        Ok(gateway) => match connect(client, &gateway) {
            Ok(kinesis) => server::collect_status(bundle, &kinesis).await?,
            Err(failure) => bundle.note_gap("status", &server::reason(&failure)),
        },
        Err(failure) => bundle.note_gap("status", &server::reason(&failure)),
    }

    let all = list["items"].as_array().into_iter().flatten();
    let pods: Vec<Pod<'_>> = all.filter_map(Pod::of).collect();
    if !pods.iter().any(|pod| pod.component == "operator") {
        let advice = "it is not in this namespace: collect a second bundle from its own";
        bundle.note_gap("the operator", advice);
    }
    for pod in &pods {
        collect_logs(bundle, kubectl, pod).await?;
    }
    // A network policy can make each of these requests time out, so they are last.
    for pod in &pods {
        let Pod {
            name, namespace, ..
        } = pod;
        let path = format!("/api/v1/namespaces/{namespace}/pods/{name}:{ADMIN_PORT}/proxy/metrics");
        let arguments = ["get", "--raw", &path];
        let file = format!("metrics/{name}.txt");
        bundle
            .add_metrics(&file, output(kubectl, &arguments))
            .await?;
    }
    Ok(())
}

fn connect(client: &ClientArgs, gateway: &Gateway) -> Result<Kinesis, Failure> {
    let mut client = client.clone();
    client.endpoint_url = Some(gateway.endpoint.parse().map_err(Failure::usage)?);
    let kinesis = client.connect()?;
    if let Some(credentials) = &gateway.credentials {
        kinesis.replace_credentials(credentials.clone());
    }
    Ok(kinesis)
}

struct Pod<'a> {
    name: &'a str,
    namespace: &'a str,
    component: &'a str,
    has_restarted: bool,
}

impl<'a> Pod<'a> {
    /// `None` if the pod is not one of [`COMPONENTS`].
    fn of(object: &'a Value) -> Option<Self> {
        let metadata = &object["metadata"];
        let component = metadata["labels"]["app.kubernetes.io/component"].as_str();
        let containers = object["status"]["containerStatuses"].as_array();
        Some(Self {
            name: metadata["name"].as_str()?,
            namespace: metadata["namespace"].as_str()?,
            component: component.filter(|component| COMPONENTS.contains(component))?,
            has_restarted: containers
                .into_iter()
                .flatten()
                .any(|container| container["restartCount"].as_u64() > Some(0)),
        })
    }
}

async fn collect_logs(bundle: &mut Bundle, kubectl: &Kubectl, pod: &Pod<'_>) -> io::Result<()> {
    let current = ["logs", pod.name, LOG_LINES];
    let name = format!("logs/{}.log", pod.name);
    bundle.add_log(&name, output(kubectl, &current)).await?;
    if pod.has_restarted {
        let previous = ["logs", pod.name, LOG_LINES, "--previous"];
        let name = format!("logs/{}.previous.log", pod.name);
        bundle.add_log(&name, output(kubectl, &previous)).await?;
    }
    Ok(())
}

async fn json(kubectl: &Kubectl, arguments: &[&str]) -> anyhow::Result<Value> {
    let bytes = output(kubectl, &[arguments, &["--output=json"]].concat()).await?;
    serde_json::from_slice(&bytes).map_err(|_| anyhow!("kubectl has printed no JSON"))
}

/// What kubectl prints. Its errors go to the terminal and not into the archive. kubectl is ended if the future is dropped.
async fn output(kubectl: &Kubectl, arguments: &[&str]) -> anyhow::Result<Vec<u8>> {
    let mut command = kubectl.command();
    command
        .args(arguments)
        .stdin(Stdio::null())
        .stdout(Stdio::piped());
    let mut process = Process(command.spawn().context("run kubectl")?);
    let stdout = process.0.stdout.take().context("kubectl has no output")?;
    let read = tokio::task::spawn_blocking(move || {
        let mut bytes = Vec::new();
        let mut limited = stdout.take(FILE_BYTES_MAX as u64);
        limited.read_to_end(&mut bytes).map(|_| bytes)
    });
    let bytes = read.await??;
    ensure!(
        bytes.len() < FILE_BYTES_MAX,
        "larger than {} MiB",
        FILE_BYTES_MAX >> 20
    );
    let status = process.0.wait()?;
    ensure!(status.success(), "`kubectl {}` failed", arguments.join(" "));
    Ok(bytes)
}
