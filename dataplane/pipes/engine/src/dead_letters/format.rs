//! Writes the failure record of AWS Lambda, and turns one that [`anabranch_pipe_api::failure_record`] has parsed into user records. Pure.

use std::sync::Arc;

use anabranch_client::rfc3339;
use anabranch_pipe_api::dead_letters::{id_from_parts, letter_id};
use anabranch_pipe_api::failure_record::{self, FailureRecord, Fragment};
use anabranch_pipes_records::json::write_string;
use anabranch_pipes_records::{Batch, FolderValues, UserRecord};
use anabranch_pipes_targets::{function_arn, kinesis_event};
use anabranch_wire::{Text, Timestamp};
use serde::{Deserialize, Serialize};
use serde_json::json;

use crate::model::retry::{FailureCondition, Verdict};

pub(super) const REASON_CHARS_MAX: usize = 10_000;
/// The text in one fragment. Escaping can double it, and every stream takes a record of 1 MiB.
const FRAGMENT_BYTES: usize = 400 << 10;

/// Why records are dead-lettered.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Failure<'a> {
    pub reason: FailureCondition,
    pub verdict: &'a Verdict,
    pub stage: Stage,
    /// Milliseconds since 1970.
    pub time: i64,
}

/// What the pipe has done to the data in a dead letter.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Stage {
    pub is_transformed: bool,
    pub is_decoded: bool,
}

impl Stage {
    /// The stage in which a transformation gets records.
    pub(crate) const DECODED: Self = Self {
        is_transformed: false,
        is_decoded: true,
    };
}

/// A failure record that was read.
#[derive(Clone, Debug)]
pub(crate) struct DeadLetter {
    pub id: String,
    pub pipe: String,
    pub stream_arn: String,
    /// Milliseconds since 1970.
    pub time: i64,
    pub stage: Stage,
    /// The list is empty if the failure record lacks the records.
    pub records: Vec<UserRecord>,
}

impl DeadLetter {
    /// Stands for a dead letter that cannot be read. It has no records, so a replay counts it as incomplete.
    pub(super) fn damaged(pipe: &str, time: i64, name: &str) -> Self {
        Self {
            id: id_from_parts(pipe, time, name),
            pipe: pipe.to_owned(),
            stream_arn: String::new(),
            time,
            stage: Stage::default(),
            records: Vec::new(),
        }
    }
}

/// The member `anabranch` of a failure record. A stored record may lack it.
#[derive(Default, Serialize, Deserialize)]
struct Extension {
    #[serde(flatten)]
    stage: Stage,
    /// `part`, `piece` and `kept_before` of each record, from which a target makes its ID.
    parts: Vec<Numbering>,
    /// [`UserRecord::folder_values`] of each record, if one has them, so that a replay writes it to the same folder.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    folders: Vec<Option<FolderValues>>,
}

/// Stored as the list `[part, piece, kept_before]`.
#[derive(Default, Serialize, Deserialize)]
struct Numbering(u32, u32, u32);

