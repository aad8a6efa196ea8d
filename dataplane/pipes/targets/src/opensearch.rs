//! Writes records as documents into an index of OpenSearch or Elasticsearch.
//!
//! The ID of a document follows from its record or from its key, so sending a record again changes nothing.
//! Source: <https://docs.opensearch.org/latest/api-reference/document-apis/bulk/>

mod response;
mod short_ids;
mod tombstones;
mod versions;

use std::borrow::Cow;
use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::time::Duration;

use anabranch_crds::DesiredPipe;
use anabranch_crds::pipe::{self, IndexDate, OpenSearchService};
use anabranch_pipes_records::json::{Kind, Number, write_string};
use anabranch_pipes_records::mapping::{
    self, AddedFields, ChangeEvent, ChangeKind, EPOCH, FieldPath, FieldUse, FieldUses, event_time,
};
use anabranch_pipes_records::{
    Batch, Capabilities, ChangeError, DeliveryError, Prepared, RecordError, RejectedRecord,
    Rejection, Source, Target, UserRecord,
};
use async_trait::async_trait;
use base64_simd::STANDARD;
use jiff::civil::DateTime;
use percent_encoding::utf8_percent_encode;
use reqwest::header::{CONTENT_TYPE, HeaderMap, HeaderValue};
use tokio::time::Instant;

pub use self::short_ids::DOCUMENTS;
use self::short_ids::ShortIds;
use self::tombstones::{LIFETIME_MIN, SHARD_TIMEOUT, Tombstones};
pub use self::versions::VERSIONS;
use self::versions::Versions;
use crate::connection::{
    AwsSigner, BATCH_TIME_MAX, Connector, HttpEndpoint, PATH_SEGMENT, sensitive_header,
};
use crate::one_by_one::after;
use crate::state::{PipeStore, ShardStates};
use crate::upsert::Upsert;

const TIMEOUT: Duration = Duration::from_mins(2);
const RECORDS_MAX: usize = 10_000;
/// The smallest domains of Amazon OpenSearch Service take requests of 10 MiB.
const BYTES_MAX: usize = 9 << 20;
/// About the size of the line before each document.
const ACTION_BYTES: usize = 200;
const ID_BYTES_MAX: usize = 512;
/// How often a batch is sent with ever higher versions, before the engine reports the conflict.
const CONFLICTS_MAX: usize = 5;

#[derive(Debug)]
pub struct OpenSearchTarget {
    endpoint: HttpEndpoint,
    dated_index: Option<DatedIndex>,
    fields: AddedFields,
    upsert: Option<UpsertKey>,
    /// Gives each request of an upsert its version.
    versions: Versions,
    /// Set if the pipe can delete documents.
    tombstones: Option<Tombstones>,
    /// Set for a pipe with a zero-based lease. No document of a pipe with `upsert` or `indexDate` has a short ID.
    short_ids: Option<ShortIds>,
    /// Whether `retry` has a limit, so that a rejected record does not block its shard for good.
    has_retry_limit: bool,
}

/// `upsert` of the manifest, with the parsed paths of its key.
#[derive(Debug)]
struct UpsertKey {
    upsert: Upsert,
    paths: Vec<FieldPath>,
    /// The fields of a change event from which the key is made.
    event_fields: FieldUses,
}

/// An index whose name ends with the date of each record, as `indexDate` says.
#[derive(Debug)]
struct DatedIndex {
    prefix: String,
    format: String,
    field: Option<FieldPath>,
}

/// What a record does in a bulk request.
#[derive(Clone, Debug)]
struct Operation {
    /// The ID of the document, if the pipe has `upsert`.
    key: Option<String>,
    /// The index of the document, if the pipe has `indexDate`.
    index: Option<String>,
    /// The document on one line. `None` deletes the key.
    document: Option<bytes::Bytes>,
}

