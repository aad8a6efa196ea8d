//! Classifies what a response of the Bulk API says about each document.

use std::collections::HashMap;

use anabranch_pipes_records::{DeliveryError, Rejection, shorten};
use serde::Deserialize;
use serde_json::Value;

use crate::connection::HttpResponse;

/// Errors with the status 400 that are about the index or the cluster.
const INDEX_ERRORS: [&str; 13] = [
    "index_closed_exception",
    "index_creation_exception",
    "invalid_alias_name_exception",
    "invalid_index_name_exception",
    "resource_already_exists_exception",
    "routing_missing_exception",
    "validation_exception",
    "more than one index associated",
    "maximum shards open",
    "no write index",
    "op_type of create",
    "pipeline with id",
    "Document ID is not supported",
];

#[derive(Deserialize)]
struct BulkResponse {
    /// Each has one entry, with the name of its action.
    items: Vec<HashMap<String, Item>>,
}

#[derive(Deserialize)]
struct Item {
    status: u16,
    #[serde(rename = "_index", default)]
    index: String,
    #[serde(default)]
    error: Value,
}

/// One result for each of `count` documents, or the error of the whole request. [`DeliveryError::Superseded`] stands for an
/// upsert whose key has a higher version.
pub(super) fn results(
    response: &HttpResponse,
    count: usize,
) -> Result<Vec<Result<(), DeliveryError>>, DeliveryError> {
    if !response.status.is_success() {
        return Err(match response.failure() {
            // A bad document fails in its own item.
            DeliveryError::Record(Rejection::Unknown(message)) => {
                DeliveryError::Configuration(format!("{message}: check url and index"))
            }
            failure => failure,
        });
    }
    let bulk = serde_json::from_slice::<BulkResponse>(&response.body)
        .ok()
        .filter(|bulk| bulk.items.len() == count && bulk.items.iter().all(|item| item.len() == 1))
        .ok_or_else(|| {
            DeliveryError::Target(format!(
                "the response is not that of the Bulk API: {}",
                response.summary()
            ))
        })?;
    let items = bulk.items.iter().flatten();
    Ok(items.map(|(action, item)| item.result(action)).collect())
}

impl Item {
    fn result(&self, action: &str) -> Result<(), DeliveryError> {
        let kind = self.error["type"].as_str().unwrap_or_default();
        match (action, self.status, kind) {
            // The document is there from an earlier attempt, or there is nothing to delete.
            (_, 200..300, _)
            | ("create", 409, "version_conflict_engine_exception")
            | ("delete", 404, "" | "index_not_found_exception") => return Ok(()),
            (_, 409, "version_conflict_engine_exception") => return Err(DeliveryError::Superseded),
            _ => {}
        }
        let reasons = [&self.error["reason"], &self.error["caused_by"]["reason"]];
        let reasons: Vec<&str> = reasons.into_iter().filter_map(Value::as_str).collect();
        let message = shorten(format!("{kind}: {}", reasons.join(": ")).as_bytes());
        // The reason of a mapping error quotes the document, which may contain any text.
        let is_about_index =
            !kind.contains("pars") && INDEX_ERRORS.iter().any(|text| message.contains(text));
        Err(match (self.status, kind) {
            // With 429, the block is that of a full disk, and ends by itself.
            (_, "index_closed_exception") | (403, "cluster_block_exception") => {
                DeliveryError::Held {
                    confirmed: 0,
                    reason: format!("{message} (index {})", self.index),
                }
            }
            (_, "cluster_block_exception") => {
                DeliveryError::Target(format!("{message} (index {})", self.index))
            }
            (400, _) if !is_about_index => DeliveryError::rejected(message),
            // An ingest pipeline has rejected the document.
            (_, "fail_processor_exception") => DeliveryError::rejected(message),
            (400 | 401 | 403 | 404, _) => DeliveryError::Configuration(format!(
                "{message}: check the index and the permissions"
            )),
            _ => DeliveryError::Target(message),
        })
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn only_an_item_for_each_document_confirms() {
        for body in [
            "",
            "<html>Sign in</html>",
            r#"{"errors": false}"#,
            r#"{"errors": false, "items": []}"#,
        ] {
            let results = results(&HttpResponse::of(200, body), 1);
            assert!(matches!(results, Err(DeliveryError::Target(_))), "{body}");
        }
    }

    #[test]
    fn the_state_of_an_index_blames_no_document() {
        for (action, status, kind, reason, expected) in [
            (
                "create",
                409,
                "version_conflict_engine_exception",
                "",
                "confirmed",
            ),
            (
                "index",
                409,
                "version_conflict_engine_exception",
                "",
                "conflict",
            ),
            ("delete", 404, "index_not_found_exception", "", "confirmed"),
            (
                "create",
                404,
                "index_not_found_exception",
                "",
                "configuration",
            ),
            (
                "create",
                400,
                "mapper_parsing_exception",
                "value: 'no write index'",
                "record",
            ),
            (
                "create",
                400,
                "illegal_argument_exception",
                "Limit of total fields",
                "record",
            ),
            (
                "create",
                400,
                "illegal_argument_exception",
                "no write index is defined",
                "configuration",
            ),
            (
                "create",
                400,
                "validation_exception",
                "maximum shards open",
                "configuration",
            ),
            (
                "create",
                400,
                "routing_missing_exception",
                "",
                "configuration",
            ),
            ("create", 400, "index_closed_exception", "closed", "held"),
            ("create", 403, "cluster_block_exception", "", "held"),
            ("create", 429, "cluster_block_exception", "", "target"),
            ("create", 403, "security_exception", "", "configuration"),
            ("create", 429, "rejected_execution_exception", "", "target"),
        ] {
            let error = json!({ "type": kind, "reason": reason });
            let index = "logs".to_owned();
            let class = match (Item {
                status,
                index,
                error,
            })
            .result(action)
            {
                Ok(()) => "confirmed",
                Err(DeliveryError::Record(_)) => "record",
                Err(DeliveryError::Configuration(_)) => "configuration",
                Err(DeliveryError::Superseded) => "conflict",
                Err(DeliveryError::Held { .. }) => "held",
                Err(_) => "target",
            };
            assert_eq!(class, expected, "{action} {status} {kind}");
        }
    }
}
