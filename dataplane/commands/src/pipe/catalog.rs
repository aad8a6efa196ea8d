//! `anabranch pipe apply`, `get`, `list` and `delete`: the pipes of a single server, or of a namespace.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};

use anabranch_catalog::pipes::api::{
    ApplyPipesInput, ApplyPipesOutput, DeletePipeInput, GetPipesOutput, PipeManifest,
};
use anabranch_catalog::pipes::{Applied, ApplyOutcome, PipeCatalog as _};
use anabranch_catalog_kube::Pipes;
use anabranch_client::command::{
    ClientArgs, Failure, Outcome, Output, OutputArgs, print_json, print_line, print_message,
};
use anabranch_client::{CallError, Credentials, Kinesis, Operation, timestamp};
use anabranch_crds::{Manifests, pipe_loops};
use anabranch_gateway::{AdminKey, admin_key_file};
use anabranch_pipes::{ConfiguredPipe, PipeState};
use anabranch_status::shapes::{Pipe, PipeList};
use anyhow::{Context as _, anyhow};
use clap::Args;
use serde_json::{Value, json};

use crate::table::{level_prefix, table};

/// How long `delete` waits until the pipe has stopped and its position is removed.
const DELETE_TIMEOUT: Duration = Duration::from_mins(1);
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// How to reach a server, with its admin key if that is at hand.
#[derive(Debug, Args)]
struct ServerArgs {
    /// Data directory of the single server, for its file admin-key
    #[arg(
        long,
        value_name = "DIR",
        env = "ANABRANCH_DATA_DIR",
        default_value = "anabranch-data"
    )]
    data_dir: PathBuf,
    /// A copy of the file admin-key, in place of --data-dir
    #[arg(long, value_name = "FILE", env = "ANABRANCH_ADMIN_KEY_FILE")]
    admin_key: Option<PathBuf>,
    #[command(flatten)]
    client: ClientArgs,
}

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
    /// YAML file with pipes, and the Secrets that they use; - for standard input. Can be repeated
    #[arg(long, short, value_name = "FILE", required = true)]
    file: Vec<PathBuf>,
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
    catalog: CatalogArgs,
}

impl ServerArgs {
    fn key_path(&self) -> PathBuf {
        let in_directory = || self.data_dir.join(admin_key_file::FILE);
        self.admin_key.clone().unwrap_or_else(in_directory)
    }

    fn connect_as_admin(&self) -> Result<Kinesis, Failure> {
        let path = self.key_path();
        let secret = admin_key_file::read(&path).with_context(|| {
            let advice = "name the data directory of the server with --data-dir, or use --namespace for a cluster";
            format!("read {} ({advice})", path.display())
        })?;
        let credentials = Credentials {
            access_key_id: AdminKey::ID.to_owned(),
            secret_access_key: secret,
            session_token: None,
        };
        self.client.connect_as(credentials, AdminKey::REGION)
    }

    /// Adds the path of the admin key to an error that rejects the key.
    fn explain(&self, error: CallError) -> Failure {
        if !is_wrong_key(&error) {
            return error.into();
        }
        let path = self.key_path();
        anyhow!("this server does not accept {}: {error}", path.display()).into()
    }

    /// A client with the admin key if the server accepts it, and otherwise with the credentials of the user.
    async fn connect(&self) -> Result<Kinesis, Failure> {
        let admin = match self.connect_as_admin() {
            Err(error) if self.admin_key.is_some() => return Err(error),
            Err(_) => return self.client.connect(),
            Ok(admin) => admin,
        };
        match status_of_pipes(&admin).await {
            Err(error) if is_wrong_key(&error) && self.admin_key.is_none() => self.client.connect(),
            Err(error) if is_wrong_key(&error) => Err(self.explain(error)),
            _ => Ok(admin),
        }
    }
}

fn is_wrong_key(error: &CallError) -> bool {
    let kinds = ["InvalidSignatureException", "UnrecognizedClientException"];
    error.kind().is_some_and(|kind| kinds.contains(&kind))
}

async fn status_of_pipes(kinesis: &Kinesis) -> Result<Vec<Pipe>, CallError> {
    let listed: PipeList = kinesis.call(Operation::LIST_PIPES, &json!({})).await?;
    Ok(listed.pipes)
}

/// The catalog of the Pipe objects in a Kubernetes namespace.
async fn pipe_objects_in(namespace: &str) -> Result<Pipes, Failure> {
    let client = anabranch_catalog_kube::connect()
        .await
        .map_err(|error| anyhow!("connect to Kubernetes: {error}"))?;
    Ok(Pipes::new(&client, namespace))
}

