//! `anabranch apply`, `diff` and `delete`: the verbs for manifests of every kind.
//!
//! The server takes all manifests of a command in one call, and checks them all before it changes anything. A cluster's gateway
//! takes only streams, queues and consumers, so `kubectl anabranch` then passes the other documents to kubectl.

mod losses;
mod owners;

use std::time::{Duration, Instant};

use anabranch_catalog::manifests::RecordFormat;
use anabranch_catalog::manifests::api::{
    AppliedObject, ApplyManifestsInput, DeleteManifestsInput, DeleteManifestsOutput, DeleteOutcome,
    DeletedObject, Kind, ObjectName,
};
use anabranch_catalog::pipes::ApplyOutcome;
use anabranch_client::command::{Failure, Outcome, print_line, print_message};
use anabranch_client::{Kinesis, Operation};
use anabranch_crds::manifest::{InvalidManifest, ObjectParser};
use anabranch_crds::{Manifests, StreamConsumer};
use anabranch_user_files::write_yaml;
use anabranch_wire::ErrorKind;
use anyhow::anyhow;
use clap::Args;
use serde_json::Value;

use self::owners::Owned;
use crate::admin::{ServerArgs, wait_until_removed};
use crate::confirmation::Confirmation;
use crate::documents::{FileArgs, title};
use crate::kubectl::{Kubectl, gateway_namespace};
use crate::objects;

/// How long `delete` waits until the objects are gone.
const DELETE_TIMEOUT: Duration = Duration::from_mins(1);
const FOREIGN_CONFIG_MAP: &str = "only a single server stores the kind ConfigMap, and only while a stream names it in spec.format";
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// Create or change streams, queues and pipes from manifests
///
/// Takes the kinds DataStream, Queue, StreamConsumer, Pipe and Secret, and a ConfigMap with the schemas of a stream. A field that a manifest leaves out returns to its default,
/// so run `anabranch diff` first. A manifest is rejected if leaving out a field would shorten the retention or stop the encryption.
/// On a single server, pipes, Secrets and formats need the file admin-key of its data directory. For a cluster, use
/// `kubectl anabranch apply`. Exits with 3 if it has skipped a document of another kind.
#[derive(Debug, Args)]
#[command(after_long_help = APPLY_EXAMPLES)]
pub struct ApplyArgs {
    #[command(flatten)]
    files: FileArgs,
    /// Check the manifests on the server, but change nothing
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    confirmation: Confirmation,
    #[command(flatten)]
    server: ServerArgs,
}

const APPLY_EXAMPLES: &str = "\
Examples:
  anabranch apply -f orders.yaml
  anabranch apply -f manifests/ -f secrets.yaml

  Start from an existing stream:
    anabranch streams get orders > orders.yaml

  The manifest of a pipe that posts each record to a URL:
    apiVersion: anabranch.dev/v1alpha1
    kind: Pipe
    metadata: {name: orders-hook}
    spec:
      stream: orders
      to: {webhook: {url: 'http://127.0.0.1:8080/orders'}}";

/// Show how live objects differ from their manifests
///
/// Shows what `apply` would change, and the values that `apply` would keep although the manifest has others. Exits with 0 if
/// nothing differs, with 1 if something does, and with 2 after an error or a skipped document. The values of Secrets are not shown.
#[derive(Debug, Args)]
pub struct DiffArgs {
    #[command(flatten)]
    files: FileArgs,
    #[command(flatten)]
    server: ServerArgs,
}

/// Delete the streams, queues and pipes that manifests name
///
/// A stream loses its records, a queue its progress and its dead letters, and a pipe its position. Asks first on a terminal, and
/// deletes nothing if a stream has `deletionPolicy: Retain`. Waits until the objects are gone.
#[derive(Debug, Args)]
pub struct DeleteArgs {
    #[command(flatten)]
    files: FileArgs,
    /// Show what would be lost, but delete nothing
    #[arg(long)]
    dry_run: bool,
    /// Succeed also if an object does not exist
    #[arg(long)]
    ignore_not_found: bool,
    #[command(flatten)]
    confirmation: Confirmation,
    #[command(flatten)]
    server: ServerArgs,
}

