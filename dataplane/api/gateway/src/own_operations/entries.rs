//! Reads and replaces single entries of a pipe's state.

use anabranch_pipe_api::pipe_state::{
    ListPipeStateInput, PipeEntries, WritePipeStateInput, WritePipeStateOutput,
};
use anabranch_wire::{ApiError, ErrorKind};
use serde_json::{Value, json};

use crate::pipe_content;
use crate::services::Services;

/// The entries of `pipe` with these prefixes, decrypted.
pub(super) async fn read(
    services: &Services,
    pipe: &str,
    prefixes: &[&str],
) -> Result<PipeEntries, ApiError> {
    let input = ListPipeStateInput {
        prefixes: prefixes.iter().map(|it| format!("{it}{pipe}")).collect(),
    };
    let listed = pipe_content::list(services, json!(input).to_string().into()).await?;
    let mut entries = listed.entries;
    // The name of another pipe can begin with that of this one.
    entries.retain(|key, _| input.prefixes.contains(key));
    Ok(entries)
}

/// Sets one entry. Returns false if an entry of `seen` has changed, or if `key` is not among them and exists.
pub(super) async fn replace(
    services: &Services,
    mut seen: PipeEntries,
    key: &str,
    value: Value,
) -> Result<bool, ApiError> {
    seen.entry(key.to_owned()).or_default();
    write(services, seen, [(key.to_owned(), value)].into()).await
}

pub(super) async fn remove(services: &Services, key: &str) -> Result<(), ApiError> {
    let removing = write(
        services,
        PipeEntries::new(),
        [(key.to_owned(), Value::Null)].into(),
    );
    removing.await.map(drop)
}

/// Sets entries. Returns false if one of the conditions fails.
pub(super) async fn write(
    services: &Services,
    conditions: PipeEntries,
    entries: PipeEntries,
) -> Result<bool, ApiError> {
    let input = WritePipeStateInput {
        conditions,
        entries,
    };
    let output = pipe_content::write(services, json!(input).to_string().into()).await?;
    serde_json::from_slice::<WritePipeStateOutput>(&output)
        .map(|output| output.is_written)
        .map_err(|error| ApiError::new(ErrorKind::SerializationException, error.to_string()))
}