impl OpenSearchTarget {
    pub fn new(
        pipe: &DesiredPipe,
        settings: &pipe::OpenSearchTarget,
        connector: Connector<'_>,
        store: Arc<dyn PipeStore>,
        states: Arc<dyn ShardStates>,
    ) -> Result<Self, DeliveryError> {
        let upsert = settings
            .upsert
            .as_ref()
            .map(|upsert| Upsert::new(upsert, pipe.decode))
            .transpose()?;
        let date = settings.index_date.as_ref();
        let mut endpoint = endpoint(settings, connector)?;
        let deletes = upsert.as_ref().is_some_and(Upsert::can_delete);
        if deletes {
            endpoint = endpoint.sibling(&format!("_bulk?{SHARD_TIMEOUT}"));
        }

        let has_short_ids = connector.has_zero_based_lease && upsert.is_none() && date.is_none();
        Ok(Self {
            short_ids: has_short_ids.then(|| ShortIds::new(Arc::clone(&store), &endpoint)),
            versions: Versions::new(store, &pipe.name, states),
            tombstones: deletes.then(|| Tombstones::new(&endpoint)),
            endpoint,
            has_retry_limit: pipe.retry.attempts_max.is_some() || pipe.retry.age_max.is_some(),
            dated_index: date
                .map(|date| DatedIndex::new(&settings.index, date))
                .transpose()?,
            fields: AddedFields::new(&pipe.mapping),
            upsert: upsert.map(|upsert| {
                let paths = upsert.key.iter().map(|path| FieldPath::new(path)).collect();
                let mut event_fields = FieldUses::default();
                for path in &upsert.key {
                    let entry = pipe.mapping.get(path).cloned().unwrap_or_default();
                    event_fields.add(&mapping::Source::new(path, &entry), FieldUse::Document);
                }
                UpsertKey {
                    upsert,
                    paths,
                    event_fields,
                }
            }),
        })
    }

    fn operation(&self, record: &UserRecord) -> Result<Operation, RecordError> {
        match &self.upsert {
            Some(key) if key.upsert.takes_events => self.operation_of_event(record, key),
            Some(key) if key.upsert.is_deletion(record) => self.deletion(record),
            _ => self.storing(record),
        }
    }

    fn operation_of_event(
        &self,
        record: &UserRecord,
        key: &UpsertKey,
    ) -> Result<Operation, RecordError> {
        let event = ChangeEvent::parse(record)?;
        event.check_key(&key.event_fields)?;
        if event.kind == ChangeKind::Delete {
            event.check_old_key(&key.event_fields)?;
        }
        let operation = if event.kind == ChangeKind::Delete || key.upsert.is_deletion(record) {
            self.deletion(&event.row(&key.event_fields)?.record)?
        } else {
            self.storing(&event.row(&FieldUses::whole_row())?.record)?
        };

        // The former row has the key only if the database has logged these columns.
        let former = event
            .former_row(&key.event_fields)?
            .and_then(|former| self.deletion(&former.record).ok());
        if former.is_some_and(|former| former.key != operation.key) {
            return Err(ChangeError::ChangedKey.into());
        }
        Ok(operation)
    }

    fn deletion(&self, record: &UserRecord) -> Result<Operation, RecordError> {
        Ok(Operation {
            document: None,
            ..self.storing(record)?
        })
    }

    fn storing(&self, record: &UserRecord) -> Result<Operation, RecordError> {
        let line = self.fields.line(record)?;
        // The key and the event time can be fields that `mapping` adds.
        let changed = (*line != *record.data.0).then(|| UserRecord {
            data: line.into_owned().into(),
            approximate_arrival_timestamp: record.approximate_arrival_timestamp,
            ..UserRecord::default()
        });
        let document = changed.as_ref().unwrap_or(record);

        let upsert = self.upsert.as_ref();
        let dated = self.dated_index.as_ref();
        Ok(Operation {
            key: upsert
                .map(|upsert| key(document, &upsert.paths))
                .transpose()?,
            index: dated.map(|dated| dated.of(document)).transpose()?,
            document: Some(document.data.0.clone()),
        })
    }

    fn operations(&self, batch: &Batch<'_>) -> Result<Vec<Operation>, DeliveryError> {
        let operations = batch.records.iter().enumerate().map(|(offset, record)| {
            record
                .prepared()
                .cloned()
                .map_or_else(|| self.operation(record), Ok)
                .map_err(|reason| DeliveryError::found(offset, reason))
        });
        operations.collect()
    }

