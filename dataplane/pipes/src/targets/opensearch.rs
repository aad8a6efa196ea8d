//! Writes records as documents into an index of OpenSearch or Elasticsearch.
//!
//! The ID of a document follows from its record or from its key, so sending a record again changes nothing.
//! Source: <https://docs.opensearch.org/latest/api-reference/document-apis/bulk/>

mod response;

use std::collections::HashSet;
use std::time::Duration;

use anabranch_crds::pipe::{IndexDate, OpenSearchService};
use anabranch_crds::{DesiredPipe, pipe};
use async_trait::async_trait;
use base64_simd::STANDARD;
use jiff::Timestamp;
use reqwest::header::{CONTENT_TYPE, HeaderMap, HeaderValue};

use super::one_by_one::after;
use super::upsert::Upsert;
use super::{Capabilities, DeliveryError, Rejection, Target};
use crate::batch::{Batch, Prepared, UserRecord};
use crate::connection::{AwsSigner, Connector, HttpEndpoint, sensitive_header};
use crate::decode::RecordError;
use crate::json::{Kind, write_string};
use crate::mapping::{AddedFields, FieldPath, event_time};

const TIMEOUT: Duration = Duration::from_mins(2);
const RECORDS_MAX: usize = 10_000;
/// The smallest domains of Amazon OpenSearch Service take requests of 10 MiB.
const BYTES_MAX: usize = 9 << 20;
/// About the size of the line before each document.
const ACTION_BYTES: usize = 200;
const ID_BYTES_MAX: usize = 512;
/// Release 743f1a3 counts the generations of a pipe from 0. Later releases start at the time of its creation.
const FORMER_GENERATIONS: u64 = 1 << 32;

#[derive(Debug)]
pub(crate) struct OpenSearchTarget {
    endpoint: HttpEndpoint,
    dated_index: Option<DatedIndex>,
    fields: AddedFields,
    upsert: Option<(Upsert, Vec<FieldPath>)>,
}

#[derive(Debug)]
struct DatedIndex {
    prefix: String,
    format: String,
    field: Option<FieldPath>,
}

/// What a record does in a bulk request.
#[derive(Clone, Debug)]
struct Operation {
    /// With `upsert`.
    key: Option<String>,
    /// With `indexDate`.
    index: Option<String>,
    /// One line. `None` deletes the key.
    document: Option<bytes::Bytes>,
}

impl OpenSearchTarget {
    pub(crate) fn new(
        pipe: &DesiredPipe,
        settings: &pipe::OpenSearchTarget,
        connector: Connector<'_>,
    ) -> Result<Self, DeliveryError> {
        let upsert = settings.upsert.as_ref().map(Upsert::new).transpose()?;
        let date = settings.index_date.as_ref();
        Ok(Self {
            endpoint: endpoint(settings, connector)?,
            dated_index: date
                .map(|date| DatedIndex::new(&settings.index, date))
                .transpose()?,
            fields: AddedFields::new(&pipe.mapping),
            upsert: upsert.map(|upsert| {
                let paths = upsert.key.iter().map(|it| FieldPath::new(it)).collect();
                (upsert, paths)
            }),
        })
    }

    fn operation(&self, record: &UserRecord) -> Result<Operation, RecordError> {
        let line = self.fields.line(record)?;
        // The key and the event time can be fields that `mapping` adds.
        let changed = (*line != *record.data.0).then(|| UserRecord {
            data: line.into_owned().into(),
            approximate_arrival_timestamp: record.approximate_arrival_timestamp,
            ..UserRecord::default()
        });
        let document = changed.as_ref().unwrap_or(record);
        let (upsert, dated) = (self.upsert.as_ref(), self.dated_index.as_ref());
        let is_deletion = upsert.is_some_and(|(upsert, _)| upsert.is_deletion(record));
        Ok(Operation {
            key: upsert.map(|(_, paths)| key(document, paths)).transpose()?,
            index: dated.map(|it| it.of(document)).transpose()?,
            document: (!is_deletion).then(|| document.data.0.clone()),
        })
    }

    fn operations(&self, batch: &Batch<'_>) -> Result<Vec<Operation>, DeliveryError> {
        let operations = batch.records.iter().enumerate().map(|(offset, record)| {
            let operation = record
                .prepared()
                .cloned()
                .map_or_else(|| self.operation(record), Ok);
            operation.map_err(|reason| DeliveryError::found(offset, reason))
        });
        operations.collect()
    }
}

#[async_trait]
impl Target for OpenSearchTarget {
    fn capabilities(&self) -> Capabilities {
        Capabilities {
            records_max: RECORDS_MAX,
            bytes_max: BYTES_MAX,
            ..Capabilities::DEFAULT
        }
    }

