//! Dead letters in a stream on the server of the pipe.

use std::collections::VecDeque;
use std::future::ready;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use anabranch_client::{Kinesis, Position, ReadOptions, StreamEvent, StreamReader, list_shards};
use anabranch_wire::shapes::{PutRecordInput, PutRecordOutput, Record};
use anabranch_wire::{Action, Blob, Text, Timestamp};
use async_trait::async_trait;
use futures_util::stream::{once, try_unfold};
use futures_util::{StreamExt as _, TryStreamExt as _};

use super::format::{DeadLetter, Failure, Reader, encode};
use super::{DeadLetters, Letters};
use crate::batch::Batch;
use crate::targets::DeliveryError;

/// The largest record that every stream takes, less its partition key.
const RECORD_BYTES_MAX: usize = (1 << 20) - 256;
const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// How far the clock of the server may be behind that of a worker, in milliseconds.
const CLOCK_MARGIN: i64 = 60_000;

#[derive(Debug)]
pub(super) struct FailureStream {
    pub(super) kinesis: Arc<Kinesis>,
    pub(super) name: String,
}

#[async_trait]
impl DeadLetters for FailureStream {
    async fn put(&self, batch: &Batch<'_>, failure: Failure<'_>) -> Result<(), DeliveryError> {
        for document in encode(batch, failure, RECORD_BYTES_MAX) {
            let input = PutRecordInput {
                stream_name: Some(self.name.clone()),
                data: Blob::from(document.into_bytes()),
                partition_key: Some(Text::from(batch.shard)),
                ..PutRecordInput::default()
            };
            let put = self.kinesis.call(Action::PutRecord, &input).await;
            let _: PutRecordOutput = put.map_err(|error| {
                let message = format!("onFailure.stream {}: {error}", self.name);
                match error.kind() {
                    Some("ResourceNotFoundException") => DeliveryError::Configuration(message),
                    // `PutRecord` has no message for a full disk.
                    Some("InternalFailure") => DeliveryError::Target(format!(
                        "{message}: see `anabranch status {}`",
                        self.name
                    )),
                    _ => DeliveryError::Target(message),
                }
            })?;
        }
        Ok(())
    }

    fn read(&self, pipe: &str, time: Range<i64>) -> Letters {
        let from = match time.start.saturating_sub(CLOCK_MARGIN) {
            ..=0 => Position::TrimHorizon,
            millis => Position::Time(Timestamp(millis)),
        };
        let pipe = pipe.to_owned();
        let letters = read_stream(Arc::clone(&self.kinesis), self.name.clone(), from);
        let is_wanted = move |it: &DeadLetter| ready(it.pipe == pipe && time.contains(&it.time));
        letters.try_filter(is_wanted).boxed()
    }
}

/// The dead letters of all pipes in a stream, from `from` to the newest one.
pub(crate) fn read_stream(kinesis: Arc<Kinesis>, stream: String, from: Position) -> Letters {
    let opening = async move {
        let shards = list_shards(&kinesis, &stream).await;
        let shards = shards.map_err(|error| error.to_string())?;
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
        };
        Ok::<_, String>(try_unfold(reading, Reading::next))
    };
    once(opening).try_flatten().boxed()
}

struct Reading {
    stream: String,
    events: StreamReader,
    records: VecDeque<Record>,
    reader: Reader,
}

impl Reading {
    async fn next(mut self) -> Result<Option<(DeadLetter, Self)>, String> {
        loop {
            while let Some(record) = self.records.pop_front() {
                let letter = self.reader.read(record.data.as_ref()).map_err(|error| {
                    let (number, stream) = (&record.sequence_number, &self.stream);
                    format!("record {number} of {stream} is not a failure record: {error}")
                })?;
                if let Some(letter) = letter {
                    return Ok(Some((letter, self)));
                }
            }
            let event = self.events.next().await;
            match event.map_err(|error| error.to_string())? {
                Some(StreamEvent::Records { records, .. }) => self.records.extend(records),
                Some(StreamEvent::ShardEnded { .. }) => {}
                None => return Ok(self.reader.next_unfinished().map(|letter| (letter, self))),
            }
        }
    }
}
