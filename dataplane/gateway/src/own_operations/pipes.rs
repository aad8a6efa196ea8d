//! What pipes do, and how users control them: `ListPipes` and `UpdatePipe`. Their workers keep leases and positions with
//! `ListPipeState` and `WritePipeState`.

use anabranch_consumers::ConsumerLag;
use anabranch_domain::access::{Caller, EVERY_RESOURCE};
use anabranch_domain::names::TABLES_STREAM;
use anabranch_shard_api::StateRequest;
use anabranch_status::shapes::{Pipe, PipeList};
use anabranch_wire::pipe_state::{
    HEALTH, LEASES, LIST_PIPE_STATE, ListPipeStateInput, ListPipeStateOutput, PAUSED, PipeEntries,
    SHARES, UPDATE_PIPE, UpdatePipeInput, WINDOWS, WORKERS, WRITE_PIPE_STATE, WritePipeStateInput,
    error_without_content, state_without_content,
};
use anabranch_wire::{Action, ApiError, ErrorKind};
use bytes::Bytes;
use serde::Deserialize;
use serde_json::Value;

use super::consumers::unavailable;
use super::pipe_catalog::api_error;
use super::{OwnOperation, output, parse};
use crate::aws_services::{check_permission, send_to_tables};
use crate::request::authorize::{check_new_stream, check_stream};
use crate::services::Services;
use crate::sign_outs::SIGN_OUTS;

/// Lists or writes entries of the state.
pub(super) async fn state(
    services: &Services,
    caller: &Caller,
    operation: OwnOperation,
    body: Bytes,
) -> Result<Bytes, ApiError> {
    check_permission(caller, operation.permission(), EVERY_RESOURCE)?;
    if operation == OwnOperation::WritePipeState {
        if !caller.is_unlimited_in(services.snapshot().account.id) {
            let input: WritePipeStateInput = parse(&body)?;
            if input.entries.keys().any(|name| name.starts_with(SIGN_OUTS)) {
                return Err(denied("Only the console changes sign-outs."));
            }
        }
        return send(services, WRITE_PIPE_STATE, body).await;
    }
    let mut listed: ListPipeStateOutput = parse(&send(services, LIST_PIPE_STATE, body).await?)?;
    for (name, value) in &mut listed.entries {
        if name.starts_with(HEALTH) || name.starts_with(SHARES) {
            hide_errors(services, caller, value);
        } else if name.starts_with(WINDOWS) {
            // The state of a window is made from records. Its name ends with `ACCOUNT:STREAM:CREATED:SHARD#GENERATION`.
            let may = |action| {
                may(
                    services,
                    caller,
                    action,
                    name.rsplit(':').nth(2).unwrap_or_default(),
                )
            };
            if !may(Action::SubscribeToShard) && !may(Action::GetRecords) {
                return Err(denied(&format!(
                    "The entry {name} needs the permission to read its stream."
                )));
            }
        }
    }
    output(&listed)
}

/// Removes the errors of the target from a stored health entry, unless `caller` may read the records.
fn hide_errors(services: &Services, caller: &Caller, health: &mut Value) {
    if may(
        services,
        caller,
        Action::GetRecords,
        health["stream"].as_str().unwrap_or_default(),
    ) {
        return;
    }
    if let Some(Value::String(state)) = health.get_mut("state") {
        *state = state_without_content(state);
    }
    if let Some(Value::String(error)) = health.get_mut("lastError") {
        *error = error_without_content(error);
    }
    // The names of fields come from records.
    if let Some(health) = health.as_object_mut() {
        health.remove("unmapped");
    }
}

/// Whether `caller` has the permission for the stream of a pipe, which may not exist.
fn may(services: &Services, caller: &Caller, action: Action, stream: &str) -> bool {
    let snapshot = services.snapshot();
    match (snapshot.streams.get(stream), stream.parse()) {
        (Some(stream), _) => check_stream(services, caller, action, stream).is_ok(),
        (None, Ok(name)) => check_new_stream(services, caller, action, &name).is_ok(),
        (None, Err(_)) => caller.is_unlimited_in(snapshot.account.id),
    }
}

