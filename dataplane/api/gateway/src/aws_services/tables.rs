//! Sends DynamoDB requests to the tables, which an internal stream with one shard replicates.

use std::collections::{BTreeMap, BTreeSet};

use anabranch_access::Caller;
use anabranch_shard_api::{StateError, StateRequest, StateResponse};
use anabranch_wire::dynamodb::{TableOperation, limits};
use anabranch_wire::protocol::Response;
use anabranch_wire::service::ServiceCall;
use anabranch_wire::{ApiError, ErrorKind, shorten_message};
use bytes::Bytes;
use serde_json::Value;
use tracing::warn;

use crate::access::{Access, Audit, Authorized, Declaration};
use crate::replicated_state::send_to_tables;
use crate::services::Services;

/// Checks the limits and the permissions of a DynamoDB request, and then executes it.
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
    send_to_tables(services, request).await.map_err(|error| {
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