/// Reads the manifests, and rejects invalid pipes before anything is sent.
fn read(files: &[PathBuf]) -> anyhow::Result<Manifests> {
    let files = files.iter().map(|file| match file.to_str() {
        Some("-") => Path::new("/dev/stdin").to_owned(),
        _ => file.clone(),
    });
    let manifests = Manifests::read_files(&files.collect::<Vec<_>>())?;
    for pipe in &manifests.pipes {
        ConfiguredPipe::check(pipe).map_err(|error| anyhow!("pipe {}: {error}", pipe.name))?;
    }
    if let Some((name, problem)) = pipe_loops(&manifests.pipes).pop_first() {
        return Err(anyhow!("pipe {name}: {problem}"));
    }
    Ok(manifests)
}

pub(super) async fn apply(args: ApplyArgs) -> Result<Outcome, Failure> {
    let manifests = read(&args.file)?;
    if manifests.pipes.is_empty() && manifests.secrets.is_empty() {
        return Err(Failure::usage("the files have no Pipe and no Secret"));
    }
    for stream in &manifests.streams {
        let name = &stream.stream_name;
        print_message(&format!(
            "DataStream {name} skipped: not a Pipe or a Secret"
        ));
    }
    for queue in &manifests.queues {
        let name = &queue.queue_name;
        print_message(&format!("Queue {name} skipped: not a Pipe or a Secret"));
    }
    for skipped in &manifests.skipped {
        let location = &skipped.location;
        print_message(&format!("{location} skipped: not a Pipe or a Secret"));
    }

    let pipes = manifests.pipe_objects;
    let secrets = manifests.secrets;
    let applied = if let Some(namespace) = &args.catalog.namespace {
        pipe_objects_in(namespace)
            .await?
            .apply(pipes, secrets)
            .await
            .map_err(anyhow::Error::msg)?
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
        print_line(&describe(applied))?;
    }
    Ok(Outcome::Done)
}

fn describe(applied: &Applied) -> String {
    let outcome = match applied.outcome {
        ApplyOutcome::Created => "created",
        ApplyOutcome::Changed => "changed",
        ApplyOutcome::Unchanged => "unchanged",
        ApplyOutcome::Unused => "not stored: no pipe uses it",
    };
    let port = applied
        .runtime_api_port
        .map(|port| format!("; its Runtime API has the port {port}"));
    let kind = &applied.kind;
    let name = &applied.name;
    format!("{kind}/{name} {outcome}{}", port.unwrap_or_default())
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
            let text = serde_yaml::to_string(&manifest).map_err(anyhow::Error::new)?;
            print_line(&format!(
                "---\n{}",
                text.strip_suffix('\n').unwrap_or(&text)
            ))?;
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
    let rows = pipes.into_iter().map(|pipe| {
        let state = format!("{}{}", level_prefix(pipe.level), one_line(&pipe.state));
        let rate = pipe.rate.unwrap_or_else(|| "-".to_owned());
        vec![pipe.pipe_name, pipe.stream_name, pipe.target, rate, state]
    });
    print_line(&table(&["PIPE", "STREAM", "TO", "RATE", "STATE"], rows))?;
    Ok(Outcome::Done)
}

/// Shortens a state, which may quote a whole document from a target. The end is kept too, because it says what to do.
fn one_line(state: &str) -> String {
    const KEPT_CHARS: usize = 150;
    let words: Vec<_> = state.split_whitespace().collect();
    let mut chars: Vec<_> = words.join(" ").chars().collect();
    if chars.len() > 2 * KEPT_CHARS {
        chars.splice(KEPT_CHARS..chars.len() - KEPT_CHARS, ['…']);
    }
    chars.into_iter().collect()
}

pub(super) async fn delete(args: DeleteArgs) -> Result<Outcome, Failure> {
    let pipe = &args.pipe;
    if let Some(namespace) = &args.catalog.namespace {
        pipe_objects_in(namespace)
            .await?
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
    let not_in_catalog = ["ResourceNotFoundException", "UnknownOperationException"];
    let deleted: Result<Value, _> = kinesis.call(Operation::DELETE_PIPE, &input).await;
    match deleted {
        Ok(_) => wait_until_removed(&kinesis, pipe).await?,
        // The pipe was not applied to the server, so the server has only its position.
        Err(error)
            if error
                .kind()
                .is_some_and(|kind| not_in_catalog.contains(&kind)) =>
        {
            let state = PipeState::new(Arc::new(kinesis));
            let now = SystemTime::now();
            state
                .delete_pipe(pipe, timestamp(now).as_millis())
                .await
                .map_err(anyhow::Error::new)?;
        }
        Err(error) => return Err(error.into()),
    }
    print_line(&format!("{pipe} is deleted"))?;
    Ok(Outcome::Done)
}

async fn wait_until_removed(kinesis: &Kinesis, pipe: &str) -> Result<(), Failure> {
    let deadline = Instant::now() + DELETE_TIMEOUT;
    while status_of_pipes(kinesis)
        .await?
        .iter()
        .any(|listed| listed.pipe_name == pipe)
    {
        if Instant::now() > deadline {
            let text =
                "is deleted from the server, but is still listed: another process may run it";
            return Err(anyhow!("{pipe} {text}").into());
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    Ok(())
}
