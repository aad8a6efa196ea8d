//! `kubectl anabranch`: the client commands, for the streams of a namespace.
//!
//! kubectl starts a plugin by its name, so this program behaves as one if it is called `kubectl-anabranch`. It forwards a port
//! to a gateway, reads an access key from its Secret, and starts itself again with both in the environment. Everything that
//! needs the cluster is done by kubectl, with the permissions of the user. That includes the manifests that a gateway does not take.

use std::ffi::{OsStr, OsString};
use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::path::Path;
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::{Duration, Instant};

use anabranch_catalog_kube::LEASE_NAME;
use anabranch_client::Credentials;
use anabranch_client::command::{Failure, Outcome};
use anyhow::{Context as _, anyhow, ensure};
use serde_json::{Value, json};

use crate::blocking;

/// The name under which kubectl finds a plugin.
const PLUGIN: &str = "kubectl-anabranch";
/// Options that kubectl needs too. Each has a value.
const KUBECTL_OPTIONS: [&str; 4] = ["--namespace", "-n", "--context", "--kubeconfig"];
/// The variable in which the plugin passes these options to the command, one a line.
const OPTIONS_VARIABLE: &str = "ANABRANCH_KUBECTL_OPTIONS";
/// The variable in which the plugin passes the namespace of the gateway.
const NAMESPACE_VARIABLE: &str = "ANABRANCH_KUBECTL_NAMESPACE";
/// The label selector of the gateways.
const GATEWAYS: &str = "app.kubernetes.io/name=anabranch,app.kubernetes.io/component=gateway";
/// The only port of the Service of an installation with `tls.only`.
const TLS_PORT: &str = "kinesis-tls";
/// With `tls.only`, a gateway serves plain text at this port of its loopback address.
const LOOPBACK_PORT: u16 = 4567;
/// The label selector of the Secrets with access keys.
const CREDENTIALS: &str = "anabranch.dev/credentials=true";
/// How long the plugin waits for kubectl, which may let the user sign in with a browser.
pub(crate) const TIMEOUT: Duration = Duration::from_mins(5);
const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// Whether this program was started as a plugin.
pub fn is_plugin(program: &OsStr) -> bool {
    Path::new(program).file_name() == Some(OsStr::new(PLUGIN))
}

/// Runs a client command against the namespace that the options name.
pub fn run(arguments: &[OsString]) -> Result<Outcome, Failure> {
    let SplitArguments { options, command } = split(arguments);
    let asks_for_help =
        command.is_empty() || command.iter().any(|word| word == "--help" || word == "-h");
    let mut program = Command::new(std::env::current_exe()?);
    program.args(&command);
    if asks_for_help {
        return finish(program.status()?);
    }

    // A bundle is needed most when no gateway runs, so the command forwards the port itself.
    if command.first().is_some_and(|word| word == "support-bundle") {
        return finish(program.args(options).arg("--cluster").status()?);
    }

    let kubectl = Kubectl(options);
    let gateway = kubectl.gateway(Instant::now() + TIMEOUT)?;
    program.env("ANABRANCH_ENDPOINT", &gateway.endpoint);
    program.env(NAMESPACE_VARIABLE, &gateway.namespace);
    program.env(OPTIONS_VARIABLE, kubectl.0.join(OsStr::new("\n")));
    if let Some(credentials) = &gateway.credentials {
        program.env("AWS_ACCESS_KEY_ID", &credentials.access_key_id);
        program.env("AWS_SECRET_ACCESS_KEY", &credentials.secret_access_key);
    }
    let status = program.status()?;
    // `finish` may exit without running destructors.
    drop(gateway);
    finish(status)
}

/// The namespace of the gateway, if the plugin has started this process.
pub(crate) fn gateway_namespace() -> Option<String> {
    std::env::var(NAMESPACE_VARIABLE).ok()
}

/// Passes on the exit code of the command.
fn finish(status: ExitStatus) -> Result<Outcome, Failure> {
    match status.code() {
        Some(0) => Ok(Outcome::Done),
        Some(3) => Ok(Outcome::Partly),
        Some(130) | None => Ok(Outcome::Interrupted),
        // The command has printed its error.
        Some(code) => std::process::exit(code),
    }
}

struct SplitArguments {
    /// The options for kubectl.
    options: Vec<OsString>,
    /// The arguments for `anabranch`.
    command: Vec<OsString>,
}

