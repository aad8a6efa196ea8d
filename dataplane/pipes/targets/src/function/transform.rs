//! Changes records with a function before they go to the target, in the format of Amazon Data Firehose.
//!
//! Source: <https://docs.aws.amazon.com/firehose/latest/dev/data-transformation.html>

use std::collections::HashMap;

use anabranch_crds::desired_pipe::Target as Spec;
use anabranch_pipes_records::{
    Batch, Capabilities, DeliveryError, FolderValues, Transform, Transformed, UserRecord, shorten,
};
use anabranch_wire::{Blob, Timestamp};
use async_trait::async_trait;
use base64_simd::STANDARD;
use serde::Deserialize;
use serde_json::{Value, json};

use super::encoded_bytes;
use super::target::FunctionTarget;

/// The bytes of a record in an event, without its data and its partition key.
const RECORD_BYTES: usize = 400;
/// No folder has a longer name.
const FOLDER_BYTES_MAX: usize = 255;

#[derive(Debug)]
pub struct TransformTarget {
    function: FunctionTarget,
    routing: Routing,
}

/// What the `metadata` of a returned record means for the target of the pipe.
#[derive(Debug)]
enum Routing {
    /// `partitionKeys` has values for these entries of `partitionBy`.
    Folders(Vec<String>),
    /// `otfMetadata` must ask for an insertion into this table.
    /// Source: <https://docs.aws.amazon.com/firehose/latest/dev/apache-iceberg-format-input-record-different.html>
    Table(String),
    None,
}

#[derive(Deserialize)]
struct Response {
    records: Vec<ResponseRecord>,
}

/// A record of the response. Its fields take any value, so that a wrong one fails only its own record.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct ResponseRecord {
    #[serde(default)]
    record_id: Value,
    #[serde(default)]
    result: Value,
    #[serde(default)]
    data: Value,
    #[serde(default)]
    metadata: Value,
}

impl TransformTarget {
    pub fn new(function: FunctionTarget, target: &Spec) -> Self {
        let routing = match target {
            Spec::S3(files) => Routing::Folders(files.partition_by.clone()),
            Spec::Iceberg(table) => Routing::Table(table.table.clone()),
            _ => Routing::None,
        };
        Self { function, routing }
    }
}

#[async_trait]
impl Transform for TransformTarget {
    fn capabilities(&self) -> Capabilities {
        Capabilities {
            records_max: 500,
            // The records may grow by half before the response exceeds its 6 MiB.
            bytes_max: 4 << 20,
            timeout: self.function.call_time_max(),
            ..Capabilities::DEFAULT
        }
    }

    fn size(&self, record: &UserRecord) -> usize {
        RECORD_BYTES + encoded_bytes(record)
    }

    async fn transform(&self, batch: &Batch<'_>) -> Result<Vec<Transformed>, DeliveryError> {
        let event = transformation_event(batch).to_string();
        let response = self.function.call(batch.source, event.into_bytes()).await?;
        results(batch.records, &response, &self.routing)
    }
}

fn results(
    records: &[UserRecord],
    response: &[u8],
    routing: &Routing,
) -> Result<Vec<Transformed>, DeliveryError> {
    let parsed: Response = serde_json::from_slice(response).map_err(|error| {
        let returned = shorten(response);
        DeliveryError::rejected(format!(
            "a transformation returns records, each with recordId, result and data, but the function returned {returned}: {error}"
        ))
    })?;
    let mut results = HashMap::new();
    for record in &parsed.records {
        let id = record.record_id.as_str().unwrap_or_default();
        results
            .entry(id)
            .and_modify(|first| *first = failed("the function returned this recordId twice"))
            .or_insert_with(|| record.outcome(routing));
    }
    let results = records.iter().map(|record| {
        let result = results.remove(record.id().as_str());
        result.unwrap_or_else(|| failed("the function did not return this recordId"))
    });
    Ok(results.collect())
}

impl ResponseRecord {
    fn outcome(&self, routing: &Routing) -> Transformed {
        match (self.result.as_str(), self.data.as_str()) {
            (Some("Ok"), Some(data)) => match STANDARD.decode_to_vec(data) {
                Ok(data) => routing.route(Blob::from(data), &self.metadata),
                Err(_) => failed("the function returned data that is not Base64"),
            },
            (Some("Ok"), None) => failed("the function returned Ok without data"),
            (Some("Dropped"), _) => Transformed::Dropped,
            (Some("ProcessingFailed"), _) => failed("the function returned ProcessingFailed"),
            _ => {
                failed("the function returned a result other than Ok, Dropped or ProcessingFailed")
            }
        }
    }
}

