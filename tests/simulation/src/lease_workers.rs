//! Workers that share lease counters in a table. Each reads a counter and increments it on the condition that no other
//! worker did, like the Kinesis Client Library.

use std::sync::Arc;

use anabranch_shard_api::StateError;
use serde_json::{Value, json};

use crate::clients::wait_for;
use crate::gateway::Gateway;
use crate::history::{CounterRead, CounterWrite};
use crate::invariants::Call;
use crate::seeded_random::SeededRandom;
use crate::shared_state::{Phase, SharedState};
use crate::trace;

const TABLE: &str = "leases";
const LEASES: usize = 3;

/// Increments random counters from the load phase until the end.
pub(crate) async fn work(
    state: Arc<SharedState>,
    gateway: Arc<Gateway>,
    name: String,
    random: Arc<SeededRandom>,
) {
    wait_for(&state, Phase::Load).await;
    let pause_ms_max = random.within(5..=500);
    while let Err(why) = create_table(&gateway).await {
        trace::note(|| format!("{name} cannot create the table: {why}"));
        tokio::time::sleep(random.millis(10..=500)).await;
    }
    while state.phase() < Phase::End {
        let lease = format!("lease-{}", random.below(LEASES));
        let incrementing = increment(&state, &gateway, &name, &lease);
        if let Err(why) = state.calls.observe(Call::Lease, &name, incrementing).await {
            trace::note(|| format!("{name} cannot increment {lease}: {why}"));
        }
        tokio::time::sleep(random.millis(0..=pause_ms_max)).await;
    }
}

async fn create_table(gateway: &Gateway) -> Result<(), String> {
    let create = json!({
        "TableName": TABLE, "BillingMode": "PAY_PER_REQUEST",
        "KeySchema": [{ "AttributeName": "leaseKey", "KeyType": "HASH" }],
        "AttributeDefinitions": [{ "AttributeName": "leaseKey", "AttributeType": "S" }],
    });
    match gateway.call_tables("CreateTable", &create).await {
        Ok(Err(refused)) if !refused.contains("ResourceInUseException") => Err(refused),
        Ok(_) => Ok(()),
        Err(error) => Err(error.to_string()),
    }
}

async fn increment(
    state: &SharedState,
    gateway: &Gateway,
    worker: &str,
    lease: &str,
) -> Result<(), String> {
    let key = json!({ "leaseKey": { "S": lease } });
    let invoked = trace::moment();
    let get = json!({ "TableName": TABLE, "Key": key, "ConsistentRead": true });
    let read = gateway.call_tables("GetItem", &get).await;
    let read = read.map_err(|error| error.to_string())??;
    let returned = trace::moment();
    let value = number(&read["Item"]["leaseCounter"]);
    let lease = lease.to_owned();
    state.recorder.lock().counter_reads.push(CounterRead {
        lease: lease.clone(),
        invoked,
        returned,
        value,
    });
    let condition = if value == 0 {
        "attribute_not_exists(leaseCounter)"
    } else {
        "leaseCounter = :before"
    };
    let mut update = json!({
        "TableName": TABLE, "Key": key, "ConditionExpression": condition,
        "UpdateExpression": "SET leaseCounter = :after, leaseOwner = :owner",
        "ExpressionAttributeValues": {
            ":after": { "N": (value + 1).to_string() },
            ":owner": { "S": worker },
        },
    });
    if value > 0 {
        update["ExpressionAttributeValues"][":before"] = json!({ "N": value.to_string() });
    }
    let invoked = trace::moment();
    let index = {
        let mut history = state.recorder.lock();
        // Recorded before the response: the worker may crash while waiting for it.
        history.counter_writes.push(CounterWrite {
            lease,
            invoked,
            returned: None,
            value: value + 1,
        });
        history.counter_writes.len() - 1
    };
    match gateway.call_tables("UpdateItem", &update).await {
        Ok(Ok(_)) => {
            trace::note(|| format!("{worker} set {} to {}", update["Key"], value + 1));
            state.recorder.lock().counter_writes[index].returned = Some(trace::moment());
            Ok(())
        }
        // Another worker was faster.
        Ok(Err(refused)) if refused.contains("ConditionalCheckFailedException") => Ok(()),
        Ok(Err(refused)) => Err(refused),
        Err(error) => Err(error.to_string()),
    }
}

fn number(attribute: &Value) -> u64 {
    let text = attribute["N"].as_str();
    text.and_then(|text| text.parse().ok()).unwrap_or(0)
}

/// The output of a request, or the error that the client receives.
pub(crate) type TableResponse = Result<Result<Value, String>, StateError>;