/// The documents of a command, divided by who takes them.
struct Documents {
    for_server: Vec<Value>,
    for_kubectl: Vec<Value>,
    has_skipped: bool,
    /// Without it, the documents that the server does not take are skipped.
    kubectl: Option<Kubectl>,
}

impl Documents {
    /// `may_pass` says whether kubectl may get a document that the server does not take.
    fn divide(
        manifests: &Manifests,
        kubectl: Option<Kubectl>,
        may_pass: fn(&Value) -> bool,
    ) -> Result<Self, Failure> {
        let documents = manifests.documents.clone();
        if documents.is_empty() {
            return Err(anyhow!("the files have no manifest").into());
        }
        documents.iter().try_for_each(check_namespace)?;
        documents.iter().try_for_each(check_name)?;
        let mut for_server = Vec::new();
        let mut for_kubectl = Vec::new();
        let mut has_skipped = false;
        for document in documents {
            match kind_of(&document) {
                // A single server deletes the `ConfigMap` of a stream with it. Any other may belong to another program.
                Ok(Kind::ConfigMap) if !may_pass(&document) => {
                    let name = document["metadata"]["name"].as_str().unwrap_or_default();
                    let is_named = manifests
                        .secrets
                        .contains_key(&RecordFormat::config_map_key(name));
                    if is_named && kubectl.is_none() {
                        for_server.push(document);
                    } else {
                        print_message(&format!(
                            "warning: {} skipped: {FOREIGN_CONFIG_MAP}",
                            title(&document)
                        ));
                        has_skipped = true;
                    }
                }
                Ok(Kind::Pipe | Kind::Secret | Kind::ConfigMap) if kubectl.is_some() => {
                    for_kubectl.push(document);
                }
                Ok(_) => for_server.push(document),
                Err(_) if kubectl.is_some() && may_pass(&document) => for_kubectl.push(document),
                Err(reason) => {
                    print_message(&format!("warning: {} skipped: {reason}", title(&document)));
                    has_skipped = true;
                }
            }
        }
        if for_server.is_empty() && for_kubectl.is_empty() {
            return Err(anyhow!("the files have no manifest that the server takes").into());
        }
        Ok(Self {
            for_server,
            for_kubectl,
            has_skipped,
            kubectl,
        })
    }

    /// Reports the `ConfigMap`s that the server has not stored, and returns the other objects.
    fn without_skipped(&mut self, mut objects: Vec<AppliedObject>) -> Vec<AppliedObject> {
        let is_skipped = |it: &mut AppliedObject| {
            it.kind == Kind::ConfigMap && it.outcome == ApplyOutcome::Unused
        };
        for object in objects.extract_if(.., is_skipped) {
            print_message(&format!(
                "warning: ConfigMap {} skipped: {FOREIGN_CONFIG_MAP}",
                object.name
            ));
            self.has_skipped = true;
        }
        objects
    }

    /// Fails if kubectl would delete an object that has an owner.
    fn check_unowned(&self) -> Result<(), Failure> {
        if let Some(kubectl) = &self.kubectl
            && let Some(first) = owners::owned(kubectl, &self.for_kubectl)?.first()
        {
            return Err(objects::owned(&title(&first.document), &first.owner));
        }
        Ok(())
    }

    /// Takes the documents whose objects have an owner away from kubectl, and returns them. Fails if one differs from its object.
    fn take_owned(&mut self) -> Result<Vec<Value>, Failure> {
        let Some(kubectl) = &self.kubectl else {
            return Ok(Vec::new());
        };
        let mut unchanged = Vec::new();
        for Owned { document, owner } in owners::owned(kubectl, &self.for_kubectl)? {
            if owners::would_change(kubectl, &document)? {
                return Err(objects::owned(&title(&document), &owner));
            }
            unchanged.push(document);
        }
        self.for_kubectl.retain(|other| !unchanged.contains(other));
        Ok(unchanged)
    }