/// Splits the options of kubectl from the command. `pause PIPE` is short for `pipe pause PIPE`.
fn split(arguments: &[OsString]) -> SplitArguments {
    let mut options = Vec::new();
    let mut command = Vec::new();
    let mut arguments = arguments.iter();
    while let Some(argument) = arguments.next() {
        let text = argument.to_string_lossy();
        let (name, has_value) = match text.split_once('=') {
            Some((name, _)) => (name, true),
            None => (&*text, false),
        };
        if !KUBECTL_OPTIONS.contains(&name) {
            command.push(argument.clone());
            continue;
        }
        options.push(argument.clone());
        if !has_value {
            options.extend(arguments.next().cloned());
        }
    }

    let is_of_pipe = |word: &OsString| ["pause", "resume", "skip"].iter().any(|name| word == name);
    if command.first().is_some_and(is_of_pipe) {
        command.insert(0, "pipe".into());
    }
    SplitArguments { options, command }
}

/// kubectl with the options of the user.
pub(crate) struct Kubectl(pub(crate) Vec<OsString>);

/// A running kubectl. It is ended when the value is dropped.
pub(crate) struct Process(pub(crate) Child);

/// The result of a kubectl that has ended.
pub(crate) struct Printed {
    pub(crate) status: ExitStatus,
    pub(crate) output: Vec<u8>,
}

impl Printed {
    /// With `--output=json`, kubectl prints nothing, one object, or a list.
    pub(crate) fn objects(&self) -> serde_json::Result<Vec<Value>> {
        if self.output.trim_ascii().is_empty() {
            return Ok(Vec::new());
        }
        let printed: Value = serde_json::from_slice(&self.output)?;
        let items = printed["items"].as_array().cloned();
        Ok(items.unwrap_or_else(|| vec![printed]))
    }
}

/// A forwarded port of a gateway. It is closed when the value is dropped.
pub(crate) struct Gateway {
    pub(crate) endpoint: String,
    namespace: String,
    /// The access key of a Secret, unless the environment has one.
    pub(crate) credentials: Option<Credentials>,
    _forward: Process,
}

impl Kubectl {
    /// The kubectl of the plugin, if the plugin has started this process.
    pub(crate) fn of_plugin() -> Option<Self> {
        let options = std::env::var(OPTIONS_VARIABLE).ok()?;
        Some(Self(options.lines().map(OsString::from).collect()))
    }

    pub(crate) fn in_namespace(namespace: &str) -> Self {
        Self(vec![format!("--namespace={namespace}").into()])
    }

    /// Runs `kubectl ARGUMENTS --filename -` on the documents. kubectl prints its own output.
    pub(crate) fn send(
        &self,
        arguments: &[&str],
        documents: &[Value],
    ) -> anyhow::Result<ExitStatus> {
        let child = self
            .command()
            .args(arguments)
            .args(["--filename", "-"])
            .stdin(Stdio::piped())
            .spawn()
            .context("run kubectl")?;
        let mut process = Process(child);
        process.feed(list_of(documents))?;
        let status = process.wait(Instant::now() + TIMEOUT)?;
        status.with_context(|| timed_out(arguments))
    }

    pub(crate) fn gateway(&self, deadline: Instant) -> Result<Gateway, Failure> {
        let service = self.first("service", GATEWAYS, deadline)?.ok_or_else(|| {
            Failure::Other(anyhow!(
                "no gateway in this namespace: choose another one with -n, or install the chart. \
                 Without the chart, no operator acts on the objects of a namespace"
            ))
        })?;
        let namespace = service["metadata"]["namespace"]
            .as_str()
            .unwrap_or_default()
            .to_owned();
        let port = &service["spec"]["ports"][0];
        let mut forward = if port["name"] == TLS_PORT {
            // The certificate is not for 127.0.0.1. Kubernetes encrypts the tunnel, and it ends inside of the pod.
            let gateways = self
                .first("deployment", GATEWAYS, deadline)?
                .unwrap_or(service);
            self.forward("deployment", &gateways, &LOOPBACK_PORT.into())?
        } else {
            self.forward("service", &service, &port["port"])?
        };

        let endpoint = forward
            .endpoint(deadline)
            .map_err(|error| with_missing_operator(error, self.operator_lease(deadline)))?;
        let mut credentials = None;
        if std::env::var_os("AWS_ACCESS_KEY_ID").is_none()
            && let Some(secret) = self.first("secret", CREDENTIALS, deadline)?
        {
            credentials = Some(Credentials {
                access_key_id: entry(&secret, "accessKeyId")?,
                secret_access_key: entry(&secret, "secretAccessKey")?,
                session_token: None,
            });
        }
        Ok(Gateway {
            endpoint,
            namespace,
            credentials,
            _forward: forward,
        })
    }

