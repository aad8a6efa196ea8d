//! Renews leases: conditional updates of items in a `DynamoDB` table, one item for each client.

use std::cell::RefCell;
use std::io;
use std::time::{Duration, Instant};

use anabranch_client::command::{Failure, Outcome, block_on, parse_duration};
use anabranch_wire::Codec;
use clap::Args;
use serde_json::{Value, json};

use super::RunArgs;
use crate::http1::Connection;
use crate::report::Report;
use crate::request::{Prepared, Target};
use crate::response::error_type;
use crate::window::{ERROR_BACKOFF, Tally, Window, run_workers};

/// Renew leases in a DynamoDB table with conditional updates
#[derive(Debug, Args)]
pub(crate) struct UpdateItemArgs {
    /// Number of clients, each with one lease and one call at a time
    #[arg(long, value_name = "COUNT", default_value_t = 1)]
    clients: usize,

    /// Pause between two renewals of a lease [default: none]
    #[arg(long, value_name = "TIME", value_parser = parse_duration)]
    every: Option<Duration>,

    #[command(flatten)]
    run: RunArgs,
}

pub(crate) fn run(args: &UpdateItemArgs) -> Result<Outcome, Failure> {
    let mut target = args.run.target()?;
    target.codec = Codec::Json;
    target.signer = args.run.client.signer_of("dynamodb")?;
    let table = args.run.stream_name();
    let create = json!({
        "TableName": table, "BillingMode": "PAY_PER_REQUEST",
        "KeySchema": [{ "AttributeName": "leaseKey", "KeyType": "HASH" }],
        "AttributeDefinitions": [{ "AttributeName": "leaseKey", "AttributeType": "S" }],
    });
    call_once(&target, "CreateTable", &create)?;
    for client in 0..args.clients {
        let item = json!({ "leaseKey": { "S": client.to_string() }, "leaseCounter": { "N": "0" } });
        call_once(
            &target,
            "PutItem",
            &json!({ "TableName": table, "Item": item }),
        )?;
    }
    let window = Window::of_time(args.run.warmup, args.run.duration);
    let measured = run_workers(
        &window,
        args.run.threads,
        args.clients,
        args.run.server_pid,
        |client, tally| {
            let target = &target;
            let window = &window;
            let update = update(&table, client);
            Box::pin(async move { renew(target, update, args.every, window, &tally).await })
        },
    );
    call_once(&target, "DeleteTable", &json!({ "TableName": table }))?;
    let settings = vec![
        ("workload", json!("update-item")),
        ("endpoint", json!(target.endpoint.to_string())),
        ("clients", json!(args.clients)),
        ("everyMs", json!(args.every.map(|pause| pause.as_millis()))),
    ];
    args.run.print(&Report {
        settings,
        measured: measured?,
        consumers: None,
    })
}

fn update(table: &str, client: usize) -> Prepared {
    let update = json!({
        "TableName": table, "Key": { "leaseKey": { "S": client.to_string() } },
        "ConditionExpression": "leaseCounter >= :zero",
        "UpdateExpression": "SET leaseCounter = leaseCounter + :one",
        "ExpressionAttributeValues": { ":zero": { "N": "0" }, ":one": { "N": "1" } },
    });
    Prepared::of_dynamodb("UpdateItem", update.to_string().into())
}

fn call_once(target: &Target, operation: &str, input: &Value) -> Result<(), Failure> {
    let mut request = Prepared::of_dynamodb(operation, input.to_string().into());
    let call = async {
        let mut connection = Connection::open(&target.endpoint).await?;
        let (head, body) = request.bytes(target);
        let response = connection.exchange(head, body).await?;
        if response.status == 200 {
            return Ok(Outcome::Done);
        }
        let text = String::from_utf8_lossy(response.body).into_owned();
        Err(io::Error::other(format!("{operation}: {text}")).into())
    };
    block_on(call).map(drop)
}

async fn renew(
    target: &Target,
    mut update: Prepared,
    every: Option<Duration>,
    window: &Window,
    tally: &RefCell<Tally>,
) {
    let mut connection = None;
    while window.take() {
        let mut open = match connection.take() {
            Some(open) => open,
            None => match Connection::open(&target.endpoint).await {
                Ok(open) => open,
                Err(error) => {
                    tally.borrow_mut().connection_error(&error);
                    tokio::time::sleep(ERROR_BACKOFF).await;
                    continue;
                }
            },
        };
        let started = Instant::now();
        let (head, body) = update.bytes(target);
        let result = open.exchange(head, body).await;
        let ended = Instant::now();
        match result {
            Err(error) => {
                tally.borrow_mut().connection_error(&error);
                continue;
            }
            Ok(response) if response.status == 200 => {
                if window.counts(ended) {
                    tally.borrow_mut().success(started, ended, 1, 0);
                }
            }
            Ok(response) => {
                let kind = error_type(target.codec, response.body);
                tally.borrow_mut().error(kind.unwrap_or("unknown"), 1);
            }
        }
        connection = Some(open);
        if let Some(every) = every {
            let next = (started + every).min(window.ends());
            tokio::time::sleep_until(next.into()).await;
        }
    }
}