    /// Passes its documents to `kubectl ARGUMENTS`. Returns `Failed` if kubectl exits with 1, or else `Partly` if a document is skipped.
    fn pass_others_on(&self, arguments: &[&str]) -> Result<Outcome, Failure> {
        let success = if self.has_skipped {
            Outcome::Partly
        } else {
            Outcome::Done
        };
        let Some(kubectl) = self
            .kubectl
            .as_ref()
            .filter(|_| !self.for_kubectl.is_empty())
        else {
            return Ok(success);
        };
        let status = kubectl.send(arguments, &self.for_kubectl)?;
        match status.code() {
            Some(0) => Ok(success),
            Some(1) => Ok(Outcome::Failed),
            _ => Err(anyhow!("kubectl failed with {status}").into()),
        }
    }
}

/// The kind of a document, or why a server does not take the document. Other projects have a kind `Queue` too.
fn kind_of(document: &Value) -> Result<Kind, InvalidManifest> {
    let kind: Kind = document["kind"].as_str().unwrap_or_default().parse()?;
    if !is_of_anabranch(document) && kind != Kind::ConfigMap {
        return Err(InvalidManifest::new(
            "its apiVersion is not of the group anabranch.dev",
        ));
    }
    Ok(kind)
}

/// Whether a document has a kind of the group `anabranch.dev`, or is a Secret.
fn is_of_anabranch(document: &Value) -> bool {
    let version = document["apiVersion"].as_str().unwrap_or_default();
    document["kind"] == "Secret" || version.starts_with("anabranch.dev/")
}

/// Rejects a document of a known kind if it is unclear which object it names.
fn check_name(document: &Value) -> anyhow::Result<()> {
    let Some(kind) = kind_of(document)
        .ok()
        .filter(|kind| *kind != Kind::ConfigMap)
    else {
        return Ok(());
    };
    let invalid = |reason: InvalidManifest| anyhow!("{}: {reason}", title(document));
    ObjectName::of(document).map_err(invalid)?;
    // The reader of the files has checked the other kinds. A misspelt `consumerName` would name another consumer.
    if kind == Kind::StreamConsumer {
        ObjectParser::default()
            .parse::<StreamConsumer>(document)
            .map_err(invalid)?;
    }
    Ok(())
}

/// A gateway acts in its own namespace, where another object may have the same name.
fn check_namespace(document: &Value) -> anyhow::Result<()> {
    let Some(current) = gateway_namespace() else {
        return Ok(());
    };
    match &document["metadata"]["namespace"] {
        Value::String(named) if *named != current => Err(anyhow!(
            "{} belongs to the namespace {named}, not to {current}: add --namespace {named}",
            title(document)
        )),
        Value::String(_) | Value::Null => Ok(()),
        _ => Err(anyhow!(
            "{}: metadata.namespace: a name must be text: put it in quotes",
            title(document)
        )),
    }
}

/// One hunk in the format of `diff -u`. A manifest is short, so the hunk has all its lines.
fn unified_diff(before: &str, after: &str) -> String {
    let diff = similar::TextDiff::from_lines(before, after);
    let hunk = diff.unified_diff().context_radius(before.len()).to_string();
    hunk.trim_end_matches('\n').to_owned()
}

/// The name of an object in the output, such as `queue/billing`.
fn path(kind: Kind, name: &str) -> String {
    format!("{}/{name}", kind.to_string().to_lowercase())
}

/// A line such as `pipe/orders created`.
fn applied_line(object: &AppliedObject) -> String {
    let outcome = match object.outcome {
        ApplyOutcome::Created => "created",
        ApplyOutcome::Changed => "changed",
        ApplyOutcome::Unchanged => "unchanged",
        ApplyOutcome::Unused => "not stored: no pipe uses it",
    };
    let port = object
        .runtime_api_port
        .map(|port| format!("; its Runtime API has the port {port}"));
    let name = path(object.kind, &object.name);
    format!("{name} {outcome}{}", port.unwrap_or_default())
}

