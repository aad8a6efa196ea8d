//! Finds the credentials with which a user reads the source of a mirror.
//!
//! The order is that of the AWS SDKs: the environment, the profile, and the role of the machine. But the same variables and files
//! hold the user's key for Anabranch, so a key that the source does not accept is passed over.
//! Source: <https://docs.aws.amazon.com/sdkref/latest/guide/standardized-credentials.html>

use std::process::{Command, Stdio};
use std::time::Duration;

use anabranch_client::{CallError, Credentials, NoCredentials, stream_summary};
use anabranch_crds::Secrets;
use anabranch_crds::pipe::PipeSource;
use anabranch_pipes::{Connections, SourceClient, source_problem};
use anyhow::{Context as _, anyhow, bail, ensure};
use serde_json::Value;
use tokio::time::{Instant, sleep};

const KEY_VARIABLES: [&str; 3] = [
    "AWS_ACCESS_KEY_ID",
    "AWS_SECRET_ACCESS_KEY",
    "AWS_SESSION_TOKEN",
];
/// The AWS CLI may wait for the user to enter an MFA code.
const CLI_TIMEOUT: Duration = Duration::from_mins(2);
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// A place that can have credentials.
#[derive(Clone, Copy)]
enum Origin {
    Environment,
    CredentialsFile,
    /// The AWS CLI resolves profiles with single sign-on, a role or a credential process.
    AwsCli,
    Machine,
}

impl Origin {
    fn name(self) -> &'static str {
        match self {
            Self::Environment => "AWS_ACCESS_KEY_ID",
            Self::CredentialsFile => "the credentials file",
            Self::AwsCli => "`aws configure export-credentials`",
            Self::Machine => "the IAM role of this machine",
        }
    }
}

/// A client that can describe the source. Without a `profile`, it uses the Secret of the mirror if `secrets` has that.
pub(super) async fn connect_to_source(
    source: &PipeSource,
    secrets: &Secrets,
    profile: Option<&str>,
) -> anyhow::Result<SourceClient> {
    let search = Search {
        source,
        secrets,
        profile,
        connections: Connections::from_process(),
    };
    let secret = source.credentials.as_ref();
    let origins: &[Origin] = match profile {
        Some(_) => &[Origin::CredentialsFile, Origin::AwsCli],
        None if secret.is_some_and(|name| secrets.contains_key(name)) => {
            return SourceClient::new(source, secrets, &search.connections)
                .map_err(anyhow::Error::msg);
        }
        None => &[
            Origin::Environment,
            Origin::CredentialsFile,
            Origin::AwsCli,
            Origin::Machine,
        ],
    };

    let mut reasons = Vec::new();
    for origin in origins {
        let mut note = |reason: String| reasons.push(format!("  {}: {reason}", origin.name()));
        let clients = search.clients(*origin).await.unwrap_or_else(|error| {
            note(format!("{error:#}"));
            Vec::new()
        });
        for client in clients {
            match describe(&client, &source.arn).await {
                Ok(()) => return Ok(client),
                Err(error @ (CallError::Refused { .. } | CallError::Unsignable(_))) => {
                    note(error.to_string());
                }
                Err(error) => bail!(source_problem(&source.arn, &error)),
            }
        }
    }
    bail!(
        "no credentials can read {}. Name a profile with --source-profile, or a file with the mirror and its Secrets with --file\n{}",
        source.arn,
        reasons.join("\n")
    )
}

async fn describe(client: &SourceClient, arn: &str) -> Result<(), CallError> {
    client.kinesis().await?;
    stream_summary(client.control(), arn).await.map(drop)
}

struct Search<'a> {
    source: &'a PipeSource,
    secrets: &'a Secrets,
    profile: Option<&'a str>,
    connections: Connections,
}

impl Search<'_> {
    /// The clients with the credentials of `origin`. A user may be able to read the stream, but not to assume the role of the mirror.
    async fn clients(&self, origin: Origin) -> anyhow::Result<Vec<SourceClient>> {
        let keys = match origin {
            Origin::Environment => Some(of_environment()?),
            Origin::CredentialsFile => Some(of_credentials_file(self.profile)?),
            Origin::AwsCli => Some(of_aws_cli(self.profile).await?),
            Origin::Machine => None,
        };
        let with_role = PipeSource {
            credentials: None,
            ..self.source.clone()
        };
        let direct = PipeSource {
            role_arn: None,
            ..with_role.clone()
        };
        let mut sources = vec![direct, with_role];
        sources.dedup();
        let connect = |source: &PipeSource| {
            let client = match keys.clone() {
                Some(keys) => {
                    SourceClient::with_keys(source, self.secrets, &self.connections, keys)
                }
                None => SourceClient::new(source, self.secrets, &self.connections),
            };
            client.map_err(anyhow::Error::msg)
        };
        sources.iter().map(connect).collect()
    }
}

fn of_environment() -> anyhow::Result<Credentials> {
    let variable = |name: &str| {
        std::env::var(name)
            .ok()
            .filter(|_| KEY_VARIABLES.contains(&name))
    };
    Credentials::discover(variable, false).map_err(|_| anyhow!("it or its secret is not set"))
}

fn of_credentials_file(profile: Option<&str>) -> anyhow::Result<Credentials> {
    let variable = |name: &str| match profile {
        Some(profile) if name == "AWS_PROFILE" => Some(profile.to_owned()),
        _ if KEY_VARIABLES.contains(&name) => None,
        _ => std::env::var(name).ok(),
    };
    let name = variable("AWS_PROFILE").unwrap_or_else(|| "default".to_owned());
    Credentials::discover(variable, false).map_err(|error| match error {
        NoCredentials::Unreadable { .. } => error.into(),
        NoCredentials::NoSecret | NoCredentials::NotFound => {
            anyhow!("found no keys for the profile {name}")
        }
    })
}

/// Source: <https://docs.aws.amazon.com/cli/latest/reference/configure/export-credentials.html>
async fn of_aws_cli(profile: Option<&str>) -> anyhow::Result<Credentials> {
    let mut command = Command::new("aws");
    command.args(["configure", "export-credentials", "--format", "process"]);
    command.args(profile.map(|name| format!("--profile={name}")));
    // `AWS_ENDPOINT_URL` names Anabranch, which would get the calls to STS.
    for name in KEY_VARIABLES.into_iter().chain(["AWS_ENDPOINT_URL"]) {
        command.env_remove(name);
    }
    command.stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut child = command.spawn().context("cannot run the AWS CLI")?;
    let deadline = Instant::now() + CLI_TIMEOUT;
    while child.try_wait()?.is_none() {
        if Instant::now() > deadline {
            child.kill()?;
            child.wait()?;
            bail!("no result within {} s", CLI_TIMEOUT.as_secs());
        }
        sleep(POLL_INTERVAL).await;
    }
    let output = child.wait_with_output()?;
    let errors = String::from_utf8_lossy(&output.stderr);
    // Version 1 prints all its commands after this error.
    ensure!(
        output.status.success() || !errors.to_lowercase().contains("invalid choice"),
        "this AWS CLI lacks the command, which needs a recent version 2"
    );
    let last_error = errors.trim().lines().last().unwrap_or("it has failed");
    ensure!(output.status.success(), "{last_error}");

    let keys: Value = serde_json::from_slice(&output.stdout).unwrap_or_default();
    let member = |name: &str| keys[name].as_str().map(str::to_owned);
    Ok(Credentials {
        access_key_id: member("AccessKeyId").context("it has printed no access key")?,
        secret_access_key: member("SecretAccessKey").context("it has printed no secret")?,
        session_token: member("SessionToken"),
    })
}
