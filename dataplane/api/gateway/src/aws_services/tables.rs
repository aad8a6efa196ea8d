//! Sends DynamoDB requests to the tables, which an internal stream with one shard replicates.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use anabranch_access::Caller;
use anabranch_catalog::InternalStream;
use anabranch_domain::catalog::Stream;
use anabranch_domain::feature_level::FeatureLevel;
use anabranch_domain::names::TABLES_STREAM;
use anabranch_shard_api::{StateError, StateRequest, StateResponse};
use anabranch_wire::dynamodb::{TableOperation, limits};
use anabranch_wire::protocol::Response;
use anabranch_wire::service::ServiceCall;
use anabranch_wire::{ApiError, ErrorKind, shorten_message};
use bytes::Bytes;
use serde_json::Value;
use tokio::time::{Instant, sleep};
use tracing::warn;

use crate::access::{Access, Audit, Authorized, Declaration};
use crate::services::Services;

/// How long a request waits while the stream is created or has no leader. Shorter than the timeouts of the SDKs.
const TIME_LIMIT: Duration = Duration::from_secs(8);
/// The pause before a request is sent again. It doubles up to 16 times this value.
const BACKOFF: Duration = Duration::from_millis(20);

pub(super) async fn execute(
    services: &Services,
    caller: &Caller,
    call: &ServiceCall,
    operation: TableOperation,
    body: Bytes,
) -> Result<Authorized<Response>, ApiError> {
    if !services.offers_tables {
        return Err(off());
    }
    let access = Access::new(services, caller);
    let tables = match limits::check(operation, &body) {
        Ok(checked) => checked.tables,
        Err(invalid) => {
            // The response is made of the request alone.
            let declaration = Declaration::for_every_caller(operation.permission(), Audit::Never);
            let response = refused(call, invalid.body());
            return access.admit(&declaration)?.finish(Ok(response));
        }
    };
    let admitted = access.admit(&declare(&access, operation, &tables, &body))?;
    drop(access);
    match run(services, operation, body).await {
        Ok(response) if !response.is_ok => Ok(admitted.fail_with(refused(call, response.body))),
        result => admitted.finish(result.map(|response| call.success(response.body, ""))),
    }
}

/// A request needs the permission for each of its tables.
fn declare<'a>(
    access: &'a Access<'_>,
    operation: TableOperation,
    tables: &BTreeSet<String>,
    body: &[u8],
) -> Declaration<'a> {
    let action = operation.permission();
    let mut targets = tables.iter().map(|table| access.table(table));
    let first = targets.next().unwrap_or_else(|| access.all_tables());
    let declaration = Declaration::new(action, audit(operation, body), action, first);
    targets.fold(declaration, |declared, table| declared.and(action, table))
}

fn audit(operation: TableOperation, body: &[u8]) -> Audit {
    use TableOperation as Op;
    match operation {
        Op::CreateTable
        | Op::DeleteTable
        | Op::TagResource
        | Op::UntagResource
        | Op::UpdateContinuousBackups
        | Op::UpdateTable
        | Op::UpdateTimeToLive => Audit::Always(body.to_vec()),
        // The items are the data of an application, so the line names only the tables.
        Op::BatchWriteItem
        | Op::DeleteItem
        | Op::PutItem
        | Op::TransactWriteItems
        | Op::UpdateItem => Audit::Routine(Vec::new()),
        Op::BatchGetItem
        | Op::DescribeContinuousBackups
        | Op::DescribeTable
        | Op::DescribeTimeToLive
        | Op::GetItem
        | Op::ListTables
        | Op::ListTagsOfResource
        | Op::Query
        | Op::Scan
        | Op::TransactGetItems => Audit::Never,
    }
}

/// The response with an error in the format of DynamoDB, whose message can repeat a part of the request.
fn refused(call: &ServiceCall, mut body: Bytes) -> Response {
    // An error with an item is not decoded, because that takes many times its size. Its message is fixed.
    if let Ok(mut error) = serde_json::from_slice::<BTreeMap<String, String>>(&body) {
        error.values_mut().for_each(shorten_message);
        body = Value::from_iter(error).to_string().into();
    }
    Response {
        status: 400,
        ..call.success(body, "")
    }
}

async fn run(
    services: &Services,
    operation: TableOperation,
    body: Bytes,
) -> Result<StateResponse, ApiError> {
    let request = StateRequest {
        operation: operation.name().to_owned(),
        body,
    };
    send(services, request).await.map_err(|error| {
        warn!(operation = operation.name(), %error, "table request failed");
        let kind = match error {
            StateError::Failed(_) => ErrorKind::InternalFailure,
            _ => ErrorKind::ServiceUnavailable,
        };
        ApiError::new(kind, format!("The tables are unavailable: {error}"))
    })
}