fn denied(message: &str) -> ApiError {
    ApiError::new(ErrorKind::AccessDeniedException, message)
}

/// The pipes of all streams whose consumers `caller` may list.
pub(super) async fn list(services: &Services, caller: &Caller) -> Result<PipeList, ApiError> {
    let snapshot = services.snapshot();
    let mut pipes = all(services, caller, &services.lags().await?).await?;
    pipes.retain(
        |pipe| match snapshot.streams.get(pipe.stream_name.as_str()) {
            Some(stream) => {
                check_stream(services, caller, Action::ListStreamConsumers, stream).is_ok()
            }
            None => caller.is_unlimited_in(snapshot.account.id),
        },
    );
    Ok(PipeList { pipes })
}

/// Pauses, moves or unblocks a pipe. Needs the permission `anabranch:UpdatePipe` for its stream.
pub(super) async fn update(
    services: &Services,
    caller: &Caller,
    body: &Bytes,
) -> Result<Bytes, ApiError> {
    let input: UpdatePipeInput = parse(body)?;
    let account = services.snapshot().account.id;
    if !caller.is_unlimited_in(account) {
        let pipes = all(services, caller, &[]).await?;
        let pipe = pipes.iter().find(|pipe| pipe.pipe_name == input.pipe_name);
        let stream = pipe.and_then(|pipe| pipe.stream_name.parse().ok());
        let arn = stream.map(|stream| services.stream_arn(&stream).to_string());
        let arn = arn.as_deref().unwrap_or(EVERY_RESOURCE);
        check_permission(caller, OwnOperation::UpdatePipe.permission(), arn)?;
    }
    send(services, UPDATE_PIPE, body.clone()).await
}

/// What workers have stored about themselves and their pipes. The error of a target can quote a record, so it needs the
/// permission for `GetRecords`.
pub(crate) async fn reports(services: &Services, caller: &Caller) -> Result<PipeEntries, ApiError> {
    let mut entries = PipeEntries::new();
    // A request would create the stream of the state.
    if services.snapshot().streams.contains_key(TABLES_STREAM) {
        let input = ListPipeStateInput {
            prefixes: [HEALTH, LEASES, PAUSED, WORKERS].map(str::to_owned).into(),
        };
        let body = serde_json::to_vec(&input).unwrap_or_default();
        let listed = send(services, LIST_PIPE_STATE, body.into()).await?;
        let listed: ListPipeStateOutput = parse(&listed)?;
        entries = listed.entries;
    }
    for (_, health) in entries
        .iter_mut()
        .filter(|(name, _)| name.starts_with(HEALTH))
    {
        hide_errors(services, caller, health);
    }
    Ok(entries)
}

/// All pipes that have ever run, or are in the catalog.
pub(super) async fn all(
    services: &Services,
    caller: &Caller,
    lags: &[ConsumerLag],
) -> Result<Vec<Pipe>, ApiError> {
    let entries = reports(services, caller).await?;
    let reported = anabranch_status::pipes(&entries, lags, services.now());
    let Some(catalog) = &services.pipes else {
        return Ok(reported);
    };
    let objects = catalog.list().await.map_err(api_error)?;
    Ok(anabranch_status::with_pipe_objects(reported, &objects))
}

#[derive(Deserialize)]
struct Refusal {
    message: String,
}

pub(crate) async fn send(
    services: &Services,
    operation: &str,
    body: Bytes,
) -> Result<Bytes, ApiError> {
    let request = StateRequest {
        operation: operation.to_owned(),
        body,
    };
    let response = send_to_tables(services, request).await;
    let response = response.map_err(|error| unavailable(&error))?;
    if response.is_ok {
        return Ok(response.body);
    }
    let refusal: Refusal = parse(&response.body)?;
    Err(ApiError::new(
        ErrorKind::ValidationException,
        refusal.message,
    ))
}
