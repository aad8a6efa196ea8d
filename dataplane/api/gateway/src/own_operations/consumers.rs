//! `ListConsumers`: how far each consumer is behind. An operation of Anabranch.

use anabranch_consumers::{ConsumerLag, Kind, Roles, measure};
use anabranch_status::shapes::ConsumerList;
use anabranch_wire::{Action, ApiError};
use serde::Deserialize;

use super::{find_stream, pipes};
use crate::access::Access;
use crate::request::errors::tables_unavailable;
use crate::services::Services;

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase", deny_unknown_fields)]
pub(super) struct ListConsumersInput {
    pub stream_name: Option<String>,
}

/// Returns the consumers of all streams whose consumers the caller may list, or of one stream.
pub(super) async fn list(
    services: &Services,
    access: &Access<'_>,
    input: ListConsumersInput,
) -> Result<ConsumerList, ApiError> {
    let snapshot = services.snapshot();
    if let Some(name) = &input.stream_name {
        find_stream(&snapshot, name)?;
    }
    let lags = measure(
        &snapshot,
        &*services.shards,
        &*services.states,
        &*services.clock,
    )
    .await
    .map_err(|error| tables_unavailable(&error))?;
    let is_visible = |lag: &&ConsumerLag| match &lag.stream {
        Some(name) => {
            let is_selected = input
                .stream_name
                .as_deref()
                .is_none_or(|selected| selected == name.as_str());
            is_selected && access.may_on_stream(Action::ListStreamConsumers, name.as_str())
        }
        None => input.stream_name.is_none() && access.is_unlimited(),
    };
    let visible: Vec<&ConsumerLag> = lags.iter().filter(is_visible).collect();
    // The lags are of use without their batch windows and their roles too.
    let reports = pipes::reports(services, access).await.unwrap_or_default();
    let pipes = if visible.iter().any(|it| it.kind == Kind::Pipe) {
        let pipes = pipes::of_reports(services, &reports, &lags).await;
        pipes.unwrap_or_default()
    } else {
        Vec::new()
    };
    let roles = Roles::of(&reports, services.now());
    Ok(ConsumerList {
        consumers: anabranch_status::consumers(&visible, &pipes, &roles),
    })
}