fn off() -> ApiError {
    ApiError::new(
        ErrorKind::UnknownOperationException,
        "The DynamoDB API of Anabranch is off (--tables off). Set AWS_ENDPOINT_URL_DYNAMODB to another endpoint.",
    )
}

/// Sends a request to the state that contains the tables, until it is executed or until the time limit.
pub async fn send(services: &Services, request: StateRequest) -> Result<StateResponse, StateError> {
    let deadline = Instant::now() + TIME_LIMIT;
    let mut pause = BACKOFF;
    loop {
        let stream = stream(services, deadline).await?;
        let shard = stream.shards.values().next();
        let shard = shard.ok_or_else(|| unavailable("their stream has no shard"))?;
        match services
            .states
            .execute(&stream, shard, request.clone())
            .await
        {
            Err(StateError::NotLeader { .. } | StateError::Unavailable(_))
                if Instant::now() + pause < deadline =>
            {
                sleep(pause).await;
                pause = (pause * 2).min(BACKOFF * 16);
            }
            result => return result,
        }
    }
}

/// The stream that replicates the tables. Creates it if it does not exist, once the pods of its pool understand it.
async fn stream(
    services: &Services,
    deadline: Instant,
) -> Result<std::sync::Arc<Stream>, StateError> {
    let tables = InternalStream {
        name: TABLES_STREAM,
        shard_count: 1,
        level: FeatureLevel::REPLICATED_STATE,
    };
    let catalog = &*services.catalog;
    let shards = &*services.shards;
    let stream = tables.wait_or_create(catalog, shards, &*services.entropy, deadline);
    stream.await
}

fn unavailable(text: &str) -> StateError {
    StateError::Unavailable(text.to_owned())
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use anabranch_catalog::LocalCatalog;
    use anabranch_domain::catalog::Account;
    use anabranch_domain::quota::Limits;
    use anabranch_process::{SystemClock, SystemEntropy};
    use anabranch_shard_api::{KeyFile, PodAddresses, RemoteShards};
    use anabranch_store::MemoryStore;
    use anabranch_wire::opaque_token::TokenKey;

    use super::*;
    use crate::{CallRates, Metrics, Subscriptions};

    #[tokio::test(start_paused = true)]
    async fn the_stream_is_not_created_while_the_level_of_a_pod_is_unknown() {
        let silent = std::net::TcpListener::bind("127.0.0.1:0").expect("bound");
        let address = silent.local_addr().expect("bound").to_string();
        let pods = PodAddresses::Listed(vec![("pool-0".parse().expect("a name"), address)]);
        let shards = Arc::new(RemoteShards::new(pods, KeyFile::none().ring()));
        let account = Account::new(
            "000000000000".parse().expect("an account"),
            "us-east-1".parse().expect("a region"),
        );
        let store = Arc::new(MemoryStore::new());
        let clock = Arc::new(SystemClock);
        let catalog = LocalCatalog::open(store, clock.clone(), account, Limits::unlimited());
        let catalog = Arc::new(catalog.expect("opened"));
        let entropy = Arc::new(SystemEntropy::new());
        let services = Services {
            queues: anabranch_queues::Queues::new(
                catalog.clone(),
                shards.clone(),
                shards.clone(),
                clock.clone(),
                entropy.clone(),
            ),
            catalog,
            pipes: None,
            channels: None,
            subscriptions: Subscriptions::new(1),
            token_key: Arc::new(TokenKey::new(&[7; TokenKey::LEN]).into()),
            keys: Arc::new(KeyFile::none()),
            clock,
            entropy,
            metrics: Metrics::register(&prometheus::Registry::new()).expect("registered"),
            states: shards.clone(),
            shards,
            lags: anabranch_consumers::LagCache::default(),
            invocation_ids: crate::InvocationIds::default(),
            responses: crate::ResponseBudget::new(1 << 20),
            offers_tables: true,
            routine_changes: crate::RoutineChanges::default(),
            calls: CallRates::unlimited(),
            put_time_limit: TIME_LIMIT,
        };
        let error = stream(&services, Instant::now() + TIME_LIMIT)
            .await
            .expect_err("not created");
        assert!(
            error
                .to_string()
                .contains("pod pool-0 did not report its feature level"),
            "{error}"
        );
        assert!(services.snapshot().streams.is_empty());
    }
}
