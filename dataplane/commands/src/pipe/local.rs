//! `anabranch pipe STREAM`, `pipe -f FILE` and `pipe try`: the commands that run pipes in this process.

use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;

use anabranch_client::command::{
    ClientArgs, Destination, Failure, Outcome, group_digits, print_line, print_message,
};
use anabranch_client::{Kinesis, Position, Route};
use anabranch_crds::{DesiredPipe, Manifests, Pipe};
use anabranch_pipes::local::{LocalFunctions, LocalWorker, follow_health, new_worker_id};
use anabranch_pipes::{ConfiguredPipe, Environment, Preview, PreviewedRecord, preview};
use anabranch_process::{LogFormat, LogOptions, logging};
use serde_json::json;

use super::missing_stream::wait_for_stream;
use super::{PipeArgs, TryArgs, manifest_position};
use crate::server_time;

fn read_pipes(file: &Path) -> Result<Manifests, Failure> {
    let manifests = Manifests::read_files(&[file.to_owned()])
        .map_err(|error| Failure::Other(anyhow::Error::new(error)))?;
    for warning in &manifests.warnings {
        print_message(&format!("warning: {warning}"));
    }
    if manifests.pipes.is_empty() {
        return Err(Failure::usage("the file has no document of the kind Pipe"));
    }
    Ok(manifests)
}

fn connect_to_own_server(client: &ClientArgs) -> Result<Kinesis, Failure> {
    // A worker never calls its own server through a proxy. But unlike a pod, this process can be far from that server.
    let route = if client.endpoint()?.is_loopback() {
        Route::Local
    } else {
        Route::Direct
    };
    Ok(client.connect()?.with_route(route))
}

/// Opens the Runtime API of each function, until the environment is dropped.
async fn environment(
    pipes: &[DesiredPipe],
    client: &ClientArgs,
    runtime_api: SocketAddr,
) -> Result<Environment, Failure> {
    let kinesis = Arc::new(connect_to_own_server(client)?);
    let mut functions = LocalFunctions::new(runtime_api);
    for pipe in pipes {
        functions.open(pipe, None).await?;
    }
    Ok(functions.environment(&kinesis)?)
}

pub(super) async fn try_pipes(args: TryArgs) -> Result<Outcome, Failure> {
    let Manifests {
        pipes,
        secrets,
        streams,
        ..
    } = read_pipes(&args.file)?;
    let streams: Vec<_> = streams
        .into_iter()
        .map(|stream| stream.stream_name)
        .collect();
    let environment = Arc::new(environment(&pipes, &args.client, args.runtime_api).await?);

    let mut has_rejected = false;
    let mut has_failed = false;
    for pipe in ConfiguredPipe::all(&pipes, &secrets) {
        let name = &pipe.pipe.name;
        let stream = &pipe.pipe.stream;
        print_line(&format!("{name}: the first records of {stream}"))?;
        let show = |record: PreviewedRecord| {
            has_rejected |= matches!(record.preview, Preview::Refused(_));
            print_preview(&record);
        };
        let previewed = preview(&pipe, &environment, &streams, args.records, show).await;
        match previewed {
            Ok(warnings) => {
                for warning in warnings {
                    print_message(&format!("warning: {name}: {warning}"));
                }
            }
            Err(error) => {
                has_failed = true;
                print_message(&format!("error: {name}: {error}"));
            }
        }
    }
    Ok(if has_failed {
        Outcome::Failed
    } else if has_rejected {
        Outcome::Partly
    } else {
        Outcome::Done
    })
}

/// Prints a document, and what its pipe would do with it.
fn print_preview(record: &PreviewedRecord) {
    let effect = record.preview.to_string();
    let content = &record.content;
    let data = String::from_utf8_lossy(content.data.as_ref());
    let encodings = if content.is_damaged {
        "[damaged gzip or zstd] ".to_owned()
    } else if content.encodings.is_empty() {
        String::new()
    } else {
        format!("[not decoded: {}] ", content.encodings.join(", "))
    };
    let more = if content.is_truncated { "…" } else { "" };
    let stdout = Destination::stdout();
    // A closed output must not change the exit code.
    let _ = print_line(&format!(
        "{} {} {encodings}{}{more}\n    {}",
        record.shard,
        record.id,
        stdout.field(&data),
        stdout.field(&effect)
    ));
}

/// Runs the pipes until the process gets a signal to stop.
pub(super) async fn run_pipes(args: PipeArgs) -> Result<Outcome, Failure> {
    let manifests = match (&args.file, &args.stream) {
        (Some(file), _) => read_pipes(file)?,
        (None, Some(stream)) => Manifests {
            pipes: vec![function_on(stream, &args).await?],
            ..Manifests::default()
        },
        (None, None) => return Err(Failure::usage("name a stream, or a file with pipes")),
    };
    logging::install(&LogOptions {
        format: LogFormat::Text,
        filter: args.log.clone(),
    })?;

    let Manifests { pipes, secrets, .. } = manifests;
    let names: Vec<_> = pipes.iter().map(|pipe| pipe.name.as_str()).collect();
    let environment = environment(&pipes, &args.client, args.runtime_api).await?;
    // With a name or a position, the user has certainly meant a stream, and a wait would move `latest`.
    if let Some(stream) = &args.stream
        && args.name.is_none()
        && args.from == Position::TrimHorizon
    {
        tokio::select! {
            found = wait_for_stream(&environment.kinesis, stream) => found?,
            signal = anabranch_process::stop_signal() => {
                signal?;
                return Ok(Outcome::Interrupted);
            }
        }
    }
    let tasks = anabranch_process::Tasks::default();
    let worker = LocalWorker::start(&names.join(","), new_worker_id(), environment, &tasks);
    worker.replace(ConfiguredPipe::all(&pipes, &secrets));

    let reports = Arc::clone(&worker.reports);
    let output = args.output;
    let showing = follow_health(Arc::clone(&reports), |name, health| {
        output.print_status(&format!("{name}: {}", health.state));
    });
    tokio::select! {
        () = showing => {}
        result = anabranch_process::stop_signal() => drop(result?),
        failure = tasks.failure() => return Err(Failure::Other(failure.into())),
    }
    tasks.stop().await;

    for (name, report) in &*reports.lock() {
        let health = report.health();
        let sent = group_digits(health.sent);
        let failed = group_digits(health.given_up);
        output.print_status(&format!(
            "{name}: {sent} records sent, {failed} dead-lettered or discarded"
        ));
    }
    Ok(Outcome::Interrupted)
}

/// The pipe that sends `stream` to a function whose process the user starts.
async fn function_on(stream: &str, args: &PipeArgs) -> Result<DesiredPipe, Failure> {
    let kinesis = connect_to_own_server(&args.client)?;
    // A pipe may start before its server. Then only the clock of this machine is known.
    let from = server_time::resolve(&kinesis, args.from.clone())
        .await
        .unwrap_or_else(|error| {
            print_message(&format!(
                "warning: --from counts back from the clock of this machine: {error}"
            ));
            args.from.clone()
        });
    let manifest = json!({
        "apiVersion": "anabranch.dev/v1alpha1",
        "kind": "Pipe",
        "metadata": { "name": args.name.as_deref().unwrap_or(stream) },
        "spec": {
            "stream": stream,
            "from": manifest_position(from),
            "to": { "function": {
                "timeout": format!("{}ms", args.function_timeout.as_millis()),
            } },
        },
    });
    let pipe: Pipe = serde_json::from_value(manifest).map_err(anyhow::Error::new)?;
    DesiredPipe::of(&pipe).map_err(|error| Failure::usage(error.to_string()))
}
