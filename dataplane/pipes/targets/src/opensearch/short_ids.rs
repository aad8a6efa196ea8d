//! Changes a pipe from *short* document IDs, which lack the pipe and the stream, to full IDs, which cannot collide.
//!
//! A pipe with a [zero-based lease](is_zero_based_lease) and without a [`Switch`] may have sent any record so far under its short ID.
//! So it stores a time in the near future, once. Later records get full IDs. For an earlier record:
//!
//! * If no other such pipe writes to OpenSearch, it keeps its short ID, which is then unique.
//! * Otherwise the pipe reads the document with that ID. Unless that is the record, the record gets a full ID.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::SystemTime;

use anabranch_client::timestamp;
use anabranch_pipe_api::pipe_state::{HEALTH, LEASES, PipeEntries, is_zero_based_lease};
use anabranch_pipes_records::{Batch, DeliveryError, RunKind, UserRecord};
use anabranch_wire::versioned_json::decode;
use reqwest::header::{CONTENT_TYPE, HeaderMap, HeaderValue};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use tokio::sync::OnceCell;

use super::TIMEOUT;
use crate::connection::HttpEndpoint;
use crate::state::PipeStore;

/// `documents/PIPE`: a [`Switch`]. It outlasts `anabranch pipe move`.
pub const DOCUMENTS: &str = "documents/";

/// How long the last worker may have sent short IDs after it lost its lease, and how far clocks may differ, in milliseconds.
const MARGIN: i64 = 60_000;

/// When a pipe changes to full IDs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Switch {
    /// Milliseconds since 1970. No record that arrives from then on has a short ID.
    at: i64,
    /// Whether another pipe with a zero-based lease writes to OpenSearch.
    may_collide: bool,
}

#[derive(Debug)]
pub(super) struct ShortIds {
    store: Arc<dyn PipeStore>,
    multi_get: HttpEndpoint,
    search: HttpEndpoint,
    switch: OnceCell<Switch>,
}

#[derive(Deserialize)]
struct Documents {
    #[serde(alias = "hits")]
    docs: Vec<Document>,
}

#[derive(Deserialize)]
struct Search {
    hits: Documents,
}

#[derive(Deserialize)]
struct Document {
    #[serde(rename = "_id")]
    id: String,
    #[serde(rename = "_source", default)]
    source: Value,
    #[serde(default)]
    error: Value,
}

impl ShortIds {
    /// `bulk` is the Bulk API of one index.
    pub(super) fn new(store: Arc<dyn PipeStore>, bulk: &HttpEndpoint) -> Self {
        Self {
            store,
            multi_get: bulk.sibling("_mget"),
            search: bulk.sibling("_search?allow_partial_search_results=false"),
            switch: OnceCell::new(),
        }
    }

    /// The short IDs of the records that need one, by offset. `documents` has an entry for each record.
    pub(super) async fn of(
        &self,
        batch: &Batch<'_>,
        documents: &[&[u8]],
    ) -> Result<HashMap<usize, String>, DeliveryError> {
        let switch = self.switch.get_or_try_init(|| self.load(batch)).await?;
        // A dead letter has no document yet, and its short ID can be that of the next member of its aggregate.
        let is_live = batch.run_kind == RunKind::Live;
        let earlier = batch
            .records
            .iter()
            .enumerate()
            .filter(|(_, record)| is_live && record.arrival_millis() < switch.at);
        let mut ids: HashMap<_, _> = earlier
            .map(|(offset, record)| (offset, id(record)))
            .collect();
        if switch.may_collide && !ids.is_empty() {
            let stored = self.read(&ids.values().collect::<Vec<_>>()).await?;
            ids.retain(|offset, id| {
                stored
                    .get(id)
                    .is_some_and(|document| is_same(document, documents[*offset]))
            });
        }
        Ok(ids)
    }

