//! Parses the dead letters of pipes. Each is a failure record of AWS Lambda, with the records in `payload`.
//!
//! Source: <https://docs.aws.amazon.com/lambda/latest/dg/kinesis-on-failure-destination.html>

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use anabranch_wire::Blob;
use serde::{Deserialize, Serialize};
use serde_json::Value;

/// A failure record that was read.
#[derive(Clone, Debug)]
pub struct FailureRecord {
    pub pipe: String,
    /// Names the shard and the first record.
    pub request_id: String,
    pub stream_arn: String,
    pub shard_id: String,
    /// Milliseconds since 1970.
    pub time: i64,
    pub error: String,
    /// The member `anabranch`, which only workers read.
    pub extension: Value,
    /// The list is empty if the failure record lacks the records.
    pub records: Vec<FailedRecord>,
}

/// A record in the payload.
#[derive(Clone, Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct FailedRecord {
    pub partition_key: String,
    #[serde(default)]
    pub sequence_number: String,
    /// Seconds since 1970.
    #[serde(default)]
    approximate_arrival_timestamp: f64,
    pub data: Blob,
}

impl FailedRecord {
    pub fn new(
        partition_key: &str,
        sequence_number: &str,
        arrival_millis: i64,
        data: Blob,
    ) -> Self {
        let arrival = Duration::from_millis(u64::try_from(arrival_millis).unwrap_or(0));
        Self {
            partition_key: partition_key.to_owned(),
            sequence_number: sequence_number.to_owned(),
            approximate_arrival_timestamp: arrival.as_secs_f64(),
            data,
        }
    }

    /// Milliseconds since 1970.
    pub fn arrival_millis(&self) -> i64 {
        let seconds = self.approximate_arrival_timestamp;
        let arrival = Duration::try_from_secs_f64(seconds).unwrap_or_default();
        i64::try_from((arrival.as_micros() + 500) / 1000).unwrap_or(0)
    }
}

/// The member `payloadFragment`: a part of a payload that is too large for one record.
#[derive(Debug, Serialize, Deserialize)]
pub struct Fragment {
    pub id: String,
    pub index: usize,
    pub count: usize,
    pub text: String,
}

/// The members of a failure record that are needed.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Document {
    #[serde(default)]
    request_context: RequestContext,
    #[serde(default)]
    response_context: Value,
    #[serde(default)]
    timestamp: jiff::Timestamp,
    #[serde(rename = "KinesisBatchInfo")]
    batch: BatchInfo,
    payload: Option<String>,
    payload_fragment: Option<Fragment>,
    #[serde(default)]
    anabranch: Value,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Deserialize)]
#[serde(rename_all = "camelCase", default)]
struct RequestContext {
    function_arn: String,
    request_id: String,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct BatchInfo {
    #[serde(default)]
    shard_id: String,
    stream_arn: String,
}

#[derive(Deserialize)]
struct Event {
    #[serde(rename = "Records")]
    records: Vec<EventRecord>,
}

#[derive(Deserialize)]
struct EventRecord {
    kinesis: FailedRecord,
}

/// Reads failure records in their order, and puts fragments together.
#[derive(Debug, Default)]
pub struct Reader {
    started: BTreeMap<RequestContext, Assembly>,
    /// The IDs of the payloads whose first fragment was not read.
    headless: BTreeSet<String>,
}

/// A failure record of which some fragments were read.
#[derive(Debug)]
struct Assembly {
    /// The ID that its fragments share.
    id: String,
    payload: String,
    next_index: usize,
    /// The failure record without its records.
    failure: FailureRecord,
}

impl Reader {
    /// Reads one document. Returns `None` if more fragments follow.
    pub fn read(&mut self, document: &[u8]) -> serde_json::Result<Option<FailureRecord>> {
        let document: Document = serde_json::from_slice(document)?;
        let context = document.request_context;
        let pipe = context.function_arn.rsplit(':').next().unwrap_or_default();
        let error = document.response_context["errorMessage"].as_str();
        let mut failure = FailureRecord {
            pipe: pipe.to_owned(),
            request_id: context.request_id.clone(),
            stream_arn: document.batch.stream_arn,
            shard_id: document.batch.shard_id,
            time: document.timestamp.as_millisecond(),
            error: error.unwrap_or_default().to_owned(),
            extension: document.anabranch,
            records: Vec::new(),
        };

        let payload = match (document.payload, document.payload_fragment) {
            (Some(payload), _) => payload,
            (None, None) => return Ok(Some(failure)),
            (None, Some(fragment)) => {
                if fragment.index == 0 {
                    // A pipe that was interrupted writes all fragments again.
                    let empty = Assembly {
                        id: fragment.id.clone(),
                        payload: String::new(),
                        next_index: 0,
                        failure: failure.clone(),
                    };
                    self.started.insert(context.clone(), empty);
                }
                let continued = self.started.get_mut(&context).filter(|assembly| {
                    assembly.id == fragment.id && assembly.next_index == fragment.index
                });
                let Some(assembly) = continued else {
                    return Ok(self.headless.insert(fragment.id).then_some(failure));
                };
                assembly.payload.push_str(&fragment.text);
                assembly.next_index += 1;
                if assembly.next_index < fragment.count {
                    return Ok(None);
                }
                self.started
                    .remove(&context)
                    .map(|assembly| assembly.payload)
                    .unwrap_or_default()
            }
        };

        let event: Event = serde_json::from_str(&payload)?;
        failure.records = event.records.into_iter().map(|it| it.kinesis).collect();
        Ok(Some(failure))
    }

    /// Whether the last fragments of a failure record are still missing.
    pub fn has_unfinished(&self) -> bool {
        !self.started.is_empty()
    }

    /// A failure record whose last fragments are missing, after all documents were read.
    pub fn next_unfinished(&mut self) -> Option<FailureRecord> {
        self.started
            .pop_first()
            .map(|(_, assembly)| assembly.failure)
    }
}

/// Whether `data` is one of the parts of a dead letter that is too large for one record.
pub fn is_fragment(data: &[u8]) -> bool {
    data.starts_with(b"{") && memchr::memmem::find(data, b"\"payloadFragment\":{").is_some()
}

/// The data of the records in a dead letter. `None` for a fragment, and for any other data.
pub fn original_data(data: &[u8]) -> Option<Vec<Blob>> {
    if !data.starts_with(b"{") || memchr::memmem::find(data, b"\"KinesisBatchInfo\"").is_none() {
        return None;
    }
    let records = Reader::default().read(data).ok()??.records;
    (!records.is_empty()).then(|| records.into_iter().map(|it| it.data).collect())
}
