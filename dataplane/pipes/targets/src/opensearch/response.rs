//! Classifies what a response of the Bulk API says about each document.

use std::collections::HashMap;

use anabranch_pipes_records::{DeliveryError, Rejection, shorten};
use serde::Deserialize;
use serde_json::Value;

use crate::connection::HttpResponse;

/// The types of errors with the status 400 that are about the index or the cluster.
const INDEX_ERRORS: [&str; 6] = [
    "index_creation_exception",
    "invalid_alias_name_exception",
    "invalid_index_name_exception",
    "resource_already_exists_exception",
    "routing_missing_exception",
    "validation_exception",
];
/// Others have only the type of an illegal argument. Their reasons begin with these words. A reason can quote the document, but never
/// begins with it.
const INDEX_REASONS: [&str; 7] = [
    "alias [",
    "Alias [",
    "Document ID is not supported",
    "no write index",
    "only write ops with an op_type of create",
    "pipeline with id",
    "Validation Failed: 1: this action would add",
];
/// The causes with which the k-NN plugin fails the parsing of each document while it lacks memory. Older versions have no type for it.
const BREAKERS: [&str; 2] = [
    "circuit_breaking_exception",
    "knn_circuit_breaker_exception",
];
const OLD_BREAKER_REASON: &str = "Indexing knn vector fields is rejected";
/// What the processors of an ingest pipeline throw at a document that they cannot handle. These have the status 500.
const PROCESSOR_ERRORS: [&str; 7] = [
    "array_index_out_of_bounds_exception",
    "class_cast_exception",
    "fail_processor_exception",
    "find_match",
    "index_out_of_bounds_exception",
    "null_pointer_exception",
    "string_index_out_of_bounds_exception",
];
/// A document that an ingest pipeline cannot parse, such as one with a name twice, fails the whole request or all of its items.
const PARSE_ERRORS: [&str; 3] = [
    "json_parse_exception",
    "parse_exception",
    "x_content_parse_exception",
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
            // Any other fault of a document fails its own item.
            DeliveryError::Record(Rejection::Unknown(message)) if !is_parse_failure(response) => {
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
    let mut unparsed = items
        .clone()
        .filter(|(_, item)| PARSE_ERRORS.contains(&kind_of(&item.error)));
    if let Some((_, first)) = unparsed.next()
        && unparsed.any(|(_, other)| other.error == first.error)
    {
        return Err(DeliveryError::rejected(first.message()));
    }
    Ok(items.map(|(action, item)| item.result(action)).collect())
}

fn is_parse_failure(response: &HttpResponse) -> bool {
    let body: Value = serde_json::from_slice(&response.body).unwrap_or_default();
    PARSE_ERRORS.contains(&kind_of(&body["error"]))
}

fn kind_of(error: &Value) -> &str {
    error["type"].as_str().unwrap_or_default()
}

fn reason_of(error: &Value) -> &str {
    error["reason"].as_str().unwrap_or_default()
}

impl Item {
    fn result(&self, action: &str) -> Result<(), DeliveryError> {
        let kind = kind_of(&self.error);
        match (action, self.status, kind) {
            // The document is there from an earlier attempt, or there is nothing to delete.
            (_, 200..300, _)
            | ("create", 409, "version_conflict_engine_exception")
            | ("delete", 404, "" | "index_not_found_exception") => return Ok(()),
            (_, 409, "version_conflict_engine_exception") => return Err(DeliveryError::Superseded),
            _ => {}
        }
        let message = self.message();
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
            _ if self.has_tripped_breaker() => DeliveryError::Target(message),
            (400, _) if !self.is_about_index() => DeliveryError::rejected(message),
            (500, _) if PROCESSOR_ERRORS.contains(&kind) => DeliveryError::rejected(message),
            (400 | 401 | 403 | 404, _) => DeliveryError::Configuration(format!(
                "{message}: check the index and the permissions"
            )),
            // An error without a shard may be that of another processor.
            (500, _) if self.error["shard"].is_null() => {
                DeliveryError::Target(message).unexplained()
            }
            _ => DeliveryError::Target(message),
        })
    }

    fn message(&self) -> String {
        let reasons = [&self.error["reason"], &self.error["caused_by"]["reason"]];
        let reasons: Vec<&str> = reasons.into_iter().filter_map(Value::as_str).collect();
        shorten(format!("{}: {}", kind_of(&self.error), reasons.join(": ")).as_bytes())
    }

    fn is_about_index(&self) -> bool {
        let reason = reason_of(&self.error);
        match kind_of(&self.error) {
            "illegal_argument_exception" => {
                INDEX_REASONS.iter().any(|start| reason.starts_with(start))
            }
            kind => INDEX_ERRORS.contains(&kind),
        }
    }

    fn has_tripped_breaker(&self) -> bool {
        let mut causes = std::iter::successors(Some(&self.error), |error| error.get("caused_by"));
        causes.any(|cause| match kind_of(cause) {
            "illegal_state_exception" => reason_of(cause).starts_with(OLD_BREAKER_REASON),
            kind => BREAKERS.contains(&kind),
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
            (
                "create",
                400,
                "illegal_argument_exception",
                "Provided Grok expressions do not match field value: [validation_exception no write index]",
                "record",
            ),
            (
                "create",
                400,
                "strict_dynamic_mapping_exception",
                "pipeline with id",
                "record",
            ),
            ("create", 500, "find_match", "", "record"),
            ("create", 500, "exception", "find_match", "unexplained"),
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
                Err(DeliveryError::Unexplained { .. }) => "unexplained",
                Err(_) => "target",
            };
            assert_eq!(class, expected, "{action} {status} {kind}");
        }
    }

    fn failing(error: &Value, count: usize) -> HttpResponse {
        let items = vec![json!({ "create": { "status": 400, "error": error } }); count];
        HttpResponse::of(200, &json!({ "items": items }).to_string())
    }

    #[test]
    fn a_tripped_breaker_blames_no_document() {
        for (kind, reason, is_outage) in [
            ("knn_circuit_breaker_exception", "", true),
            ("illegal_state_exception", OLD_BREAKER_REASON, true),
            (
                "illegal_state_exception",
                "Can't get text on a START_OBJECT",
                false,
            ),
            ("number_format_exception", OLD_BREAKER_REASON, false),
        ] {
            let cause = json!({ "type": kind, "reason": reason });
            let error = json!({ "type": "mapper_parsing_exception", "caused_by": cause });
            let results = results(&failing(&error, 1), 1).expect("items");
            assert_eq!(
                matches!(results[0], Err(DeliveryError::Target(_))),
                is_outage,
                "{cause}"
            );
        }
    }

    #[test]
    fn a_document_that_fails_its_whole_request_is_searched_for() {
        let error =
            json!({ "type": "parse_exception", "reason": "Failed to parse content to map" });
        let of_request = HttpResponse::of(400, &json!({ "error": error }).to_string());
        for response in [failing(&error, 3), of_request] {
            let failure = results(&response, 3);
            assert!(matches!(
                failure,
                Err(DeliveryError::Record(Rejection::Unknown(_)))
            ));
        }
    }
}
