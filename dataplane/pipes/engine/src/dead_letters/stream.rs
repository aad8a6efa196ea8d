//! Writes and reads dead letters in a stream on the server of the pipe.

use std::collections::VecDeque;
use std::future::ready;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use anabranch_client::{
    CallError, Kinesis, Operation, Position, ReadOptions, StreamEvent, StreamReader, list_shards,
};
use anabranch_pipe_api::dead_letters::{DISCARDS_TOKEN, LetterPage, ListDeadLettersInput};
use anabranch_pipes_records::{Batch, DeliveryError, shorten};
use anabranch_pipes_targets::protection;
use anabranch_wire::shapes::{
    PutRecordInput, PutRecordOutput, PutRecordsInput, PutRecordsRequestEntry, Record,
};
use anabranch_wire::{Action, Blob, ErrorKind, Text, Timestamp};
use async_trait::async_trait;
use futures_util::stream::{iter, once, try_unfold};
use futures_util::{StreamExt as _, TryStreamExt as _};
use serde_json::Value;
use tracing::warn;

use super::format::{DeadLetter, Failure, Reader, encode};
use super::{DeadLetters, LetterIds, Letters, NewLetter, SHARD_PREFIX};

/// The largest record that every stream takes, less its partition key.
const RECORD_BYTES_MAX: usize = (1 << 20) - 256;
const PAGE_LETTERS: usize = 1_000;
const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// How much earlier than asked for a read begins, in milliseconds: for the first fragments of a dead letter, and for a server whose
/// clock is behind that of a worker.
const MARGIN: i64 = 15 * 60_000;

#[derive(Debug)]
pub(super) struct FailureStream {
    pub(super) kinesis: Arc<Kinesis>,
    pub(super) name: String,
}

impl FailureStream {
    /// Writes one letter, whose fragments can be more than a shard takes in a second.
    async fn put_alone(&self, letter: &NewLetter<'_>, is_encrypted: bool) -> Result<(), CallError> {
        for document in encode(&letter.batch, letter.failure, RECORD_BYTES_MAX) {
            let input = PutRecordInput {
                stream_name: Some(self.name.clone()),
                data: Blob::from(document.into_bytes()),
                partition_key: Some(Text::from(letter.batch.shard)),
                requires_encryption: is_encrypted.then_some(true),
                ..PutRecordInput::default()
            };
            let _: PutRecordOutput = self.kinesis.call(Action::PutRecord, &input).await?;
        }
        Ok(())
    }

    /// `reason` is why the records are dead-lettered.
    fn failure(&self, error: &CallError, reason: &str) -> DeliveryError {
        let message = format!("onFailure.stream {}: {error}", self.name);
        match error.kind() {
            Some(ErrorKind::ResourceNotFoundException) if !reason.is_empty() => {
                let reason = shorten(reason.as_bytes());
                DeliveryError::Configuration(format!(
                    "{message} (the records failed with: {reason})"
                ))
            }
            Some(ErrorKind::ResourceNotFoundException) => DeliveryError::Configuration(message),
            // `PutRecord` has no message for a full disk.
            Some(ErrorKind::InternalFailure) => {
                DeliveryError::Target(format!("{message}: see `anabranch status {}`", self.name))
            }
            _ => DeliveryError::Target(message),
        }
    }
}

