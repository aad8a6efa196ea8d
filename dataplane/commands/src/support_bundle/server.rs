//! Collects what the API of a server or a gateway reports.

use std::io;

use anabranch_catalog::manifests::api::Kind;
use anabranch_client::command::Failure;
use anabranch_client::{CallError, Kinesis, Operation};
use anyhow::anyhow;
use serde_json::{Value, json};

use super::bundle::Bundle;
use crate::objects;

/// The most streams whose details are collected.
const DETAILS_MAX: usize = 100;

/// Why a connection has failed.
pub(super) fn reason(failure: &Failure) -> String {
    match failure {
        Failure::CommandLine(error) => error.to_string(),
        Failure::Usage(message) => message.clone(),
        Failure::Call(error) => reason_of_call(error),
        Failure::Io(error) => error.to_string(),
        Failure::Other(error) => error.to_string(),
    }
}

/// Without the text of the server, which may quote a request or an object.
fn reason_of_call(error: &CallError) -> String {
    match error {
        CallError::Refused { action, name, .. } => format!("{action}: {name}"),
        CallError::Unreadable { action, .. } => format!("{action}: invalid response"),
        error => error.to_string(),
    }
}

async fn call(kinesis: &Kinesis, operation: Operation, input: Value) -> anyhow::Result<Value> {
    let output = kinesis.call(operation, &input).await;
    output.map_err(|error| anyhow!(reason_of_call(&error)))
}

pub(super) async fn collect_status(bundle: &mut Bundle, kinesis: &Kinesis) -> io::Result<()> {
    let streams = call(kinesis, Operation::LIST_STREAM_STATUS, json!({}));
    let list = bundle.add_json("status/streams.json", streams).await?;
    for (name, operation) in [
        ("status/pipes.json", Operation::LIST_PIPES),
        ("status/consumers.json", Operation::LIST_CONSUMERS),
        ("status/pods.json", Operation::LIST_POD_STATUS),
    ] {
        bundle
            .add_json(name, call(kinesis, operation, json!({})))
            .await?;
    }
    let Some(list) = list else {
        return Ok(());
    };
    match list["Version"].as_str() {
        Some(version) => bundle.add("versions/server.txt", format!("{version}\n").as_bytes())?,
        None => bundle.note_gap("versions/server.txt", "the server has not reported it"),
    }

    let mut streams: Vec<&Value> = list["Streams"].as_array().into_iter().flatten().collect();
    streams.sort_by_key(|stream| stream["Health"]["Level"] == "Ok");
    if streams.len() > DETAILS_MAX {
        let reason = format!("only {DETAILS_MAX} streams, those with a problem first");
        bundle.note_gap("status/streams/", &reason);
    }
    for (number, stream) in (1..=DETAILS_MAX).zip(streams) {
        let name = stream["StreamName"].as_str().unwrap_or_default();
        let input = json!({ "StreamName": name });
        // The archive limits the length of a name. With the number, a shortened one is unique.
        let file = format!("status/streams/{number}-{name:.64}.json");
        let details = call(kinesis, Operation::DESCRIBE_STREAM_STATUS, input);
        bundle.add_json(&file, details).await?;
    }
    Ok(())
}

/// The manifests of a single server.
pub(super) async fn collect_objects(bundle: &mut Bundle, kinesis: &Kinesis) -> io::Result<()> {
    for kind in [
        Kind::DataStream,
        Kind::Queue,
        Kind::StreamConsumer,
        Kind::Pipe,
    ] {
        let name = format!("objects/{}s.json", kind.to_string().to_lowercase());
        let manifests = async {
            match objects::list(kinesis, kind, None).await {
                Ok(listed) => Ok(json!(listed)),
                Err(error) => Err(anyhow!(reason_of_call(&error))),
            }
        };
        bundle.add_json(&name, manifests).await?;
    }
    Ok(())
}