    fn check(&self, record: &mut UserRecord) -> Result<(), RecordError> {
        let operation = self.operation(record)?;
        let own = operation
            .document
            .as_ref()
            .filter(|it| it.as_ptr() != record.data.0.as_ptr());
        record.prepared = Some(Prepared {
            bytes: ACTION_BYTES + own.map_or(0, bytes::Bytes::len),
            value: std::sync::Arc::new(operation),
        });
        Ok(())
    }

    fn size(&self, record: &UserRecord) -> usize {
        let document = record
            .prepared::<Operation>()
            .and_then(|it| it.document.as_ref());
        ACTION_BYTES + document.map_or(record.data.len(), bytes::Bytes::len)
    }

    async fn send(&self, batch: &Batch<'_>) -> Result<(), DeliveryError> {
        let operations = self.operations(batch)?;
        let headers = HeaderMap::from_iter([(
            CONTENT_TYPE,
            HeaderValue::from_static("application/x-ndjson"),
        )]);
        let response = self
            .endpoint
            .post(headers, body(batch, &operations).into(), TIMEOUT)
            .await?;
        outcome(&operations, response::results(&response, operations.len())?)
    }

    async fn preview(&self, batch: &Batch<'_>) -> Result<String, DeliveryError> {
        let body = body(batch, &self.operations(batch)?);
        let body = String::from_utf8_lossy(&body).trim().replace('\n', " ");
        Ok(format!("POST {} {body}", self.endpoint.name()))
    }
}

fn endpoint(
    settings: &pipe::OpenSearchTarget,
    connector: Connector<'_>,
) -> Result<HttpEndpoint, DeliveryError> {
    let base = settings.url.trim_end_matches('/');
    let url = match settings.index_date {
        Some(_) => format!("{base}/_bulk"),
        None => format!("{base}/{}/_bulk", settings.index),
    };
    let endpoint = connector.endpoint(&url, &settings.headers, settings.tls.as_ref())?;
    if let Some(aws) = &settings.aws {
        let service = match aws.service {
            OpenSearchService::Es => "es",
            OpenSearchService::Aoss => "aoss",
        };
        let credentials = connector.aws(aws.credentials.as_deref(), &aws.region)?;
        return Ok(endpoint.signed_by(AwsSigner::new(credentials, &aws.region, service)));
    }
    let authorization = if let Some(key) = &settings.api_key {
        format!("ApiKey {}", connector.secret(key)?.trim())
    } else if let Some(name) = &settings.username {
        let password = settings.password.as_ref().map(|key| connector.secret(key));
        let pair = format!("{name}:{}", password.transpose()?.unwrap_or_default());
        format!("Basic {}", STANDARD.encode_to_string(pair))
    } else {
        return Ok(endpoint);
    };
    Ok(endpoint.with_header("authorization", sensitive_header("apiKey", &authorization)?))
}

impl DatedIndex {
    fn new(index: &str, date: &IndexDate) -> Result<Self, DeliveryError> {
        let dated = Self {
            prefix: index.to_owned(),
            format: date.format.clone(),
            field: date.field.as_deref().map(FieldPath::new),
        };
        let wrong = |reason| DeliveryError::Configuration(format!("indexDate.format: {reason}"));
        dated.at(Timestamp::UNIX_EPOCH).map_err(wrong)?;
        Ok(dated)
    }

    /// A record without the field goes by its arrival time.
    fn of(&self, record: &UserRecord) -> Result<String, RecordError> {
        let time = |field| event_time(record, field, None);
        let time = time(self.field.as_ref())?.or(time(None)?);
        let index = self.at(time.unwrap_or_default());
        index.map_err(RecordError::IndexDate)
    }

    fn at(&self, time: Timestamp) -> Result<String, String> {
        let date = jiff::fmt::strtime::format(&self.format, time).map_err(|it| it.to_string())?;
        Ok(format!("{}-{}", self.prefix, date.to_lowercase()))
    }
}

/// The values of the key with colons between them. With several, `%` and `:` in a value are escaped.
fn key(record: &UserRecord, paths: &[FieldPath]) -> Result<String, RecordError> {
    let root = record.object()?;
    let values = paths.iter().map(|path| {
        let value = path.find(root).and_then(|node| match node.kind() {
            Kind::String => node.text(),
            Kind::Number | Kind::True | Kind::False => Some(node.raw().into()),
            _ => None,
        });
        let value = value.ok_or_else(|| RecordError::NoKey {
            path: path.to_string(),
        })?;
        Ok(match paths {
            [_] => value.into_owned(),
            _ => value.replace('%', "%25").replace(':', "%3A"),
        })
    });
    let key = values.collect::<Result<Vec<_>, RecordError>>()?.join(":");
    if !(1..=ID_BYTES_MAX).contains(&key.len()) {
        return Err(RecordError::KeyLength(ID_BYTES_MAX));
    }
    Ok(key)
}