    /// Sends a bulk request with `count` operations, and returns the result of each.
    async fn bulk(
        &self,
        body: Vec<u8>,
        count: usize,
        send_by: Option<Instant>,
    ) -> Result<Vec<Result<(), DeliveryError>>, DeliveryError> {
        let lines = HeaderValue::from_static("application/x-ndjson");
        let headers = HeaderMap::from_iter([(CONTENT_TYPE, lines)]);
        let response = self
            .endpoint
            .post_by(headers, body.into(), TIMEOUT, send_by)
            .await?;
        response::results(&response, count)
    }

    /// How long an upsert may take to leave the worker, counted from a moment at which the worker had its lease.
    async fn send_timeout(&self) -> Result<Duration, DeliveryError> {
        Ok(match &self.tombstones {
            Some(tombstones) => TIMEOUT.min(tombstones.lifetime().await? / 3),
            None => LIFETIME_MIN,
        })
    }

    /// Sends upserts with a new version after each conflict. A conflict confirms nothing: either another shard has the key too, or
    /// this worker has lost its lease and gets no new version.
    async fn send_upserts(
        &self,
        batch: &Batch<'_>,
        operations: &[Operation],
    ) -> Result<(), DeliveryError> {
        let send_timeout = self.send_timeout().await?;
        for _ in 0..CONFLICTS_MAX {
            let version = self.versions.next(batch.shard_key).await?;
            let body = body(batch, operations, &HashMap::new(), Some(version.number));
            let send_by = version.lease_confirmed + send_timeout;
            let results = self.bulk(body, operations.len(), Some(send_by)).await?;
            if !results.contains(&Err(DeliveryError::Superseded)) {
                let rejected = only_rejections(&results).filter(|_| self.has_retry_limit);
                return match (outcome(operations, results), rejected) {
                    // Sending the other records again in their order is harmless, and costs one request for all rejections.
                    (Err(DeliveryError::Record(Rejection::From { .. })), Some(rejected)) => {
                        Err(DeliveryError::Record(Rejection::Found(rejected)))
                    }
                    (outcome, _) => outcome,
                };
            }
            self.versions.forget(batch.shard_key).await;
        }
        let message = "another writer gives the documents higher versions than this pipe";
        Err(DeliveryError::Target(message.to_owned()))
    }
}

#[async_trait]
impl Target for OpenSearchTarget {
    fn capabilities(&self) -> Capabilities {
        Capabilities {
            records_max: RECORDS_MAX,
            bytes_max: BYTES_MAX,
            timeout: BATCH_TIME_MAX,
            counts_kept_parts: self.short_ids.is_some(),
            ..Capabilities::DEFAULT
        }
    }

    fn check(&self, record: &mut UserRecord) -> Result<(), RecordError> {
        let operation = self.operation(record)?;
        // A document that `mapping` has not changed shares the memory of its record.
        let copy = operation
            .document
            .as_ref()
            .filter(|document| document.as_ptr() != record.data.0.as_ptr());
        record.prepared = Some(Prepared {
            bytes: ACTION_BYTES + copy.map_or(0, bytes::Bytes::len),
            value: Arc::new(operation),
        });
        Ok(())
    }

    fn size(&self, record: &UserRecord) -> usize {
        let document = record
            .prepared::<Operation>()
            .and_then(|operation| operation.document.as_ref());
        ACTION_BYTES + document.map_or(record.data.len(), bytes::Bytes::len)
    }

    async fn send(&self, batch: &Batch<'_>) -> Result<(), DeliveryError> {
        let operations = self.operations(batch)?;
        if self.upsert.is_some() {
            return self.send_upserts(batch, &operations).await;
        }

        let mut short_ids = HashMap::new();
        if let Some(ids) = &self.short_ids {
            let documents: Vec<_> = operations
                .iter()
                .map(|operation| operation.document.as_deref())
                .map(Option::unwrap_or_default)
                .collect();
            short_ids = ids.of(batch, &documents).await?;
        }

        let body = body(batch, &operations, &short_ids, None);
        outcome(&operations, self.bulk(body, operations.len(), None).await?)
    }