pub async fn apply(args: ApplyArgs) -> Result<Outcome, Failure> {
    let manifests = args.files.read_checked()?;
    let documents = Documents::divide(&manifests, Kubectl::of_plugin(), |_| true)?;
    let kinesis = args.server.connect().await?;
    if !args.dry_run {
        losses::confirm_retentions(&kinesis, &documents.for_server, &args.confirmation).await?;
    }
    apply_documents(Some(&kinesis), &manifests, documents, args.dry_run).await
}

/// Applies manifests that are all pipes and Secrets. Only `kubectl` can do that without a `kinesis`.
pub(crate) async fn apply_pipes(
    kinesis: Option<&Kinesis>,
    kubectl: Option<Kubectl>,
    manifests: &Manifests,
) -> Result<Outcome, Failure> {
    let documents = Documents::divide(manifests, kubectl, |_| true)?;
    apply_documents(kinesis, manifests, documents, false).await
}

async fn apply_documents(
    kinesis: Option<&Kinesis>,
    manifests: &Manifests,
    mut documents: Documents,
    dry_run: bool,
) -> Result<Outcome, Failure> {
    let unchanged = documents.take_owned()?;
    let note = if dry_run { " (dry run)" } else { "" };
    if let Some(kinesis) = kinesis {
        let input = ApplyManifestsInput {
            manifests: documents.for_server.clone(),
            dry_run,
            ..ApplyManifestsInput::default()
        };
        for object in documents.without_skipped(send(kinesis, &input).await?) {
            print_line(&format!("{}{note}", applied_line(&object)))?;
        }
        warn_of_missing_streams(kinesis, manifests).await;
    }
    for document in &unchanged {
        let kind = document["kind"].as_str().unwrap_or_default().to_lowercase();
        let name = document["metadata"]["name"].as_str().unwrap_or_default();
        print_line(&format!("{kind}/{name} unchanged{note}"))?;
    }

    let mut arguments = vec!["apply"];
    arguments.extend(dry_run.then_some("--dry-run=server"));
    documents.pass_others_on(&arguments)
}

/// A pipe may be applied before its streams, but a missing stream is more often a misspelt one.
async fn warn_of_missing_streams(kinesis: &Kinesis, manifests: &Manifests) {
    for pipe in &manifests.pipes {
        // A mirror creates its target, with the settings of its source.
        let source = pipe.source.is_none().then(|| pipe.local_stream());
        for name in source.into_iter().chain(pipe.failure_stream.as_deref()) {
            let mut in_files = manifests.streams.iter();
            if !in_files.any(|stream| stream.stream_name == name)
                && let Err(Failure::Call(error)) =
                    objects::manifest_of(kinesis, Kind::DataStream, name).await
                && error.is(ErrorKind::ResourceNotFoundException)
            {
                print_message(&format!(
                    "warning: Pipe {}: there is no stream {name}. `anabranch streams create {name}` creates it",
                    pipe.name
                ));
            }
        }
    }
}

async fn send(
    kinesis: &Kinesis,
    input: &ApplyManifestsInput,
) -> Result<Vec<AppliedObject>, Failure> {
    if input.manifests.is_empty() {
        return Ok(Vec::new());
    }
    objects::apply(kinesis, input).await
}

pub async fn diff(args: DiffArgs) -> Result<Outcome, Failure> {
    // The exit code 1 means that there are differences, so each error gets the exit code 2.
    print_differences(&args)
        .await
        .map_err(|failure| match failure {
            Failure::Call(error) => Failure::usage(match error.hint() {
                Some(hint) => format!("{error}\n hint: {hint}"),
                None => error.to_string(),
            }),
            Failure::Io(error) => Failure::usage(error.to_string()),
            Failure::Other(error) => Failure::usage(format!("{error:#}")),
            Failure::CommandLine(_) | Failure::Usage(_) => failure,
        })
}