/// The entries of one `PutRecords` for the first letters. They end before a letter that needs fragments.
fn first_entries(letters: &[NewLetter<'_>]) -> Vec<PutRecordsRequestEntry> {
    let mut entries = Vec::new();
    let mut bytes = 0;
    for letter in letters {
        let documents = encode(&letter.batch, letter.failure, RECORD_BYTES_MAX);
        let Ok([document]) = <[String; 1]>::try_from(documents) else {
            break;
        };
        bytes += document.len();
        entries.push(PutRecordsRequestEntry {
            partition_key: Some(Text::from(letter.batch.shard)),
            data: Blob::from(document.into_bytes()),
            ..PutRecordsRequestEntry::default()
        });
        if bytes > RECORD_BYTES_MAX {
            break;
        }
    }
    entries
}

#[async_trait]
impl DeadLetters for FailureStream {
    async fn put(&self, batch: &Batch<'_>, failure: Failure<'_>) -> Result<(), DeliveryError> {
        let letters = [NewLetter {
            batch: *batch,
            failure,
        }];
        self.put_some(&letters).await?.into_iter().collect()
    }

    async fn put_some(
        &self,
        letters: &[NewLetter<'_>],
    ) -> Result<Vec<Result<(), DeliveryError>>, DeliveryError> {
        let has_encrypted =
            |letter: &NewLetter<'_>| letter.batch.records.iter().any(|it| it.is_encrypted);
        let is_encrypted = letters.iter().any(has_encrypted);
        let source = letters[0].batch.source;
        let failure = |error| self.failure(&error, &letters[0].failure.verdict.reason);
        let records = first_entries(letters);
        if records.len() <= 1 {
            let call = || self.put_alone(&letters[0], is_encrypted);
            let put = protection::put(&self.kinesis, &self.name, source, call).await?;
            return Ok(vec![put.map_err(failure)]);
        }

        let input = PutRecordsInput {
            stream_name: Some(self.name.clone()),
            records,
            requires_encryption: is_encrypted.then_some(true),
            ..PutRecordsInput::default()
        };
        let call = || self.kinesis.put_records(&input);
        let put = protection::put(&self.kinesis, &self.name, source, call).await?;
        let (output, _) = put.map_err(failure)?;
        let results = output.records.iter().map(|result| {
            if result.error_code.is_none() && result.sequence_number.is_some() {
                return Ok(());
            }
            let message = result.error_message.as_deref().unwrap_or("not written");
            Err(DeliveryError::Target(format!(
                "onFailure.stream {}: {message}",
                self.name
            )))
        });
        Ok(results.collect())
    }

    fn read(&self, pipe: &str, time: Range<i64>) -> Letters {
        let pipe = pipe.to_owned();
        let kinesis = Arc::clone(&self.kinesis);
        let letters = read_stream(kinesis, self.name.clone(), pipe.clone(), time.start);
        let is_wanted =
            move |letter: &DeadLetter| ready(letter.pipe == pipe && time.contains(&letter.time));
        letters.try_filter(is_wanted).boxed()
    }

    /// Takes the list that users see, which also leaves the read limits of the shards to their consumers.
    fn ids(&self, pipe: &str, _since: i64) -> LetterIds {
        let kinesis = Arc::clone(&self.kinesis);
        let first = ListDeadLettersInput {
            pipe_name: pipe.to_owned(),
            limit: Some(PAGE_LETTERS),
            next_token: None,
        };
        let pages = try_unfold(Some(first), move |input| {
            let kinesis = Arc::clone(&kinesis);
            async move {
                let Some(mut input) = input else {
                    return Ok::<_, String>(None);
                };
                let listing = kinesis.call(Operation::LIST_DEAD_LETTERS, &input);
                let page: LetterPage = listing.await.map_err(|error| error.to_string())?;
                input.next_token = page.next_token.filter(|token| token != DISCARDS_TOKEN);
                let next = input.next_token.is_some().then_some(input);
                Ok(Some((page.dead_letters, next)))
            }
        });
        pages
            .map_ok(|letters| iter(letters).map(|letter| Ok::<_, String>(letter.id)))
            .try_flatten()
            .boxed()
    }
}

/// The dead letters of all pipes in a stream, from the time `start` to the newest one, and some earlier ones. Others may write to the
/// stream too. Their records are skipped, unless one may be a damaged dead letter of `pipe`.
fn read_stream(kinesis: Arc<Kinesis>, stream: String, pipe: String, start: i64) -> Letters {
    let from = match start {
        ..=MARGIN => Position::TrimHorizon,
        _ => Position::Time(Timestamp(start - MARGIN)),
    };
    let opening = async move {
        let shards = list_shards(&kinesis, &stream)
            .await
            .map_err(|error| error.to_string())?;
        let options = ReadOptions {
            stream: stream.clone(),
            from,
            follow: false,
            poll_interval: POLL_INTERVAL,
            consumer_arn: None,
        };
        let reading = Reading {
            stream,
            events: StreamReader::start(kinesis, options, &shards),
            records: VecDeque::new(),
            reader: Reader::default(),
            start,
            pipe,
        };
        let letters = try_unfold(reading, |mut reading| async move {
            let letter = reading.next().await?;
            Ok(letter.map(|letter| (letter, reading)))
        });
        Ok::<_, String>(letters)
    };
    once(opening).try_flatten().boxed()
}

/// Whether an unreadable record has the partition key of a dead letter, and names no other pipe.
fn may_be_letter_of(pipe: &str, record: &Record) -> bool {
    let key = record.partition_key.as_ref();
    if !key.is_some_and(|key| key.as_str().starts_with(SHARD_PREFIX)) {
        return false;
    }
    let document: Value = serde_json::from_slice(record.data.as_ref()).unwrap_or_default();
    let function = document["requestContext"]["functionArn"].as_str();
    function.is_none_or(|arn| arn.rsplit(':').next() == Some(pipe))
}

/// The state of [`read_stream`].
struct Reading {
    stream: String,
    events: StreamReader,
    records: VecDeque<Record>,
    reader: Reader,
    /// A record that has arrived before this time need not be a failure record.
    start: i64,
    pipe: String,
}

impl Reading {
    /// The next dead letter. After the last record, returns the letters whose fragments are incomplete.
    async fn next(&mut self) -> Result<Option<DeadLetter>, String> {
        loop {
            while let Some(record) = self.records.pop_front() {
                let time = record
                    .approximate_arrival_timestamp
                    .map_or(0, Timestamp::as_millis);
                let Self { pipe, stream, .. } = self;
                match self.reader.read(record.data.as_ref()) {
                    Ok(Some(letter)) => return Ok(Some(letter)),
                    Err(_) if time >= self.start && may_be_letter_of(pipe, &record) => {
                        let number = &record.sequence_number;
                        let letter = DeadLetter::damaged(pipe, time, number.as_str());
                        warn!(pipe, stream, %number, id = letter.id, "skipping a damaged dead letter");
                        return Ok(Some(letter));
                    }
                    Ok(None) | Err(_) => {}
                }
            }

            let event = self.events.next().await;
            match event.map_err(|error| error.to_string())? {
                Some(StreamEvent::Records { records, .. }) => self.records.extend(records),
                Some(StreamEvent::ShardEnded { .. }) => {}
                Some(StreamEvent::Unconfirmed { shard }) => {
                    return Err(format!(
                        "{shard} of {} does not confirm that it has no more records: try again",
                        self.stream
                    ));
                }
                None => return Ok(self.reader.next_unfinished()),
            }
        }
    }
}
