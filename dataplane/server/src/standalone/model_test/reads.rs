//! `GetShardIterator`, `GetRecords` and `SubscribeToShard`.

use std::time::Duration;

use anabranch_domain::Timestamp;
use anabranch_gateway::{EventStream, OperationOutput};
use anabranch_wire::event_stream::FrameDecoder;
use anabranch_wire::{Action, ErrorKind};
use bytes::BytesMut;
use futures_util::StreamExt as _;
use serde_json::{Value, json};
use tokio::time::{Instant, timeout};

use super::model::{
    Checkpoint, Cursor, Fate, Next, NumberKind, ShardIterator, list, seconds, text,
};
use super::{HOUR, Run};

const LIFETIME: Duration = Duration::from_mins(5);
const NOT_FOUND: ErrorKind = ErrorKind::ResourceNotFoundException;
const INVALID: ErrorKind = ErrorKind::InvalidArgumentException;
const EXPIRED: ErrorKind = ErrorKind::ExpiredIteratorException;

pub(super) struct Subscription {
    frames: EventStream,
    started: Instant,
    continuation: String,
}

impl Subscription {
    /// The next event, or the type of an error. `None` at the end.
    async fn next(&mut self) -> Option<Result<Value, String>> {
        loop {
            let frame = timeout(Duration::from_secs(7), self.frames.next()).await;
            let mut frame = BytesMut::from(frame.expect("an event every five seconds")?.unwrap());
            let message = FrameDecoder::new(1 << 24).decode(&mut frame).unwrap();
            let message = message.expect("a whole frame");
            if let Some(kind) = message.exception_type() {
                return Some(Err(kind.to_owned()));
            }
            if message.event_type() == Some("SubscribeToShardEvent") {
                return Some(Ok(serde_json::from_slice(message.payload()).unwrap()));
            }
        }
    }
}

/// A starting position, and what it means.
struct Start {
    position: Value,
    cursor: Cursor,
    fate: Fate,
}

impl Start {
    /// Whether the call has succeeded and can be followed. Panics if it should not have, or the other way round.
    fn is_honoured(&self, error: Option<ErrorKind>) -> bool {
        match (self.fate, error) {
            (Fate::Valid, None) => true,
            (Fate::Undecided, None)
            | (Fate::Deleted, Some(NOT_FOUND))
            | (Fate::Deleted | Fate::ShardLost | Fate::Lost | Fate::Undecided, Some(INVALID)) => {
                false
            }
            (fate, _) => panic!(
                "{} at {:?} is {fate:?}, the error is {error:?}",
                self.position, self.cursor
            ),
        }
    }
}