async fn print_differences(args: &DiffArgs) -> Result<Outcome, Failure> {
    let mut documents =
        Documents::divide(&args.files.read_checked()?, Kubectl::of_plugin(), |_| true)?;
    let input = ApplyManifestsInput {
        manifests: documents.for_server.clone(),
        dry_run: true,
        ..ApplyManifestsInput::default()
    };
    let mut differs = false;
    for object in documents.without_skipped(send(&args.server.connect().await?, &input).await?) {
        let name = path(object.kind, &object.name);
        if matches!(
            object.outcome,
            ApplyOutcome::Created | ApplyOutcome::Changed
        ) {
            differs = true;
            print_line(&format!("--- live/{name}\n+++ applied/{name}"))?;
            if matches!(object.kind, Kind::Secret | Kind::ConfigMap) {
                print_line("The values differ, and are not shown.")?;
            } else {
                let before = yaml(object.current.as_ref())?;
                let after = yaml(object.manifest.as_ref())?;
                print_line(&unified_diff(&before, &after))?;
            }
        }
        if let Some(kept) = object.manifest.filter(|_| !object.not_applied.is_empty()) {
            differs = true;
            let mut stated = kept.clone();
            if let Some(Value::Object(spec)) = stated.get_mut("spec") {
                spec.extend(object.not_applied);
            }
            print_line(&format!("--- kept/{name}\n+++ manifest/{name}"))?;
            print_line(&unified_diff(&yaml(Some(&kept))?, &yaml(Some(&stated))?))?;
        }
    }

    match documents.pass_others_on(&["diff"])? {
        Outcome::Partly => Err(anyhow!("the skipped documents were not compared").into()),
        _ if differs => Ok(Outcome::Failed),
        of_others => Ok(of_others),
    }
}

/// A missing object has no lines.
fn yaml(manifest: Option<&Value>) -> anyhow::Result<String> {
    Ok(manifest.map(write_yaml).transpose()?.unwrap_or_default())
}

pub async fn delete(args: DeleteArgs) -> Result<Outcome, Failure> {
    // The files may also have a Namespace or a volume claim, whose deletion loses more than this command announces.
    let documents = Documents::divide(&args.files.read()?, Kubectl::of_plugin(), is_of_anabranch)?;
    documents.check_unowned()?;
    let mut outcome = Outcome::Done;
    let confirm = |planned: &[DeletedObject]| {
        losses::check_retained(&documents.for_server, planned)?;
        if args.dry_run {
            return Ok(());
        }
        losses::confirm_deletions(planned, &documents.for_kubectl, &args.confirmation)
    };
    if documents.for_server.is_empty() {
        confirm(&[])?;
    } else {
        let kinesis = args.server.connect().await?;
        let mut input = DeleteManifestsInput {
            objects: names_in_api(&kinesis, &documents.for_server).await?,
            dry_run: true,
        };
        if args.confirmation.is_needed() || documents.for_server.iter().any(losses::is_retained) {
            confirm(&call_delete(&kinesis, &input).await?)?;
        }
        input.dry_run = args.dry_run;
        let deleted = call_delete(&kinesis, &input).await?;
        for object in &deleted {
            let name = path(object.kind, &object.name);
            match object.outcome {
                DeleteOutcome::Deleted if args.dry_run => {
                    print_line(&format!("{name} deleted (dry run)"))?;
                    for loss in &object.losses {
                        print_line(&format!("  {loss}"))?;
                    }
                }
                DeleteOutcome::Deleted => print_line(&format!("{name} deleted"))?,
                DeleteOutcome::NotFound if args.ignore_not_found => {}
                DeleteOutcome::NotFound => {
                    print_message(&format!("error: {name} not found"));
                    outcome = Outcome::Failed;
                }
            }
        }
        if !args.dry_run {
            wait_until_gone(&kinesis, deleted).await?;
        }
    }

    let timeout = format!("--timeout={}s", DELETE_TIMEOUT.as_secs());
    let mut arguments = vec!["delete", &timeout];
    arguments.extend(args.dry_run.then_some("--dry-run=server"));
    arguments.extend(args.ignore_not_found.then_some("--ignore-not-found"));
    let of_others = documents.pass_others_on(&arguments)?;
    Ok(if outcome == Outcome::Done {
        of_others
    } else {
        outcome
    })
}