/// Encodes a failure record as one document. If that is larger than `bytes_max`, returns several documents that each have a fragment
/// of the payload.
pub(super) fn encode(batch: &Batch<'_>, failure: Failure<'_>, bytes_max: usize) -> Vec<String> {
    let members = members(batch, failure);
    let payload = String::from_utf8(kinesis_event(batch)).expect("JSON");
    let whole = format!(r#"{{{members},"payload":{}}}"#, quoted(&payload));
    if whole.len() <= bytes_max {
        return vec![whole];
    }

    let id = format!("{:016x}", fastrand::u64(..));
    let mut texts = Vec::new();
    let mut rest = payload.as_str();
    while !rest.is_empty() {
        let (text, behind) = rest.split_at(rest.floor_char_boundary(FRAGMENT_BYTES));
        texts.push(text);
        rest = behind;
    }

    let fragments = texts.iter().enumerate().map(|(index, text)| {
        let fragment = json!(Fragment {
            id: id.clone(),
            index,
            count: texts.len(),
            text: (*text).to_owned(),
        });
        format!(r#"{{{members},"payload":null,"payloadFragment":{fragment}}}"#)
    });
    fragments.collect()
}

/// The members of a failure record except for its payload. A `serde_json::Value` would cost more than the delivery of the record.
fn members(batch: &Batch<'_>, failure: Failure<'_>) -> String {
    let verdict = failure.verdict;
    let arrival = |record: Option<&UserRecord>| {
        let arrival = record.and_then(|record| record.approximate_arrival_timestamp);
        arrival.map_or_else(|| "null".to_owned(), |time| quoted(&rfc3339(time)))
    };
    let first = batch.records.first().map(UserRecord::id);
    let has_failed = verdict.rejections > 0 && !verdict.is_partial;
    let mut reason = verdict.reason.clone();
    if reason.len() > REASON_CHARS_MAX {
        reason = reason.chars().take(REASON_CHARS_MAX).collect();
    }
    let parts = batch.records.iter();
    let folders = parts.clone().map(|it| it.folder_values.as_deref().cloned());
    let has_folders = parts.clone().any(|it| it.folder_values.is_some());
    let extension = Extension {
        stage: failure.stage,
        parts: parts
            .map(|record| Numbering(record.part, record.piece, record.kept_before))
            .collect(),
        folders: folders.filter(|_| has_folders).collect(),
    };
    format!(
        concat!(
            r#""requestContext":{{"requestId":{id},"functionArn":{function},"condition":"{condition:?}","approximateInvokeCount":{count}}},"#,
            r#""responseContext":{{"statusCode":200,"executedVersion":"$LATEST","functionError":{error},"errorMessage":{reason}}},"#,
            r#""version":"1.0","timestamp":"{time}","#,
            r#""KinesisBatchInfo":{{"shardId":{shard},"startSequenceNumber":{start},"endSequenceNumber":{end},"#,
            r#""approximateArrivalOfFirstRecord":{first_arrival},"approximateArrivalOfLastRecord":{last_arrival},"#,
            r#""batchSize":{size},"streamArn":{stream}}},"anabranch":{extension}"#,
        ),
        id = quoted(&format!("{}-{}", batch.shard, first.unwrap_or_default())),
        function = quoted(&function_arn(batch.source)),
        condition = failure.reason,
        count = verdict.rejections,
        error = if has_failed { r#""Unhandled""# } else { "null" },
        reason = quoted(&reason),
        time = rfc3339(Timestamp(failure.time)),
        shard = quoted(batch.shard),
        start = quoted(batch.first_sequence_number()),
        end = quoted(batch.last_sequence_number()),
        first_arrival = arrival(batch.records.first()),
        last_arrival = arrival(batch.records.last()),
        size = batch.records.len(),
        stream = quoted(&batch.source.stream_arn),
        extension = serde_json::to_string(&extension).expect("the keys of its maps are strings"),
    )
}

fn quoted(text: &str) -> String {
    let mut json = Vec::with_capacity(text.len() + 2);
    write_string(text, &mut json);
    String::from_utf8(json).expect("escaping keeps UTF-8")
}

impl From<FailureRecord> for DeadLetter {
    fn from(failure: FailureRecord) -> Self {
        let id = letter_id(&failure);
        let extension: Extension = serde_json::from_value(failure.extension).unwrap_or_default();
        let shard = Text::from(failure.shard_id);
        let mut parts = extension.parts.into_iter();
        let mut folders = extension.folders.into_iter();
        let records = failure.records.into_iter().map(|record| {
            let Numbering(part, piece, kept_before) = parts.next().unwrap_or_default();
            UserRecord {
                shard: shard.clone(),
                approximate_arrival_timestamp: Some(Timestamp(record.arrival_millis())),
                sequence_number: Text::from(record.sequence_number),
                part,
                piece,
                kept_before,
                partition_key: Some(Text::from(record.partition_key)),
                data: record.data,
                folder_values: folders.next().flatten().map(Arc::new),
                ..UserRecord::default()
            }
        });
        Self {
            id,
            pipe: failure.pipe,
            stream_arn: failure.stream_arn,
            time: failure.time,
            stage: extension.stage,
            records: records.collect(),
        }
    }
}

/// Reads dead letters in their order, and puts fragments together.
#[derive(Default)]
pub(super) struct Reader(failure_record::Reader);

impl Reader {
    /// Reads one document. Returns `None` if more fragments follow.
    pub(super) fn read(&mut self, document: &[u8]) -> serde_json::Result<Option<DeadLetter>> {
        Ok(self.0.read(document)?.map(Into::into))
    }

    /// A letter whose last fragments are missing, after all documents were read.
    pub(super) fn next_unfinished(&mut self) -> Option<DeadLetter> {
        self.0.next_unfinished().map(Into::into)
    }
}

#[cfg(test)]
mod tests {
    use anabranch_pipes_records::Source;
    use anabranch_wire::Blob;

    use super::*;

    #[test]
    fn a_large_dead_letter_is_read_back_from_its_fragments() {
        let source = Source {
            pipe: "p".to_owned(),
            stream_arn: "arn:aws:kinesis:us-east-1:000000000000:stream/s".to_owned(),
            region: "us-east-1".to_owned(),
            origin_id: None,
        };
        let records = [UserRecord {
            shard: Text::from("shardId-000000000001"),
            sequence_number: Text::from("4959"),
            part: 3,
            folder_values: Some(FolderValues::from([("zone".into(), "a".into())]).into()),
            approximate_arrival_timestamp: Some(Timestamp(1_766_000_000_123)),
            partition_key: Some(Text::from("\"é")),
            data: Blob::from((0..=250).cycle().take(2 << 20).collect::<Vec<u8>>()),
            ..UserRecord::default()
        }];
        let failure = Failure {
            reason: FailureCondition::RetryAttemptsExhausted,
            verdict: &Verdict::default(),
            stage: Stage::DECODED,
            time: 1_766_000_001_001,
        };
        let encode = || encode(&Batch::of(&source, &records), failure, 1 << 20);
        let interrupted = encode();
        let whole = encode();
        assert!(whole.iter().all(|it| it.len() < 1 << 20));
        let mut reader = Reader::default();
        let documents = interrupted[..2].iter().chain(&whole);
        let letters = documents.filter_map(|it| reader.read(it.as_bytes()).expect("valid"));
        let [letter] = &letters.collect::<Vec<_>>()[..] else {
            panic!("not one letter");
        };
        let facts = |it: &UserRecord| {
            let place = (it.shard.clone(), it.id(), it.arrival_millis());
            (
                place,
                it.partition_key.clone(),
                it.data.clone(),
                it.folder_values.clone(),
            )
        };
        assert!(
            letter
                .records
                .iter()
                .map(facts)
                .eq(records.iter().map(facts))
        );
        let found = (letter.pipe.as_str(), letter.time, letter.stage);
        assert_eq!(found, ("p", failure.time, Stage::DECODED));
        assert!(reader.next_unfinished().is_none());
        assert!(reader.read(whole[0].as_bytes()).expect("valid").is_none());
        assert!(
            reader
                .next_unfinished()
                .is_some_and(|it| it.records.is_empty())
        );
    }
}
