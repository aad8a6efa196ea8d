//! `anabranch pipe apply`, `get`, `list` and `delete`: the pipes of a single server, or of a namespace.

use std::sync::Arc;

use anabranch_catalog::manifests::api::{Kind, ObjectName};
use anabranch_catalog::pipes::api::{
    ApplyPipesInput, ApplyPipesOutput, DeletePipeInput, GetPipesOutput, PipeManifest,
};
use anabranch_catalog::pipes::{ApplyOutcome, PipeCatalog as _};
use anabranch_catalog_kube::Pipes;
use anabranch_client::Operation;
use anabranch_client::command::{
    Failure, Outcome, Output, OutputArgs, print_json, print_line, print_message,
};
use anabranch_pipes::PipeState;
use anabranch_wire::ErrorKind;
use anyhow::anyhow;
use clap::Args;
use serde_json::{Value, json};

use crate::admin::{ServerArgs, status_of_pipes, wait_until_removed};
use crate::confirmation::Confirmation;
use crate::documents::{FileArgs, applied_line, print_manifest, title};
use crate::table::pipe_table;

#[derive(Debug, Args)]
struct CatalogArgs {
    /// Use the Pipe objects of this Kubernetes namespace, with the permissions of your kubeconfig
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

/// The catalog of the Pipe objects in a Kubernetes namespace.
async fn pipe_objects_in(namespace: &str) -> Result<Pipes, Failure> {
    let client = anabranch_catalog_kube::connect()
        .await
        .map_err(|error| anyhow!("connect to Kubernetes: {error}"))?;
    Ok(Pipes::new(&client, namespace))
}

/// `apply -f` refuses an object that has an owner. `pipe apply` and `pipe delete` only warn, because scripts use them on such objects.
async fn warn_of_owner(catalog: &Pipes, object: &ObjectName) {
    match catalog.owner(object).await {
        Ok(None) => {}
        Ok(Some(owner)) => print_message(&format!(
            "warning: {object} is managed by {owner}, which may undo this change: change it there"
        )),
        Err(error) => print_message(&format!(
            "warning: the owner of {object} is unknown: {error}"
        )),
    }
}

pub(super) async fn apply(args: ApplyArgs) -> Result<Outcome, Failure> {
    let manifests = args.files.read_checked()?;
    if manifests.pipes.is_empty() && manifests.secrets.is_empty() {
        return Err(Failure::usage(
            "the files have no Pipe and no Secret: `anabranch apply -f` takes every kind",
        ));
    }
    // Scripts rely on this command to leave streams alone. A manifest could shorten their retention.
    for document in &manifests.documents {
        if document["kind"] != "Pipe" && document["kind"] != "Secret" {
            print_message(&format!(
                "warning: {} skipped: not a Pipe or a Secret. `anabranch apply -f` takes every kind",
                title(document)
            ));
        }
    }

    let pipes = manifests.pipe_objects;
    let secrets = manifests.secrets;
    let applied = if let Some(namespace) = &args.catalog.namespace {
        let catalog = pipe_objects_in(namespace).await?;
        let applied = catalog
            .apply(pipes, secrets)
            .await
            .map_err(anyhow::Error::msg)?;
        for object in &applied {
            if object.outcome == ApplyOutcome::Changed {
                let kind = if object.kind == "pipe" {
                    Kind::Pipe
                } else {
                    Kind::Secret
                };
                warn_of_owner(&catalog, &ObjectName::new(kind, &object.name)).await;
            }
        }
        applied
    } else {
        let server = &args.catalog.server;
        let pipes = pipes.iter().map(|pipe| json!(pipe)).collect();
        let admin = server.connect_as_admin()?;
        let input = ApplyPipesInput { pipes, secrets };
        let output: ApplyPipesOutput = admin
            .call(Operation::APPLY_PIPES, &input)
            .await
            .map_err(|error| server.explain(error))?;
        output.applied
    };
    for applied in &applied {
        print_line(&applied_line(applied))?;
    }
    Ok(Outcome::Done)
}

pub(super) async fn get(args: GetArgs) -> Result<Outcome, Failure> {
    let mut pipes: Vec<PipeManifest> = if let Some(namespace) = &args.catalog.namespace {
        let listed = pipe_objects_in(namespace)
            .await?
            .list()
            .await
            .map_err(anyhow::Error::msg)?;
        listed.iter().map(Into::into).collect()
    } else {
        let server = &args.catalog.server;
        let admin = server.connect_as_admin()?;
        let output: GetPipesOutput = admin
            .call(Operation::GET_PIPES, &json!({}))
            .await
            .map_err(|error| server.explain(error))?;
        output.pipes
    };
    if let Some(name) = &args.pipe {
        pipes.retain(|pipe| pipe.pipe_name == *name);
        if pipes.is_empty() {
            return Err(anyhow!("no pipe {name}: `anabranch pipe list` lists the pipes").into());
        }
    }

    let mut outcome = Outcome::Done;
    for pipe in pipes {
        if let Some(error) = pipe.error {
            print_message(&format!("{}: {error}", pipe.pipe_name));
            outcome = Outcome::Partly;
        }
        if let Some(manifest) = pipe.manifest {
            print_manifest(&manifest, None)?;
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
    if let Some(namespace) = &args.catalog.namespace {
        let catalog = pipe_objects_in(namespace).await?;
        warn_of_owner(&catalog, &ObjectName::new(Kind::Pipe, pipe)).await;
        catalog
            .delete(pipe.clone())
            .await
            .map_err(anyhow::Error::msg)?;
        print_line(&format!("{pipe} is deleted, and stops within seconds"))?;
        return Ok(Outcome::Done);
    }

    let kinesis = args.catalog.server.connect().await?;
    let input = DeletePipeInput {
        pipe_name: pipe.clone(),
    };
    let deleted: Result<Value, _> = kinesis.call(Operation::DELETE_PIPE, &input).await;
    match deleted {
        Ok(_) => wait_until_removed(&kinesis, pipe).await?,
        // The pipe was not applied to the server, so the server has only its position.
        Err(error)
            if error.is(ErrorKind::ResourceNotFoundException)
                || error.is(ErrorKind::UnknownOperationException) =>
        {
            let state = PipeState::new(Arc::new(kinesis));
            state.delete_pipe(pipe).await.map_err(anyhow::Error::new)?;
        }
        Err(error) => return Err(error.into()),
    }
    print_line(&format!("{pipe} is deleted"))?;
    Ok(Outcome::Done)
}
