//! Reaches a single server with its admin key, which the commands need for pipes and their Secrets.

use std::path::PathBuf;
use std::time::{Duration, Instant};

use anabranch_client::command::{ClientArgs, Failure};
use anabranch_client::{CallError, Credentials, Kinesis, Operation};
use anabranch_gateway::{AdminKey, admin_key_file};
use anabranch_status::shapes::{Pipe, PipeList, StreamList, StreamStatus};
use anyhow::{Context as _, anyhow};
use clap::Args;
use serde_json::json;

/// How long a command waits until a deleted pipe has stopped and its position is removed.
const DELETE_TIMEOUT: Duration = Duration::from_mins(1);
const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// How long a list waits for figures that it can do without.
const FIGURES_TIMEOUT: Duration = Duration::from_secs(5);

/// How to reach a server, with its admin key if that is at hand.
#[derive(Debug, Args)]
pub(crate) struct ServerArgs {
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
    pub(crate) client: ClientArgs,
}

impl ServerArgs {
    fn key_path(&self) -> PathBuf {
        let in_directory = || self.data_dir.join(admin_key_file::FILE);
        self.admin_key.clone().unwrap_or_else(in_directory)
    }

    fn connect_as_admin(&self) -> Result<Kinesis, Failure> {
        let path = self.key_path();
        let secret =
            admin_key_file::read(&path).with_context(|| format!("read {}", path.display()))?;
        let credentials = Credentials {
            access_key_id: AdminKey::ID.to_owned(),
            secret_access_key: secret,
            session_token: None,
        };
        self.client.connect_as(credentials, AdminKey::REGION)
    }

    /// Adds the path of the admin key to an error that rejects the key.
    fn explain(&self, error: CallError) -> Failure {
        if !error.is_rejected_key() {
            return error.into();
        }
        let path = self.key_path();
        anyhow!("this server does not accept {}: {error}", path.display()).into()
    }

    /// A client with the admin key if the server accepts it, and otherwise with the credentials of the user.
    pub(crate) async fn connect(&self) -> Result<Kinesis, Failure> {
        let admin = match self.connect_as_admin() {
            Err(error) if self.admin_key.is_some() => return Err(error),
            Err(_) => return self.client.connect(),
            Ok(admin) => admin,
        };
        match status_of_pipes(&admin).await {
            Err(error) if error.is_rejected_key() && self.admin_key.is_none() => {
                self.client.connect()
            }
            Err(error) if error.is_rejected_key() => Err(self.explain(error)),
            _ => Ok(admin),
        }
    }
}

pub(crate) async fn status_of_pipes(kinesis: &Kinesis) -> Result<Vec<Pipe>, CallError> {
    let listed: PipeList = kinesis.call(Operation::LIST_PIPES, &json!({})).await?;
    Ok(listed.pipes)
}

/// Empty if the endpoint does not tell, such as AWS.
pub(crate) async fn status_of_streams(kinesis: &Kinesis) -> Vec<StreamStatus> {
    let input = json!({});
    let call = kinesis.call::<_, StreamList>(Operation::LIST_STREAM_STATUS, &input);
    match tokio::time::timeout(FIGURES_TIMEOUT, call).await {
        Ok(Ok(listed)) => listed.streams,
        _ => Vec::new(),
    }
}

pub(crate) async fn wait_until_removed(kinesis: &Kinesis, pipe: &str) -> Result<(), Failure> {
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