    async fn probe(&self, _: &Source) -> Result<Option<String>, DeliveryError> {
        self.endpoint.probe().await.map(|()| None)
    }

    async fn preview(&self, batch: &Batch<'_>) -> Result<String, DeliveryError> {
        self.send_timeout().await?;
        let body = body(batch, &self.operations(batch)?, &HashMap::new(), None);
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
        None => format!(
            "{base}/{}/_bulk",
            utf8_percent_encode(&settings.index, PATH_SEGMENT)
        ),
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
        dated.at(EPOCH).map_err(wrong)?;
        Ok(dated)
    }

    /// The index of a record. A record without the field goes by its arrival time.
    fn of(&self, record: &UserRecord) -> Result<String, RecordError> {
        let time = |field| event_time(record, field, None);
        let time = time(self.field.as_ref())?.or(time(None)?);
        self.at(time.unwrap_or(EPOCH))
            .map_err(RecordError::IndexDate)
    }

    fn at(&self, time: DateTime) -> Result<String, String> {
        let date =
            jiff::fmt::strtime::format(&self.format, time).map_err(|error| error.to_string())?;
        Ok(format!("{}-{}", self.prefix, date.to_lowercase()))
    }
}

/// The values of the key with colons between them. With several, `%` and `:` in a value are escaped.
fn key(record: &UserRecord, paths: &[FieldPath]) -> Result<String, RecordError> {
    let root = record.object()?;
    let values = paths.iter().map(|path| {
        let value = path
            .find(root, &record.parsed)
            .and_then(|node| match node.kind() {
                Kind::String => node.text(),
                Kind::Number => Some(number_key(node.raw())),
                Kind::True | Kind::False => Some(node.raw().into()),
                _ => None,
            })
            .ok_or_else(|| RecordError::NoKey {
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

/// One text for all spellings of a number, such as `2`, `2.0` and `0.2e1`, up to 38 digits.
fn number_key(text: &str) -> Cow<'_, str> {
    let number = Number::parse(text);
    let shortest =
        (0..=38_u8).find_map(|scale| Some((number?.scaled(scale.into())?, usize::from(scale))));
    match shortest {
        None => text.into(),
        Some((whole, 0)) => whole.to_string().into(),
        Some((scaled, scale)) => {
            let digits = format!("{:01$}", scaled.unsigned_abs(), scale + 1);
            let (whole, fraction) = digits.split_at(digits.len() - scale);
            format!("{}{whole}.{fraction}", if scaled < 0 { "-" } else { "" }).into()
        }
    }
}

fn record_id(batch: &Batch<'_>, record: &UserRecord) -> String {
    let stream = batch
        .source
        .stream_arn
        .rsplit('/')
        .next()
        .unwrap_or_default();
    let shard = batch.shard.trim_start_matches("shardId-");
    format!("{}:{stream}:{shard}:{}", batch.source.pipe, record.id())
}

fn body(
    batch: &Batch<'_>,
    operations: &[Operation],
    short_ids: &HashMap<usize, String>,
    version: Option<u64>,
) -> Vec<u8> {
    let mut body = Vec::new();
    // A request can have a key several times, so an equal version passes.
    let version =
        version.map(|version| format!(r#","version":{version},"version_type":"external_gte""#));
    for (offset, (record, operation)) in batch.records.iter().zip(operations).enumerate() {
        // Data streams accept only `create`, which also leaves a document from an earlier attempt as it is.
        body.extend_from_slice(match (&operation.key, &operation.document) {
            (None, _) => br#"{"create":{"_id":"#,
            (Some(_), Some(_)) => br#"{"index":{"_id":"#,
            (Some(_), None) => br#"{"delete":{"_id":"#,
        });
        match operation.key.as_ref().or(short_ids.get(&offset)) {
            Some(id) => write_string(id, &mut body),
            None => write_string(&record_id(batch, record), &mut body),
        }
        body.extend_from_slice(version.as_deref().unwrap_or_default().as_bytes());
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

/// The rejected operations. `None` if another one has failed too.
fn only_rejections(results: &[Result<(), DeliveryError>]) -> Option<Vec<RejectedRecord>> {
    let mut rejected = Vec::new();
    for (offset, result) in results.iter().enumerate() {
        match result {
            Ok(()) => {}
            Err(DeliveryError::Record(rejection)) => rejected.push(RejectedRecord {
                offset,
                reason: rejection.reason().to_owned(),
            }),
            Err(_) => return None,
        }
    }
    Some(rejected)
}

/// Combines the results of the operations. Records after the first failure count as delivered only if no retry of an earlier record
/// can overwrite them.
fn outcome(
    operations: &[Operation],
    results: Vec<Result<(), DeliveryError>>,
) -> Result<(), DeliveryError> {
    let mut rejected: Vec<RejectedRecord> = Vec::new();
    let mut rejected_keys = HashSet::new();
    for (offset, (operation, result)) in operations.iter().zip(results).enumerate() {
        let key = operation.key.as_deref();
        let confirmed = rejected.first().map_or(offset, |first| first.offset);
        match result {
            Ok(()) if key.is_none_or(|key| !rejected_keys.contains(key)) => {}
            Err(DeliveryError::Record(rejection)) => {
                rejected_keys.extend(key);
                rejected.push(RejectedRecord {
                    offset,
                    reason: rejection.reason().to_owned(),
                });
            }
            // Without dated indexes, no other record could pass either.
            Err(DeliveryError::Held { reason, .. }) if operation.index.is_some() => {
                return Err(match rejected.into_iter().next() {
                    Some(first) => DeliveryError::Record(Rejection::From {
                        offset: first.offset,
                        reason: first.reason,
                    }),
                    None => DeliveryError::Held {
                        confirmed: offset,
                        reason,
                    },
                });
            }
            // The error must not count against the earlier record at which the batch continues.
            Err(DeliveryError::Unexplained { .. }) if !rejected.is_empty() => {
                let RejectedRecord { offset, reason } = rejected.swap_remove(0);
                return Err(DeliveryError::Record(Rejection::From { offset, reason }));
            }
            Err(DeliveryError::Held { reason, .. }) => {
                return Err(after(confirmed, DeliveryError::Target(reason)));
            }
            Err(error) => return Err(after(confirmed, error)),
            Ok(()) => {
                // This record has written a key that an earlier record would overwrite when it is retried.
                let first = rejected.swap_remove(0);
                return Err(DeliveryError::Record(Rejection::From {
                    offset: first.offset,
                    reason: first.reason,
                }));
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
    fn a_number_is_one_key_in_all_spellings() {
        for (texts, key) in [
            (["2", "2.0", "0.2e1"], "2"),
            (["0", "-0.0", "0e5"], "0"),
            (["-0.05", "-0.050", "-5e-2"], "-0.05"),
            (["12.5", "12.50", "1.25E1"], "12.5"),
        ] {
            assert_eq!(texts.map(number_key), [key; 3]);
        }
    }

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
        let done = Ok(());
        let busy = Err(DeliveryError::Target("busy".to_owned()));
        let [bad, worse] = ["bad", "worse"].map(|it| Err(DeliveryError::rejected(it)));
        let at = |offset, reason: &str| RejectedRecord {
            offset,
            reason: reason.to_owned(),
        };
        let each = Rejection::Only(vec![at(0, "bad"), at(2, "worse")]);
        assert_eq!(
            outcome("abc", &[&bad, &done, &worse]),
            Err(DeliveryError::Record(each))
        );
        let from = Err(DeliveryError::Record(Rejection::From {
            offset: 1,
            reason: "bad".to_owned(),
        }));
        assert_eq!(outcome("abb", &[&done, &bad, &done]), from);
        let outage = Err(DeliveryError::TargetAfter {
            confirmed: 1,
            reason: "busy".to_owned(),
        });
        assert_eq!(outcome("aaa", &[&done, &busy, &done]), outage);
        assert_eq!(outcome("abc", &[&done, &bad, &busy]), outage);
    }
}
