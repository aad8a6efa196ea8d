//! `anabranch pipe apply`, `get`, `list` and `delete`: views of the verbs for manifests, which see only pipes and their Secrets.

use std::sync::Arc;
use std::time::Instant;

use anabranch_catalog::manifests::api::Kind;
use anabranch_catalog::pipes::portable;
use anabranch_client::Kinesis;
use anabranch_client::command::{
    Failure, Outcome, Output, OutputArgs, print_json, print_line, print_message,
};
use anabranch_pipes::PipeState;
use anabranch_wire::ErrorKind;
use anyhow::{anyhow, ensure};
use clap::Args;
use serde_json::{Value, json};

use crate::admin::{ServerArgs, status_of_pipes};
use crate::confirmation::Confirmation;
use crate::documents::{FileArgs, print_manifest, title};
use crate::kubectl::{self, Kubectl};
use crate::table::pipe_table;
use crate::{manifests, objects};

/// The annotation in which kubectl keeps a copy of the manifest.
const LAST_APPLIED: &str = "kubectl.kubernetes.io/last-applied-configuration";

#[derive(Debug, Args)]
struct CatalogArgs {
    /// Use the Pipe objects of this Kubernetes namespace, through kubectl
    #[arg(long, value_name = "NAME")]
    namespace: Option<String>,
    #[command(flatten)]
    server: ServerArgs,
}

#[derive(Debug, Args)]
pub(super) struct ApplyArgs {
    #[command(flatten)]
    files: FileArgs,
    #[command(flatten)]
    catalog: CatalogArgs,
}

#[derive(Debug, Args)]
pub(super) struct GetArgs {
    /// Name of the pipe [default: all]
    pipe: Option<String>,
    #[command(flatten)]
    catalog: CatalogArgs,
}

#[derive(Debug, Args)]
pub(super) struct ListArgs {
    #[command(flatten)]
    server: ServerArgs,
    #[command(flatten)]
    output: OutputArgs,
}

#[derive(Debug, Args)]
pub(super) struct DeleteArgs {
    /// Name of the pipe
    pipe: String,
    #[command(flatten)]
    confirmation: Confirmation,
    #[command(flatten)]
    catalog: CatalogArgs,
}

impl CatalogArgs {
    /// `None` if the pipes are those of a single server.
    fn kubectl(&self) -> Option<Kubectl> {
        let named = self.namespace.as_deref().map(Kubectl::in_namespace);
        named.or_else(Kubectl::of_plugin)
    }
}

/// The Pipe objects of a cluster: all, or at most the one with the name.
fn pipe_objects(kubectl: &Kubectl, name: Option<&str>) -> anyhow::Result<Vec<Value>> {
    let mut arguments = vec![
        "get",
        "--output=json",
        "--ignore-not-found",
        "--",
        "pipes.anabranch.dev",
    ];
    arguments.extend(name);
    let deadline = Instant::now() + kubectl::TIMEOUT;
    let got = kubectl.read(&arguments, String::new(), deadline)?;
    ensure!(got.status.success(), "`kubectl get pipes` failed");
    Ok(got.objects()?)
}

fn no_pipe(name: &str) -> Failure {
    anyhow!("no pipe {name} has been applied: `anabranch pipe get` prints those that have").into()
}

pub(super) async fn apply(args: ApplyArgs) -> Result<Outcome, Failure> {
    let mut manifests = args.files.read_checked()?;
    if manifests.pipes.is_empty() && manifests.secrets.is_empty() {
        return Err(Failure::usage(
            "the files have no Pipe and no Secret: `anabranch apply -f` takes every kind",
        ));
    }
    // Scripts rely on this command to leave streams alone. A manifest could shorten their retention.
    let is_other = |it: &mut Value| it["kind"] != "Pipe" && it["kind"] != "Secret";
    for document in manifests.documents.extract_if(.., is_other) {
        print_message(&format!(
            "warning: {} skipped: not a Pipe or a Secret. `anabranch apply -f` takes every kind",
            title(&document)
        ));
    }
    manifests.streams.clear();

    let kinesis = match args.catalog.namespace {
        Some(_) => None,
        None => Some(args.catalog.server.connect().await?),
    };
    manifests::apply_pipes(kinesis.as_ref(), args.catalog.kubectl(), &manifests).await
}

pub(super) async fn get(args: GetArgs) -> Result<Outcome, Failure> {
    let name = args.pipe.as_deref();
    let Some(kubectl) = args.catalog.kubectl() else {
        let kinesis = args.catalog.server.connect().await?;
        return match (objects::print(&kinesis, Kind::Pipe, name).await, name) {
            (Err(Failure::Call(error)), Some(name))
                if error.is(ErrorKind::ResourceNotFoundException) =>
            {
                Err(no_pipe(name))
            }
            (printed, _) => printed,
        };
    };
    let objects = pipe_objects(&kubectl, name)?;
    if let Some(name) = name.filter(|_| objects.is_empty()) {
        return Err(no_pipe(name));
    }
    let mut outcome = Outcome::Done;
    for mut object in objects {
        if let Some(Value::Object(annotations)) = object.pointer_mut("/metadata/annotations") {
            annotations.remove(LAST_APPLIED);
        }
        let title = title(&object);
        match serde_json::from_value(object) {
            Ok(pipe) => print_manifest(&json!(portable(&pipe)), None)?,
            Err(error) => {
                print_message(&format!("{title}: this release cannot read it: {error}"));
                outcome = Outcome::Partly;
            }
        }
    }
    Ok(outcome)
}

pub(super) async fn list(args: ListArgs) -> Result<Outcome, Failure> {
    let pipes = status_of_pipes(&args.server.connect().await?).await?;
    if args.output.output == Output::Json {
        print_json(&json!(pipes))?;
        return Ok(Outcome::Done);
    }
    print_line(&pipe_table(pipes))?;
    Ok(Outcome::Done)
}

pub(super) async fn delete(args: DeleteArgs) -> Result<Outcome, Failure> {
    let pipe = &args.pipe;
    args.confirmation
        .require(&format!("delete the pipe {pipe} with its position?"))?;
    if let Some(kubectl) = args.catalog.kubectl() {
        if let Some(object) = pipe_objects(&kubectl, Some(pipe))?.pop() {
            return manifests::delete_with_kubectl(kubectl, object);
        }
        if args.catalog.namespace.is_some() {
            return Err(no_pipe(pipe));
        }
    }

    let kinesis = args.catalog.server.connect().await?;
    if is_applied(&kinesis, pipe).await? {
        manifests::delete_pipe(&kinesis, pipe).await?;
    } else {
        // The server has only its position.
        let state = PipeState::new(Arc::new(kinesis));
        state.delete_pipe(pipe).await.map_err(anyhow::Error::new)?;
    }
    print_line(&format!("{pipe} is deleted"))?;
    Ok(Outcome::Done)
}

/// Whether the server has the manifest of a pipe. The gateway of a cluster has none, and says so with a `ValidationException`.
async fn is_applied(kinesis: &Kinesis, pipe: &str) -> Result<bool, Failure> {
    match objects::list(kinesis, Kind::Pipe, Some(pipe)).await {
        Ok(_) => Ok(true),
        Err(error) => match error.kind() {
            Some(ErrorKind::ResourceNotFoundException | ErrorKind::ValidationException) => {
                Ok(false)
            }
            _ => Err(objects::explain(error)),
        },
    }
}