    pub(crate) fn command(&self) -> Command {
        let mut command = Command::new("kubectl");
        command.args(&self.0);
        command
    }

    /// Runs `kubectl ARGUMENTS` with `input`. Its errors go to the terminal.
    pub(crate) fn read(
        &self,
        arguments: &[&str],
        input: String,
        deadline: Instant,
    ) -> anyhow::Result<Printed> {
        let mut command = self.command();
        command
            .args(arguments)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped());
        let mut process = Process(command.spawn().context("run kubectl")?);
        process.feed(input)?;
        let mut stdout = process.0.stdout.take().context("kubectl has no output")?;
        let read = blocking::until(deadline, move || {
            let mut bytes = Vec::new();
            stdout.read_to_end(&mut bytes).map(|_| bytes)
        });
        Ok(Printed {
            output: read.with_context(|| timed_out(arguments))??,
            status: process
                .wait(deadline)?
                .with_context(|| timed_out(arguments))?,
        })
    }

    /// Lists the operator's Lease, which is no output if it does not exist.
    fn operator_lease(&self, deadline: Instant) -> anyhow::Result<Printed> {
        let arguments = [
            "get",
            "lease",
            LEASE_NAME,
            "--ignore-not-found",
            "--output",
            "name",
        ];
        self.read(&arguments, String::new(), deadline)
    }

    /// One of the objects with these labels.
    fn first(&self, kind: &str, labels: &str, deadline: Instant) -> anyhow::Result<Option<Value>> {
        let arguments = ["get", kind, "--selector", labels, "--output", "json"];
        let listed = self.read(&arguments, String::new(), deadline)?;
        ensure!(listed.status.success(), "`kubectl get {kind}` failed");
        let list: Value = serde_json::from_slice(&listed.output)?;
        Ok(preferred(&list).cloned())
    }

    fn forward(&self, kind: &str, object: &Value, port: &Value) -> Result<Process, Failure> {
        let name = object["metadata"]["name"].as_str().unwrap_or_default();
        let child = self
            .command()
            .args(["port-forward", &format!("{kind}/{name}")])
            .arg(format!(":{port}"))
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .spawn()?;
        Ok(Process(child))
    }
}

/// The chart's object comes first, because the keys of applications have fewer permissions than its key.
fn preferred(list: &Value) -> Option<&Value> {
    let items = list["items"].as_array()?.iter();
    items.min_by_key(|item| item["metadata"]["labels"]["app.kubernetes.io/name"] != "anabranch")
}

impl Process {
    /// Writes the whole input in a thread, because a write blocks while kubectl does not read.
    fn feed(&mut self, input: String) -> anyhow::Result<()> {
        let mut stdin = self.0.stdin.take().context("kubectl has no input")?;
        // The write fails only if kubectl has ended, and then its status tells why.
        std::thread::spawn(move || stdin.write_all(input.as_bytes()));
        Ok(())
    }

    /// Waits until kubectl has ended. Returns `None` at the deadline.
    fn wait(&mut self, deadline: Instant) -> anyhow::Result<Option<ExitStatus>> {
        loop {
            let status = self.0.try_wait().context("wait for kubectl")?;
            if status.is_some() || Instant::now() >= deadline {
                return Ok(status);
            }
            std::thread::sleep(POLL_INTERVAL);
        }
    }