/// The objects of the documents. A consumer names a `DataStream` object, whose stream may have another name in the Kinesis API.
async fn names_in_api(kinesis: &Kinesis, documents: &[Value]) -> Result<Vec<ObjectName>, Failure> {
    let is_consumer = |document: &Value| document["kind"] == "StreamConsumer";
    let mut streams = Vec::new();
    if documents.iter().any(is_consumer) {
        // As for `apply`, a stream in the files takes precedence over one on the server.
        let in_files = documents
            .iter()
            .filter(|document| document["kind"] == "DataStream");
        streams.extend(in_files.cloned());
        let stored = objects::list(kinesis, Kind::DataStream, None)
            .await
            .map_err(objects::explain)?;
        streams.extend(stored.into_iter().filter_map(|stream| stream.manifest));
    }

    let mut names = Vec::new();
    for mut document in documents.iter().cloned() {
        if is_consumer(&document)
            && let Some(reference) = document.pointer_mut("/spec/stream")
            && let Some(stream) = streams
                .iter()
                .find(|stream| stream["metadata"]["name"] == *reference)
        {
            *reference = ObjectName::of(stream)
                .map_err(anyhow::Error::msg)?
                .name
                .into();
        }
        names.push(ObjectName::of(&document).map_err(anyhow::Error::new)?);
    }
    Ok(names)
}

/// Deletes a pipe of a single server, and waits until it has stopped.
pub(crate) async fn delete_pipe(kinesis: &Kinesis, name: &str) -> Result<(), Failure> {
    let input = DeleteManifestsInput {
        objects: vec![ObjectName::new(Kind::Pipe, name)],
        dry_run: false,
    };
    wait_until_gone(kinesis, call_delete(kinesis, &input).await?).await
}

/// Deletes the object of a cluster that `document` names.
pub(crate) fn delete_with_kubectl(kubectl: Kubectl, document: Value) -> Result<Outcome, Failure> {
    let documents = Documents {
        for_server: Vec::new(),
        for_kubectl: vec![document],
        has_skipped: false,
        kubectl: Some(kubectl),
    };
    documents.check_unowned()?;
    documents.pass_others_on(&["delete", "--wait=false"])
}

async fn call_delete(
    kinesis: &Kinesis,
    input: &DeleteManifestsInput,
) -> Result<Vec<DeletedObject>, Failure> {
    let output: DeleteManifestsOutput = kinesis
        .call(Operation::DELETE_MANIFESTS, input)
        .await
        .map_err(objects::explain)?;
    Ok(output.objects)
}

/// Waits until the names can be used again. A dry run finds the objects that remain, and needs no further permission.
async fn wait_until_gone(
    kinesis: &Kinesis,
    mut remaining: Vec<DeletedObject>,
) -> Result<(), Failure> {
    remaining.retain(|object| matches!(object.outcome, DeleteOutcome::Deleted));
    for pipe in remaining.iter().filter(|object| object.kind == Kind::Pipe) {
        wait_until_removed(kinesis, &pipe.name).await?;
    }
    remaining.retain(|object| !matches!(object.kind, Kind::Pipe | Kind::Secret | Kind::ConfigMap));

    let deadline = Instant::now() + DELETE_TIMEOUT;
    while let Some(first) = remaining.first() {
        if Instant::now() > deadline {
            let name = path(first.kind, &first.name);
            let seconds = DELETE_TIMEOUT.as_secs();
            return Err(anyhow!("{name} is still being deleted after {seconds} s").into());
        }
        tokio::time::sleep(POLL_INTERVAL).await;
        let names = remaining.into_iter().map(|object| ObjectName {
            kind: object.kind,
            name: object.name,
        });
        let input = DeleteManifestsInput {
            objects: names.collect(),
            dry_run: true,
        };
        remaining = call_delete(kinesis, &input).await?;
        remaining.retain(|object| matches!(object.outcome, DeleteOutcome::Deleted));
    }
    Ok(())
}