impl Run<'_> {
    fn start(&mut self, name: &'static str) -> Start {
        let shards = &self.model.streams[name].shards;
        let (id, shard) = self.random.choice(shards).expect("it has shards");
        let id = id.clone();
        let count = shard.records.len();
        let (position, cursor) = match self.random.u8(..8) {
            0 => (
                json!({ "Type": "TRIM_HORIZON" }),
                self.model.cursor(name, &id, 0),
            ),
            1 => (
                json!({ "Type": "LATEST" }),
                self.model.cursor(name, &id, count),
            ),
            2 if !self.machine.had_wrong_clock => {
                let time = self.some_time(name);
                let cursor = Cursor {
                    next: Next::Time(time),
                    ..self.model.cursor(name, &id, 0)
                };
                (
                    json!({ "Type": "AT_TIMESTAMP", "Timestamp": seconds(time) }),
                    cursor,
                )
            }
            _ => return self.start_at_a_number(name),
        };
        Start {
            position,
            cursor,
            fate: Fate::Valid,
        }
    }

    fn start_at_a_number(&mut self, name: &'static str) -> Start {
        let checkpoints = self.model.checkpoints.iter();
        let checkpoints: Vec<_> = checkpoints.filter(|it| it.cursor.stream == name).collect();
        // Most numbers are those of records that still exist.
        let wanted = self.random.u8(..4);
        let is_rare = |it: &&Checkpoint| match wanted {
            0 => it.kind == NumberKind::Continuation,
            1 => self.model.fate(&it.cursor) == Fate::Lost,
            _ => false,
        };
        let rare: Vec<_> = checkpoints.iter().copied().filter(is_rare).collect();
        let checkpoints = if rare.is_empty() { checkpoints } else { rare };
        let checkpoint = Self::pick_recent(self.random, &checkpoints).expect("shards have numbers");
        let checkpoint = checkpoint.clone();
        let mut cursor = checkpoint.cursor;
        let mut fate = self.model.fate(&cursor);
        if fate == Fate::Valid {
            let shard = self.model.shard(&cursor);
            if checkpoint.kind == NumberKind::Ending {
                // After a restore, the shard ends with another number.
                if shard.ending.as_ref() != Some(&checkpoint.number) {
                    fate = Fate::Lost;
                }
                // The end can be listed before the answer to the last put is there.
                let count = shard.records.len();
                cursor = self.model.cursor(name, &cursor.shard, count);
            }
        }
        let is_after = self.random.bool();
        if let (Fate::Valid, NumberKind::Record, false, Next::Index { index, .. }) =
            (fate, checkpoint.kind, is_after, cursor.next)
        {
            cursor = self.model.cursor(name, &cursor.shard, index - 1);
        }
        let kind = if is_after {
            "AFTER_SEQUENCE_NUMBER"
        } else {
            "AT_SEQUENCE_NUMBER"
        };
        let position = json!({ "Type": kind, "SequenceNumber": checkpoint.number });
        Start {
            position,
            cursor,
            fate,
        }
    }

    async fn iterator(&mut self, start: Start) -> Option<ShardIterator> {
        let mut request =
            json!({ "ShardId": start.cursor.shard, "ShardIteratorType": start.position["Type"] });
        for (member, own) in [
            ("SequenceNumber", "StartingSequenceNumber"),
            ("Timestamp", "Timestamp"),
        ] {
            if let Some(value) = start.position.get(member) {
                request[own] = value.clone();
            }
        }
        let request = self.about(start.cursor.stream, request);
        let before = self.server.now();
        let answer = self.server.call(Action::GetShardIterator, &request).await;
        start
            .is_honoured(answer.as_ref().err().copied())
            .then(|| ShardIterator {
                token: text(&answer.unwrap()["ShardIterator"]).to_owned(),
                issued: before..=self.server.now(),
                cursor: start.cursor,
            })
    }

    pub(super) async fn get_shard_iterator(&mut self, name: &'static str) {
        let start = self.start(name);
        if let Some(iterator) = self.iterator(start).await {
            self.model.iterators.push(iterator.clone());
            if self.random.u8(..4) > 0 {
                self.read(iterator).await;
            }
        }
    }

    pub(super) async fn get_records(&mut self) {
        if let Some(iterator) = Self::pick_recent(self.random, &self.model.iterators) {
            self.read(iterator).await;
        }
    }

    async fn read(&mut self, iterator: ShardIterator) {
        let mut request = json!({ "ShardIterator": iterator.token });
        let limit = self.pick(&[None, Some(1), Some(3)]).expect("not empty");
        if let Some(limit) = limit {
            request["Limit"] = json!(limit);
        }
        self.read_with(iterator, &request, limit.unwrap_or(usize::MAX))
            .await;
    }

    async fn read_with(&mut self, iterator: ShardIterator, request: &Value, limit: usize) {
        let cursor = iterator.cursor;
        let before = self.server.now();
        let fate = self.model.fate(&cursor);
        let was_closed = fate == Fate::Valid && self.model.shard(&cursor).ending.is_some();
        // To a clock that went back, an iterator can look like one from before a restore.
        let may_be_expired =
            before > iterator.issued.start().plus(LIFETIME) || self.machine.had_wrong_clock;
        let is_expired = before > iterator.issued.end().plus(LIFETIME);
        let answer = self.server.call(Action::GetRecords, request).await;
        self.observe().await;
        let page = match (self.model.fate(&cursor), answer) {
            (Fate::Valid, Ok(page)) if !is_expired => page,
            (_, Err(EXPIRED)) if may_be_expired => return,
            (Fate::Deleted, Err(NOT_FOUND))
            | (Fate::ShardLost, Err(INVALID))
            | (Fate::Deleted | Fate::Lost | Fate::Undecided, Err(EXPIRED))
            | (Fate::Undecided, Ok(_)) => return,
            (fate, answer) => panic!("{cursor:?} is {fate:?}, the answer is {answer:?}"),
        };
        let next = self.check_batch(&cursor, &page, limit, was_closed);
        assert_eq!(next.is_some(), page["NextShardIterator"].is_string());
        if let Some(cursor) = next {
            self.model.iterators.push(ShardIterator {
                token: text(&page["NextShardIterator"]).to_owned(),
                issued: before..=self.server.now(),
                cursor,
            });
        }
    }

    /// Checks a page or an event. Returns the position after it, unless it ends the shard.
    fn check_batch(
        &mut self,
        cursor: &Cursor,
        batch: &Value,
        limit: usize,
        was_closed: bool,
    ) -> Option<Cursor> {
        let shard = self.model.shard(cursor);
        let records = list(&batch["Records"]);
        // Until a stop counts, an open shard hides its records if all have expired. A put brings them back.
        let may_hide =
            self.machine.may_doubt_stop() && shard.may_have_expired == shard.records.len();
        if may_hide && records.is_empty() && !was_closed && batch.get("ChildShards").is_none() {
            return Some(cursor.clone());
        }
        let index = shard.check_page(shard.index_of(cursor.next), records, limit);
        let is_at_end = index == shard.records.len();
        assert!(
            is_at_end || batch["MillisBehindLatest"] != 0,
            "more records follow"
        );
        assert!(
            !records.is_empty() || batch["MillisBehindLatest"] == 0,
            "no record follows"
        );
        let Some(children) = batch.get("ChildShards") else {
            assert!(
                !was_closed || records.len() == limit,
                "the shard does not end"
            );
            return Some(self.model.cursor(cursor.stream, &cursor.shard, index));
        };
        assert!(
            is_at_end && shard.ending.is_some(),
            "the shard has not ended"
        );
        let mut children = list(children).to_vec();
        for child in &mut children {
            let parents = child["ParentShards"].as_array_mut().expect("a list");
            parents.sort_by_key(ToString::to_string);
        }
        assert_eq!(
            children,
            self.model.streams[cursor.stream].children(&cursor.shard)
        );
        None
    }

    pub(super) async fn subscribe(&mut self, name: &'static str) {
        self.subscription = None;
        let mut start = self.start(name);
        let request = json!({
            "ConsumerARN": self.model.streams[name].consumer_arn,
            "ShardId": start.cursor.shard,
            "StartingPosition": start.position,
        });
        self.server.note(&format!("SubscribeToShard {request}"));
        let answer = self.server.send(Action::SubscribeToShard, &request).await;
        if !start.is_honoured(answer.as_ref().err().copied()) {
            return;
        }
        let Ok(OperationOutput::EventStream(_, frames)) = answer else {
            panic!("no events");
        };
        let index = self.model.shard(&start.cursor).index_of(start.cursor.next);
        start.cursor = self.model.cursor(name, &start.cursor.shard, index);
        let subscription = Subscription {
            frames,
            started: Instant::now(),
            continuation: String::new(),
        };
        self.subscription = Some((subscription, start.cursor));
        if self.random.bool() {
            self.next_event().await;
        }
    }

    pub(super) async fn next_event(&mut self) {
        let Some((mut subscription, cursor)) = self.subscription.take() else {
            return;
        };
        let was_closed =
            self.model.fate(&cursor) == Fate::Valid && self.model.shard(&cursor).ending.is_some();
        let event = subscription.next().await;
        self.server.note(&format!("event {event:?}"));
        self.observe().await;
        let event = match (self.model.fate(&cursor), event) {
            (Fate::Valid, Some(Ok(event))) => event,
            (_, None) if subscription.started.elapsed() >= LIFETIME => return,
            (Fate::Deleted, Some(Err(kind))) if kind == NOT_FOUND.name() => return,
            (fate, event) => panic!("{cursor:?} is {fate:?}, the event is {event:?}"),
        };
        let Some(next) = self.check_batch(&cursor, &event, usize::MAX, was_closed) else {
            assert!(
                subscription.next().await.is_none(),
                "an event follows the end"
            );
            return;
        };
        let continuation = text(&event["ContinuationSequenceNumber"]);
        let last = list(&event["Records"])
            .last()
            .map(|it| text(&it["SequenceNumber"]));
        assert!(subscription.continuation.as_str() <= continuation && last <= Some(continuation));
        continuation.clone_into(&mut subscription.continuation);
        self.model
            .keep(continuation, NumberKind::Continuation, next.clone());
        let name = next.stream;
        self.subscription = Some((subscription, next));
        for _ in 0..3 {
            self.get_shard_iterator(name).await;
        }
    }

    /// Reads all shards from their start.
    pub(super) async fn read_everything(&mut self) {
        let streams = self.model.streams.iter();
        let shards = streams.flat_map(|(name, it)| it.shards.keys().map(|id| (*name, id)));
        let cursors: Vec<_> = shards
            .map(|(name, id)| self.model.cursor(name, id, 0))
            .collect();
        for cursor in cursors {
            let position = json!({ "Type": "TRIM_HORIZON" });
            let fate = self.model.fate(&cursor);
            if let Some(iterator) = self
                .iterator(Start {
                    position,
                    cursor,
                    fate,
                })
                .await
            {
                let request = json!({ "ShardIterator": iterator.token });
                self.read_with(iterator, &request, usize::MAX).await;
            }
        }
    }

    /// Checks that old records are gone. After a stop that does not count, they may be kept for longer.
    pub(super) async fn check_expiry(&mut self) {
        self.read_everything().await;
        let now: Timestamp = self.machine.true_time();
        for stream in self.model.streams.values() {
            let horizon = now.minus(HOUR * (stream.retention_hours + 1));
            for (id, shard) in &stream.shards {
                let oldest = shard.records.get(shard.expired);
                let is_kept = oldest.is_some_and(|record| record.put_at < horizon);
                assert!(
                    !is_kept || !self.machine.counts_stops,
                    "{id} has an expired record"
                );
            }
        }
    }
}