impl Routing {
    fn route(&self, data: Blob, metadata: &Value) -> Transformed {
        match self {
            Self::Folders(names) => {
                let values = folder_values(names, &metadata["partitionKeys"]);
                if values.values().any(|value| value.len() > FOLDER_BYTES_MAX) {
                    return failed(
                        "the function returned a partition key that is too long for the name of a folder",
                    );
                }
                Transformed::Data {
                    data,
                    folder_values: (!values.is_empty()).then(|| values.into()),
                }
            }
            Self::Table(table) if !is_insertion(&metadata["otfMetadata"], table) => {
                failed(&format!(
                    "the function returned otfMetadata for something other than an insertion into {table}"
                ))
            }
            Self::Table(_) | Self::None => data.into(),
        }
    }
}

fn folder_values(names: &[String], keys: &Value) -> FolderValues {
    let values = names.iter().filter_map(|name| match &keys[name] {
        Value::Null => None,
        Value::String(text) => Some((name.clone(), text.clone())),
        other => Some((name.clone(), other.to_string())),
    });
    values.collect()
}

/// A member that is missing or empty asks for nothing.
fn is_insertion(request: &Value, table: &str) -> bool {
    let (namespace, name) = table.rsplit_once('.').unwrap_or_default();
    let allows = |member: &str, own: &str| {
        let asked = request[member].as_str().unwrap_or_default();
        asked.is_empty() || asked.eq_ignore_ascii_case(own)
    };
    allows("operation", "insert")
        && allows("destinationDatabaseName", namespace)
        && allows("destinationTableName", name)
}

fn failed(reason: &str) -> Transformed {
    Transformed::Failed(reason.to_owned())
}

fn transformation_event(batch: &Batch<'_>) -> Value {
    let source = batch.source;
    let account = source.stream_arn.split(':').nth(4).unwrap_or_default();
    let records = batch.records.iter().map(|record| {
        let arrival = record
            .approximate_arrival_timestamp
            .map(Timestamp::as_millis);
        json!({
            "recordId": record.id(),
            "approximateArrivalTimestamp": arrival,
            "data": STANDARD.encode_to_string(&record.data),
            "kinesisRecordMetadata": {
                "sequenceNumber": record.sequence_number.as_str(),
                "subsequenceNumber": record.part,
                "partitionKey": record.partition_key.as_deref(),
                "shardId": record.shard.as_str(),
                "approximateArrivalTimestamp": arrival,
            },
        })
    });
    let first = batch.records.first().map(UserRecord::id);
    json!({
        "invocationId": format!("{}-{}", batch.shard, first.unwrap_or_default()),
        "sourceKinesisStreamArn": source.stream_arn,
        "deliveryStreamArn": format!("arn:aws:firehose:{}:{account}:deliverystream/{}", source.region, source.pipe),
        "region": source.region,
        "records": records.collect::<Vec<_>>(),
    })
}

#[cfg(test)]
mod tests {
    use anabranch_wire::Text;

    use super::*;

    #[test]
    fn a_wrong_result_costs_only_its_own_record() {
        let response = json!({ "records": [
            { "recordId": "0", "result": "Ok", "data": "YQ==" },
            { "recordId": "1", "result": "Dropped", "data": null },
            { "recordId": "2", "result": "Dropped" },
            { "recordId": "3", "result": "ProcessingFailed", "data": null },
            { "recordId": "4", "result": "Ok" },
            { "recordId": "5", "result": "Ok", "data": "?" },
            { "recordId": "6", "result": "ok", "data": "" },
            { "recordId": "7", "result": "Ok", "data": "YQ==" },
            { "recordId": "7", "result": "Ok", "data": "Yg==" },
            { "recordId": 8, "result": "Dropped" },
        ] });
        let records = (0..9).map(|number| UserRecord {
            sequence_number: Text::from(number.to_string()),
            ..UserRecord::default()
        });
        let records: Vec<_> = records.collect();
        let results =
            results(&records, response.to_string().as_bytes(), &Routing::None).expect("results");
        let data = Transformed::from(Blob::from(b"a".to_vec()));
        let good = [data, Transformed::Dropped, Transformed::Dropped];
        assert_eq!((results.len(), &results[..3]), (9, &good[..]));
        for result in &results[3..] {
            assert!(matches!(result, Transformed::Failed(_)), "{result:?}");
        }
    }

    #[test]
    fn a_record_for_another_table_or_operation_is_not_appended() {
        let routing = Routing::Table("shop.orders".to_owned());
        for (request, is_appended) in [
            (json!(null), true),
            (
                json!({ "destinationTableName": "orders", "operation": "insert" }),
                true,
            ),
            (
                json!({ "destinationDatabaseName": "shop", "operation": "" }),
                true,
            ),
            (json!({ "destinationTableName": "refunds" }), false),
            (json!({ "destinationDatabaseName": "test" }), false),
            (json!({ "operation": "delete" }), false),
        ] {
            let result = routing.route(Blob::default(), &json!({ "otfMetadata": request }));
            assert_eq!(
                matches!(result, Transformed::Data { .. }),
                is_appended,
                "{request}"
            );
        }
    }
}