    /// Reads the switch, or stores it now. Of several workers, the first one decides.
    async fn load(&self, batch: &Batch<'_>) -> Result<Switch, DeliveryError> {
        let pipe = &batch.source.pipe;
        let key = format!("{DOCUMENTS}{pipe}");
        let entries = self
            .store
            .list(vec![key.clone(), LEASES.into(), HEALTH.into()])
            .await?;

        let mut stored = entries.get(&key).cloned();
        if stored.is_none() {
            let arrivals = batch.records.iter().map(UserRecord::arrival_millis);
            let switch = Switch {
                at: arrivals.fold(timestamp(SystemTime::now()).as_millis(), i64::max) + MARGIN,
                may_collide: has_other_pipe(&entries, pipe),
            };
            stored = self.store.get_or_insert(&key, json!(switch)).await?;
        }
        decode(&key, &stored.ok_or(DeliveryError::Superseded)?)
            .map_err(|error| DeliveryError::Configuration(error.to_string()))
    }

    /// Reads the documents with these IDs. Finds none if the pipe may not read them: a duplicate is better than a loss.
    async fn read(&self, ids: &[&String]) -> Result<HashMap<String, Value>, DeliveryError> {
        let found = ask::<Documents>(&self.multi_get, json!({ "ids": ids })).await?;
        let is_answered =
            |found: &Documents| found.docs.iter().all(|document| document.error.is_null());
        let mut found = found.filter(is_answered);
        if found.is_none() {
            // Only a search reads a data stream, or an alias of several indexes. It sees documents after a refresh.
            let query = json!({ "size": ids.len(), "query": { "ids": { "values": ids } } });
            found = ask::<Search>(&self.search, query)
                .await?
                .map(|search| search.hits);
        }
        let documents = found.into_iter().flat_map(|found| found.docs);
        Ok(documents
            .map(|document| (document.id, document.source))
            .collect())
    }
}

/// Sends a query. Returns `None` if the index is missing, or the request is denied.
async fn ask<T: serde::de::DeserializeOwned>(
    endpoint: &HttpEndpoint,
    body: Value,
) -> Result<Option<T>, DeliveryError> {
    let json = HeaderValue::from_static("application/json");
    let headers = HeaderMap::from_iter([(CONTENT_TYPE, json)]);
    let response = endpoint
        .post(headers, body.to_string().into(), TIMEOUT)
        .await?;
    if matches!(response.status.as_u16(), 403 | 404) {
        return Ok(None);
    }
    let read = serde_json::from_slice(&response.body)
        .ok()
        .filter(|_| response.status.is_success())
        .ok_or_else(|| {
            let summary = response.summary();
            DeliveryError::Target(format!(
                "cannot read the documents that the pipe may have written already: {summary}"
            ))
        });
    read.map(Some)
}

/// The short ID of a record's document.
fn id(record: &UserRecord) -> String {
    let first = format!("{}-{}", record.shard, record.sequence_number);
    match (record.kept_before, record.piece) {
        (0, 0) => first,
        (part, 0) => format!("{first}-{part}"),
        (part, piece) => format!("{first}-{part}.{piece}"),
    }
}

fn has_other_pipe(entries: &PipeEntries, pipe: &str) -> bool {
    entries.iter().any(|(key, health)| {
        let other = key.strip_prefix(HEALTH).filter(|name| *name != pipe);
        let lease = other.and_then(|name| entries.get(&format!("{LEASES}{name}")));
        health["target"] == "opensearch" && lease.is_some_and(is_zero_based_lease)
    })
}

/// Compares a stored document with that of a record. A document with a short ID may have been parsed and printed, which can change
/// the last digit of a number.
fn is_same(stored: &Value, document: &[u8]) -> bool {
    serde_json::from_slice::<Value>(document).is_ok_and(|own| {
        own == *stored
            || serde_json::from_str::<Value>(&own.to_string())
                .is_ok_and(|reparsed| reparsed == *stored)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_entry_has_golden_bytes_and_a_version() {
        let golden = r#"{"at":1766000000000,"mayCollide":true}"#;
        let mut stored: Value = serde_json::from_str(golden).expect("JSON");
        let read: Switch = decode("entry", &stored).expect("version 1");
        assert_eq!(json!(read).to_string(), golden);
        stored["version"] = json!(2);
        assert!(decode::<Switch>("entry", &stored).is_err());
    }
}