    /// Waits until the port is open. kubectl prints `Forwarding from 127.0.0.1:40213 -> 4567`.
    fn endpoint(&mut self, deadline: Instant) -> anyhow::Result<String> {
        let stdout = self.0.stdout.take().context("kubectl has no output")?;
        let found = blocking::until(deadline, move || {
            let mut lines = BufReader::new(stdout).lines().map_while(Result::ok);
            let endpoint = lines.find_map(|line| {
                let (address, _) = line.strip_prefix("Forwarding from ")?.split_once(" -> ")?;
                Some(format!("http://{address}"))
            });
            // kubectl prints a line for each connection, and ends if its output is closed.
            std::thread::spawn(move || lines.for_each(drop));
            endpoint
        });
        found
            .context("`kubectl port-forward` opened no port in time")?
            .context("`kubectl port-forward` opened no port")
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        // kubectl may have ended by itself.
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// Adds the likely cause to the `error` of a port forward if the namespace has no `lease`. By default, no gateway starts before an
/// operator has issued its certificate.
fn with_missing_operator(error: anyhow::Error, lease: anyhow::Result<Printed>) -> anyhow::Error {
    if !lease.is_ok_and(|listed| listed.status.success() && listed.output.is_empty()) {
        return error;
    }
    anyhow!(
        "{error}, and the Lease {LEASE_NAME} is missing, so no operator manages this namespace. Check the pods of the operator. \
         With operator.enabled=false, the operator in operator.elsewhere.namespace needs operator.watch=AllNamespaces"
    )
}

fn timed_out(arguments: &[&str]) -> String {
    format!("`kubectl {}` has not ended in time", arguments.join(" "))
}

/// The input for `--filename -`.
pub(crate) fn list_of(documents: &[Value]) -> String {
    json!({ "apiVersion": "v1", "kind": "List", "items": documents }).to_string()
}

/// The decoded value of `key` in a Secret.
fn entry(secret: &Value, key: &str) -> Result<String, Failure> {
    let encoded = secret["data"][key].as_str().unwrap_or_default();
    let decoded = base64_simd::STANDARD
        .decode_to_vec(encoded)
        .map_err(anyhow::Error::new)?;
    Ok(String::from_utf8(decoded).map_err(anyhow::Error::new)?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_key_of_the_chart_comes_before_that_of_an_application() {
        let of_application = serde_json::json!({"metadata": {"name": "airflow-key"}});
        let of_chart =
            serde_json::json!({"metadata": {"labels": {"app.kubernetes.io/name": "anabranch"}}});
        let both = serde_json::json!({"items": [of_application, of_chart]});
        assert_eq!(preferred(&both), Some(&of_chart));
        let alone = serde_json::json!({"items": [of_application]});
        assert_eq!(preferred(&alone), Some(&of_application));
    }

    #[test]
    fn options_of_kubectl_can_stand_anywhere() {
        let arguments = [
            "-n",
            "prod",
            "pause",
            "orders",
            "--context=east",
            "-o",
            "json",
        ];
        let SplitArguments { options, command } = split(&arguments.map(OsString::from));
        assert_eq!(options, ["-n", "prod", "--context=east"]);
        assert_eq!(command, ["pipe", "pause", "orders", "-o", "json"]);
    }

    #[test]
    fn a_kubectl_that_neither_reads_nor_ends_is_given_up() {
        let mut stuck = Command::new("sleep");
        stuck.arg("600").stdin(Stdio::piped());
        let mut process = Process(stuck.spawn().expect("sleep exists"));
        // The input is larger than the buffer of a pipe.
        process.feed("x".repeat(1 << 21)).expect("an input");
        assert_eq!(process.wait(Instant::now()).expect("a child"), None);
    }

    #[test]
    fn a_failed_port_forward_names_the_operator_only_if_its_lease_is_missing() {
        let message = |lease| with_missing_operator(anyhow!("no port"), lease).to_string();
        let listed = |output: &str| Printed {
            status: ExitStatus::default(),
            output: output.into(),
        };
        let unmanaged = message(Ok(listed("")));
        assert!(unmanaged.starts_with("no port, and the Lease anabranch-operator is missing"));
        assert!(unmanaged.ends_with("operator.watch=AllNamespaces"));
        assert_eq!(message(Ok(listed("lease/anabranch-operator"))), "no port");
        assert_eq!(message(Err(anyhow!("no answer"))), "no port");
    }

    #[test]
    fn a_silent_port_forward_is_given_up() {
        // `cat` prints nothing and runs while its input is open.
        let mut silent = Command::new("cat");
        silent.stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut forward = Process(silent.spawn().expect("cat exists"));
        let error = forward.endpoint(Instant::now()).expect_err("no port");
        assert!(error.to_string().ends_with("in time"));
    }
}
