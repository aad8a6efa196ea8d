//! A position is verified against its record even if the disk fails for a moment.

use std::sync::Arc;
use std::time::Duration;

use anabranch_access::Caller;
use anabranch_gateway::{Client, OperationOutput, dispatch};
use anabranch_process::{SystemClock, SystemEntropy};
use anabranch_shard::StoreMetrics;
use anabranch_store::{DiskMode, FaultyStore};
use anabranch_wire::{Action, Codec, ErrorKind, decode};
use prometheus::Registry;
use serde_json::{Value, json};

use super::StandaloneOptions;
use super::assemble::{Components, Machine, assemble_on};
use super::serve::RunningServer;

async fn assemble(store: &Arc<FaultyStore>, options: &StandaloneOptions) -> Components {
    let machine = Machine {
        store: Arc::clone(store) as _,
        clock: Arc::new(SystemClock),
        entropy: Arc::new(SystemEntropy::new()),
    };
    let registry = Registry::new();
    let metrics = StoreMetrics::register(&registry).unwrap();
    let components = assemble_on(machine, options, None, registry, metrics);
    components.await.unwrap()
}

async fn call(components: &Components, action: Action, input: &Value) -> Result<Value, ErrorKind> {
    let services = &components.services;
    let caller = Caller::root(services.snapshot().account.id);
    let request = decode(action, Codec::Json, &input.to_string().into()).unwrap();
    let answer = dispatch(services, &caller, Codec::Json, request, Client::default()).await;
    match answer.map_err(|error| error.kind)? {
        OperationOutput::Body(body) | OperationOutput::Records(_, body) => {
            Ok(serde_json::from_slice(&body).unwrap_or_default())
        }
        OperationOutput::EventStream(..) => panic!("{action} answers with events"),
    }
}

#[tokio::test(start_paused = true)]
async fn a_number_is_not_accepted_while_its_record_cannot_be_read() {
    let directory = tempfile::tempdir().unwrap();
    let options = StandaloneOptions::from_flags(&[
        "--allow-anonymous",
        "--listen=127.0.0.1:0",
        "--admin-listen=off",
        &format!("--data-dir={}", directory.path().display()),
    ]);
    let store = FaultyStore::new();
    let server = assemble(&store, &options).await;
    let running = RunningServer::start(&options, &server).await.unwrap();
    let create = json!({"StreamName": "s", "ShardCount": 1});
    call(&server, Action::CreateStream, &create).await.unwrap();
    // The clock is paused, so this waits until all tasks are idle.
    tokio::time::sleep(Duration::from_secs(5)).await;
    let record = json!({"StreamName": "s", "PartitionKey": "a", "Data": "AA=="});
    let put = call(&server, Action::PutRecord, &record).await.unwrap();
    running
        .stop(&server, None, Duration::from_secs(10))
        .await
        .unwrap();

    // After a restart, the record is in no cache.
    let server = assemble(&store, &options).await;
    let mut start =
        json!({"StreamName": "s", "ShardId": put["ShardId"], "ShardIteratorType": "LATEST"});
    call(&server, Action::GetShardIterator, &start)
        .await
        .unwrap();
    start["ShardIteratorType"] = json!("AFTER_SEQUENCE_NUMBER");
    start["StartingSequenceNumber"] = put["SequenceNumber"].clone();
    store.set(DiskMode::FailsScansAndHeads);
    let failed = call(&server, Action::GetShardIterator, &start).await;
    assert_eq!(failed, Err(ErrorKind::InternalFailure));
    store.set(DiskMode::Normal);
    call(&server, Action::GetShardIterator, &start)
        .await
        .unwrap();
}
