//! `AddFault`, `ListFaults` and `ClearFaults`: the rules with which a test makes a single server fail.

use anabranch_status::fault_rules::{FaultList, FaultRule, FaultStatus};
use anabranch_wire::{Action, ApiError};
use serde::Deserialize;

use super::{OwnOperation, find_stream};
use crate::access::Access;
use crate::request::errors::invalid_argument;
use crate::services::Services;

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase", deny_unknown_fields)]
pub(super) struct ClearFaultsInput {
    pub stream_name: Option<String>,
}

/// The stream must exist, because a test whose rule has a mistyped name would pass without any fault.
pub(super) fn add(services: &Services, rule: FaultRule) -> Result<FaultStatus, ApiError> {
    let faults = services.faults.as_ref().ok_or_else(|| {
        invalid_argument(
            "Only a single server that was started with --allow-faults injects faults.",
        )
    })?;
    let snapshot = services.snapshot();
    let stream = find_stream(&snapshot, &rule.stream_name)?;
    faults
        .add(&snapshot, stream, rule)
        .map_err(invalid_argument)
}

/// The rules of the streams that the caller may describe.
pub(super) fn list(services: &Services, access: &Access<'_>) -> FaultList {
    let faults = services.faults.as_ref();
    let mut faults = faults.map_or_else(Vec::new, |it| it.list(&services.snapshot()));
    faults.retain(|it| access.may_on_stream(Action::DescribeStreamSummary, &it.rule.stream_name));
    FaultList { faults }
}

/// Removes the rules of one stream, or of all streams to which the caller may add one. Returns them.
pub(super) fn clear(
    services: &Services,
    access: &Access<'_>,
    input: &ClearFaultsInput,
) -> Result<FaultList, ApiError> {
    if let Some(name) = &input.stream_name {
        find_stream(&services.snapshot(), name)?;
    }
    let is_chosen = |stream: &str| match &input.stream_name {
        Some(name) => name == stream,
        None => access.may(
            OwnOperation::AddFault.permission(),
            &access.stream_named(stream),
        ),
    };
    let faults = services.faults.as_ref();
    Ok(FaultList {
        faults: faults.map_or_else(Vec::new, |it| it.remove(is_chosen)),
    })
}