/// A pipe that release 743f1a3 started keeps the IDs of that release, because it may have sent any record with such an ID.
/// They lack the stream, so records of two such pipes can have the same.
fn record_id(batch: &Batch<'_>, record: &UserRecord) -> String {
    let generation = batch
        .shard_key
        .rsplit_once('#')
        .and_then(|it| it.1.parse::<u64>().ok());
    if generation.is_some_and(|it| it < FORMER_GENERATIONS) {
        let first = format!("{}-{}", batch.shard, record.sequence_number);
        return match (record.kept_before, record.piece) {
            (0, 0) => first,
            (part, 0) => format!("{first}-{part}"),
            (part, piece) => format!("{first}-{part}.{piece}"),
        };
    }
    let stream = batch
        .source
        .stream_arn
        .rsplit('/')
        .next()
        .unwrap_or_default();
    let shard = batch.shard.trim_start_matches("shardId-");
    format!("{}:{stream}:{shard}:{}", batch.source.pipe, record.id())
}

fn body(batch: &Batch<'_>, operations: &[Operation]) -> Vec<u8> {
    let mut body = Vec::new();
    for (record, operation) in batch.records.iter().zip(operations) {
        // Data streams accept only `create`, which also leaves a document from an earlier attempt as it is.
        body.extend_from_slice(match (&operation.key, &operation.document) {
            (None, _) => br#"{"create":{"_id":"#,
            (Some(_), Some(_)) => br#"{"index":{"_id":"#,
            (Some(_), None) => br#"{"delete":{"_id":"#,
        });
        match &operation.key {
            Some(key) => write_string(key, &mut body),
            None => write_string(&record_id(batch, record), &mut body),
        }
        if let Some(index) = &operation.index {
            body.extend_from_slice(br#","_index":"#);
            write_string(index, &mut body);
        }
        body.extend_from_slice(b"}}\n");
        if let Some(document) = &operation.document {
            body.extend_from_slice(document);
            body.push(b'\n');
        }
    }
    body
}

/// Records after the first failure count as delivered only if no retry of an earlier one can overwrite them.
fn outcome(
    operations: &[Operation],
    results: Vec<Result<(), DeliveryError>>,
) -> Result<(), DeliveryError> {
    let mut rejected: Vec<(usize, String)> = Vec::new();
    let mut rejected_keys = HashSet::new();
    for (offset, (operation, result)) in operations.iter().zip(results).enumerate() {
        let key = operation.key.as_deref();
        match result {
            Ok(()) if key.is_none_or(|key| !rejected_keys.contains(key)) => {}
            Err(DeliveryError::Record(rejection)) => {
                rejected_keys.extend(key);
                rejected.push((offset, rejection.reason().to_owned()));
            }
            Err(error) => return Err(after(rejected.first().map_or(offset, |it| it.0), error)),
            Ok(()) => {
                let (first, reason) = rejected.swap_remove(0);
                return Err(DeliveryError::Record(Rejection::From(first, reason)));
            }
        }
    }
    if rejected.is_empty() {
        return Ok(());
    }
    Err(DeliveryError::Record(Rejection::Only(rejected)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_retry_overwrites_a_later_version_of_a_key() {
        let outcome = |keys: &str, results: &[&Result<(), DeliveryError>]| {
            let operations = keys.chars().map(|key| Operation {
                key: Some(key.into()),
                index: None,
                document: None,
            });
            outcome(
                &operations.collect::<Vec<_>>(),
                results.iter().copied().cloned().collect(),
            )
        };
        let (done, busy) = (Ok(()), Err(DeliveryError::Target("busy".to_owned())));
        let [bad, worse] = ["bad", "worse"].map(|it| Err(DeliveryError::rejected(it)));
        let each = Rejection::Only(vec![(0, "bad".to_owned()), (2, "worse".to_owned())]);
        assert_eq!(
            outcome("abc", &[&bad, &done, &worse]),
            Err(DeliveryError::Record(each))
        );
        let from = Err(DeliveryError::Record(Rejection::From(1, "bad".to_owned())));
        assert_eq!(outcome("abb", &[&done, &bad, &done]), from);
        let outage = Err(DeliveryError::TargetAfter(1, "busy".to_owned()));
        assert_eq!(outcome("aaa", &[&done, &busy, &done]), outage);
        assert_eq!(outcome("abc", &[&done, &bad, &busy]), outage);
    }
}
