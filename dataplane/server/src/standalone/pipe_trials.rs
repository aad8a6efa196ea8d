//! Tries pipes for the console of a single server, with the Secrets and the network that they would run with.

use std::sync::Arc;
use std::time::Duration;

use anabranch_catalog::pipes::LocalPipeCatalog;
use anabranch_client::Kinesis;
use anabranch_console::{PipeTrials, Trial, TriedRecord};
use anabranch_crds::manifest::ObjectParser;
use anabranch_crds::{DesiredPipe, Pipe};
use anabranch_pipes::local::LocalFunctions;
use anabranch_pipes::{ConfiguredPipe, Preview, PreviewedRecord, preview};
use futures_util::future::BoxFuture;
use serde_json::Value;
use tokio::sync::Mutex;
use tokio::time::timeout;

/// How many records are tried, and how many of their user records are shown.
const RECORDS: usize = 10;
/// How much of a user record, and of its effect, is shown.
const TEXT_BYTES_MAX: usize = 1_000;
/// Proxies often end a request after a minute.
const TIMEOUT: Duration = Duration::from_secs(45);

pub(super) struct LocalTrials {
    catalog: Arc<LocalPipeCatalog>,
    kinesis: Arc<Kinesis>,
    /// A trial holds the lock, so only one takes memory at a time.
    functions: Mutex<LocalFunctions>,
}

impl LocalTrials {
    pub(super) fn new(
        catalog: Arc<LocalPipeCatalog>,
        kinesis: Arc<Kinesis>,
        functions: LocalFunctions,
    ) -> Self {
        Self {
            catalog,
            kinesis,
            functions: Mutex::new(functions),
        }
    }

    fn configure(&self, manifests: &[Value]) -> Result<Arc<ConfiguredPipe>, String> {
        let mut parser = ObjectParser::default();
        let mut pipes = Vec::new();
        for manifest in manifests {
            if manifest["kind"] == "Secret" {
                parser
                    .add_secret(manifest)
                    .map_err(|error| error.to_string())?;
            } else {
                let pipe: Pipe = parser.parse(manifest).map_err(|error| error.to_string())?;
                pipes.push(DesiredPipe::of(&pipe).map_err(|error| error.to_string())?);
            }
        }
        let mut secrets = self.catalog.current().secrets;
        secrets.extend(parser.into_secrets());
        match ConfiguredPipe::all(&pipes, &secrets).as_slice() {
            [only] if only.pipe.transform.is_none() => Ok(Arc::clone(only)),
            [_] => Err("A transformation needs its function: use `anabranch pipe try`, which waits for it.".to_owned()),
            _ => Err("The manifest must have one pipe.".to_owned()),
        }
    }

    async fn try_pipe(&self, manifests: &[Value]) -> Result<Trial, String> {
        let functions = self
            .functions
            .try_lock()
            .map_err(|_| "Another pipe is being tried: wait for its result.")?;
        let pipe = self.configure(manifests)?;
        let environment = functions
            .environment(&self.kinesis)
            .map(Arc::new)
            .map_err(|error| format!("{error:#}"))?;

        let mut records = Vec::new();
        let show = |record: PreviewedRecord| {
            if records.len() < RECORDS {
                records.push(TriedRecord {
                    data: beginning(record.content.data.as_ref()),
                    effect: beginning(record.preview.to_string().as_bytes()),
                    is_rejected: matches!(record.preview, Preview::Refused(_)),
                });
            }
        };
        let previewing = Box::pin(preview(&pipe, &environment, &[], RECORDS, show));
        let result = match timeout(TIMEOUT, previewing).await {
            Ok(result) => result.map_err(|error| error.to_string()),
            Err(_) => Err(format!("no result within {} s", TIMEOUT.as_secs())),
        };
        Ok(Trial {
            records,
            error: result.as_ref().err().cloned(),
            warnings: result.unwrap_or_default(),
        })
    }
}

impl PipeTrials for LocalTrials {
    fn run<'a>(&'a self, manifests: &'a [Value]) -> BoxFuture<'a, Result<Trial, String>> {
        Box::pin(self.try_pipe(manifests))
    }
}

fn beginning(text: &[u8]) -> String {
    let shown = &text[..text.len().min(TEXT_BYTES_MAX)];
    let more = if shown.len() < text.len() { "…" } else { "" };
    format!("{}{more}", String::from_utf8_lossy(shown))
}
