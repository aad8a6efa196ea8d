//! `anabranch support-bundle`: one archive with what a support request needs.
//!
//! Invariant: the archive has no secret and no record. All JSON passes [`objects::redact`] and all logs pass [`logs::redact`],
//! which keep only the texts that they know.

mod bundle;
mod cluster;
mod logs;
mod objects;
mod server;

use std::ffi::OsString;
use std::fs::File;
use std::io::{Read as _, Seek as _, SeekFrom};
use std::path::{Path, PathBuf};
use std::time::{Instant, SystemTime};

use anabranch_client::command::{Failure, Outcome, print_line, print_message};
use anabranch_client::{Endpoint, read_page, rfc3339, timestamp};
use anyhow::{Context as _, anyhow};
use clap::Args;

use self::bundle::{Bundle, FILE_BYTES_MAX, STEP_TIMEOUT};
use crate::admin::ServerArgs;
use crate::blocking;
use crate::kubectl::Kubectl;

/// Write an archive for a support request, without secrets and records
///
/// It has versions, statuses, objects, events, metrics and recent logs. Texts that could quote a secret or a record are removed,
/// among them the texts of errors. The file not-collected.txt in it lists what is missing.
#[derive(Debug, Args)]
#[command(after_long_help = EXAMPLES)]
pub struct SupportBundleArgs {
    /// The archive to create [default: anabranch-support-TIME.tar.gz]
    #[arg(long, short, value_name = "FILE")]
    file: Option<PathBuf>,

    /// A file with the log of a single server. Can be repeated
    #[arg(long, value_name = "FILE")]
    log: Vec<PathBuf>,

    /// URL of the admin port of a single server, for its metrics [default: port 9567, if the endpoint is local and has port 4567]
    #[arg(long, value_name = "URL")]
    admin_url: Option<Endpoint>,

    /// Collect from a Kubernetes cluster with kubectl. The next three flags imply it
    #[arg(long)]
    cluster: bool,

    /// Namespace of the installation [default: that of the context]
    #[arg(long, short, value_name = "NAME")]
    namespace: Option<String>,

    /// Context of kubectl
    #[arg(long, value_name = "NAME")]
    context: Option<String>,

    /// Configuration file of kubectl
    #[arg(long, value_name = "FILE")]
    kubeconfig: Option<PathBuf>,

    #[command(flatten)]
    server: ServerArgs,
}

const EXAMPLES: &str = "\
Examples:
  # A single server
  anabranch support-bundle --data-dir ./data --log server.log

  # A cluster
  anabranch support-bundle --namespace kinesis";

const API_PORT: u16 = 4567;
const ADMIN_PORT: u16 = 9567;
/// How much of the end of a log file is read.
const LOG_BYTES_MAX: u64 = 8 << 20;

pub async fn run(args: SupportBundleArgs) -> Result<Outcome, Failure> {
    let now = rfc3339(timestamp(SystemTime::now()));
    let path = args.file.clone().unwrap_or_else(|| {
        let time: String = now.chars().filter(char::is_ascii_digit).take(14).collect();
        format!("anabranch-support-{time}.tar.gz").into()
    });
    let mut bundle = Bundle::create(&path).with_context(|| format!("create {}", path.display()))?;
    let version = format!("anabranch {}, at {now}\n", env!("CARGO_PKG_VERSION"));
    bundle.add("versions/client.txt", version.as_bytes())?;

    match args.kubectl() {
        Some(kubectl) => cluster::collect(&mut bundle, &kubectl, &args.server.client).await?,
        None => collect_single_server(&mut bundle, &args).await?,
    }
    for (number, log) in (1..).zip(&args.log) {
        let text = async { read_log(log).with_context(|| format!("read {}", log.display())) };
        bundle.add_log(&format!("logs/{number}.log"), text).await?;
    }

    for gap in bundle.finish()? {
        print_message(&format!("not collected: {gap}"));
    }
    print_line(&path.display().to_string())?;
    Ok(Outcome::Done)
}

impl SupportBundleArgs {
    /// `None` for a single server.
    fn kubectl(&self) -> Option<Kubectl> {
        let flags = [
            ("--namespace", self.namespace.as_ref().map(OsString::from)),
            ("--context", self.context.as_ref().map(OsString::from)),
            ("--kubeconfig", self.kubeconfig.as_ref().map(OsString::from)),
        ];
        let options: Vec<OsString> = flags
            .into_iter()
            .filter_map(|(flag, value)| Some([flag.into(), value?]))
            .flatten()
            .collect();
        (self.cluster || !options.is_empty()).then_some(Kubectl(options))
    }

    /// The admin port of a server with another API port is unknown. Its default may belong to another server.
    fn admin_endpoint(&self) -> anyhow::Result<Endpoint> {
        if let Some(endpoint) = &self.admin_url {
            return Ok(endpoint.clone());
        }
        let api = self.server.client.endpoint().ok();
        api.filter(|api| api.is_loopback() && api.port() == API_PORT)
            .and_then(|_| format!("http://127.0.0.1:{ADMIN_PORT}").parse().ok())
            .context("name the admin port of the server with --admin-url")
    }
}

async fn collect_single_server(
    bundle: &mut Bundle,
    args: &SupportBundleArgs,
) -> Result<(), Failure> {
    let connect = async {
        let connected = args.server.connect().await;
        connected.map_err(|failure| anyhow!(server::reason(&failure)))
    };
    if let Some(kinesis) = bundle.attempt("status and objects", connect).await {
        server::collect_status(bundle, &kinesis).await?;
        server::collect_objects(bundle, &kinesis).await?;
    }
    let metrics = async {
        let page = read_page(&args.admin_endpoint()?, "/metrics", FILE_BYTES_MAX).await?;
        Ok(page.to_vec())
    };
    bundle.add_metrics("metrics/server.txt", metrics).await?;
    if args.log.is_empty() {
        let advice =
            "a single server logs to standard error: save that to a file, and name it with --log";
        bundle.note_gap("logs", advice);
    }
    Ok(())
}

/// The log may be a pipe whose writer does not end.
fn read_log(path: &Path) -> anyhow::Result<Vec<u8>> {
    let owned = path.to_owned();
    let read = blocking::until(Instant::now() + STEP_TIMEOUT, move || end_of(&owned));
    Ok(read.with_context(|| format!("no end within {} s", STEP_TIMEOUT.as_secs()))??)
}

/// The end of a file, or the beginning of a pipe.
fn end_of(path: &Path) -> std::io::Result<Vec<u8>> {
    let mut file = File::open(path)?;
    if let Some(start) = file.metadata()?.len().checked_sub(LOG_BYTES_MAX) {
        file.seek(SeekFrom::Start(start))?;
    }
    let mut bytes = Vec::new();
    file.take(LOG_BYTES_MAX).read_to_end(&mut bytes)?;
    Ok(bytes)
}
