//! Serves the other AWS APIs that Kinesis clients call: DynamoDB for the leases of the Kinesis Client Library, CloudWatch for its
//! metrics, and STS for caller identities and for the temporary credentials of pods.

mod assume_role;
mod compression;
mod identity;
mod tables;

use std::sync::Arc;

use anabranch_access::Caller;
use anabranch_wire::cloudwatch::PutMetricData;
use anabranch_wire::dynamodb::TableOperation;
use anabranch_wire::protocol::Response;
use anabranch_wire::service::{Service, ServiceCall};
use anabranch_wire::{ApiError, ErrorKind};
use bytes::Bytes;

pub(crate) use assume_role::execute as assume_role;
pub(crate) use compression::decompress;

use crate::access::{Access, Audit, Authorized, Declaration};
use crate::own_operations::{self, OwnOperation};
use crate::services::Services;

pub(crate) const PUT_METRIC_DATA: &str = "cloudwatch:PutMetricData";
pub(crate) const ASSUME_ROLE: &str = "sts:AssumeRoleWithWebIdentity";
const GET_CALLER_IDENTITY: &str = "sts:GetCallerIdentity";

/// The operation of a call for permissions and metrics, such as `dynamodb:GetItem`. `None` if this server does not offer
/// it.
pub(crate) fn operation_name(call: &ServiceCall) -> Option<&'static str> {
    match (call.service, call.operation.as_str()) {
        (Service::DynamoDb, name) => {
            TableOperation::from_name(name).map(TableOperation::permission)
        }
        (Service::CloudWatch, "PutMetricData") => Some(PUT_METRIC_DATA),
        (Service::Sts, "GetCallerIdentity") => Some(GET_CALLER_IDENTITY),
        (Service::Sts, "AssumeRoleWithWebIdentity") => Some(ASSUME_ROLE),
        (Service::Kinesis, name) => OwnOperation::from_name(name).map(OwnOperation::permission),
        _ => None,
    }
}

/// Executes a call. `body` is not compressed.
pub(crate) async fn execute(
    services: &Arc<Services>,
    caller: &Caller,
    call: &ServiceCall,
    body: Bytes,
) -> Result<Authorized<Response>, ApiError> {
    match call.service {
        Service::DynamoDb => match TableOperation::from_name(&call.operation) {
            Some(operation) => tables::execute(services, caller, call, operation, body).await,
            None => Err(not_offered(call, "Lease tables need no other operation.")),
        },
        Service::CloudWatch if call.operation == "PutMetricData" => {
            let access = Access::new(services, caller);
            let declaration = Declaration::new(
                PUT_METRIC_DATA,
                Audit::Never,
                PUT_METRIC_DATA,
                access.metrics(),
            );
            let admitted = access.admit(&declaration)?;
            admitted.finish(put_metric_data(services, call, &body))
        }
        Service::Sts if call.operation == "GetCallerIdentity" => {
            let declaration = Declaration::for_every_caller(GET_CALLER_IDENTITY, Audit::Never);
            let admitted = Access::new(services, caller).admit(&declaration)?;
            admitted.finish(Ok(identity::respond(caller, call)))
        }
        Service::CloudWatch => Err(not_offered(call, "Read metrics from Prometheus.")),
        Service::Sts => Err(not_offered(
            call,
            "Roles are assumed with AssumeRoleWithWebIdentity.",
        )),
        Service::Kinesis => {
            let operation = OwnOperation::from_name(&call.operation).ok_or_else(|| {
                not_offered(call, "Use the same version of the client and the server.")
            })?;
            let output = own_operations::execute(services, caller, operation, &body).await?;
            Ok(output.map(|body| call.success(body, "")))
        }
    }
}

fn put_metric_data(
    services: &Services,
    call: &ServiceCall,
    body: &Bytes,
) -> Result<Response, ApiError> {
    let data = PutMetricData::parse(&call.protocol, body)?;
    services.metrics.clients.record(&data, services.now());
    Ok(call.success(Bytes::from_static(b"{}"), ""))
}

fn not_offered(call: &ServiceCall, advice: &str) -> ApiError {
    let operation = &call.operation;
    ApiError::new(
        ErrorKind::UnknownOperationException,
        format!("Anabranch does not offer {operation}. {advice}"),
    )
}
