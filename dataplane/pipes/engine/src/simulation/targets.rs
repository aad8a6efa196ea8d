//! One target for each way to confirm, a transformation, and a destination for dead letters.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use anabranch_pipe_api::dead_letters::id_from_parts;
use anabranch_pipes_records::{
    Batch, Capabilities, Checkpoint, CommitGate, Confirmation, DeliveryError, RecordError,
    RejectedRecord, Rejection, Target, Transform, Transformed, Unit, UserRecord,
};
use anabranch_pipes_targets::{ShardStates, StoredEntry};
use anabranch_wire::Blob;
use async_trait::async_trait;
use futures_util::StreamExt as _;
use serde::{Deserialize, Serialize};
use serde_json::json;
use tokio::time::Instant;

use super::Kind;
use super::world::{Facts, World, chance};
use crate::dead_letters::{DeadLetter, DeadLetters, Failure, Letters};
use crate::run::services::Outputs;

const WINDOW_MILLIS: i64 = 5_000;

/// The content of a user record.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(super) struct Document {
    /// Even, and ascending for each key. The second piece of a doubled document has the next number.
    pub(super) id: u32,
    pub(super) key: u32,
    pub(super) fate: Fate,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Fate {
    Good,
    Filtered,
    FailsCheck,
    FailsSend,
    FailsTransform,
    Dropped,
    Doubled,
    /// The transformation makes two documents of it, and the target rejects the second one.
    DoubledWithBadHalf,
}

fn document(record: &UserRecord) -> Document {
    serde_json::from_slice(record.data.as_ref()).expect("one document")
}

/// What has reached the target.
#[derive(Debug, Default)]
pub(super) struct Received {
    /// Each request that had an effect.
    pub(super) writes: Vec<Write>,
    pub(super) dead_letters: BTreeSet<u32>,
    pub(super) letters: Vec<DeadLetter>,
    /// Whether the function and the target take all documents by now.
    pub(super) is_repaired: bool,
    /// The answer to a request with a bad document, in place of a rejection.
    pub(super) error: Option<DeliveryError>,
    /// How many of the next requests get that answer, whatever their documents are.
    pub(super) failing_requests: u32,
    /// The IDs in each request, whatever its answer was.
    pub(super) requests: Vec<Vec<u32>>,
    /// Whether the pipe has no destination for dead letters.
    pub(super) discards: bool,
    /// The error of the destination for dead letters.
    pub(super) letter_error: Option<DeliveryError>,
    /// The error of each check, whatever its document is.
    pub(super) check_error: Option<RecordError>,
    /// The documents in each last call of a window, by shard and start.
    pub(super) windows: BTreeMap<(String, i64), BTreeSet<Vec<u32>>>,
}

#[derive(Debug)]
pub(super) struct Write {
    /// By which the target knows a repeated request, or the shard in a database.
    name: String,
    pub(super) end: Option<Checkpoint>,
    pub(super) documents: Vec<Document>,
}

impl Received {
    fn error_for(&mut self, all: &[Document], bad: &[RejectedRecord]) -> Option<DeliveryError> {
        self.requests.push(all.iter().map(|it| it.id).collect());
        let fails = self.failing_requests > 0 || !bad.is_empty();
        self.failing_requests = self.failing_requests.saturating_sub(1);
        self.error.clone().filter(|_| fails)
    }

    fn checkpoint(&self, shard_key: &str) -> Option<Checkpoint> {
        let last = self.writes.iter().rfind(|it| it.name == shard_key);
        last.and_then(|it| it.end.clone())
    }
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
struct ShardState {
    checkpoint: Option<Checkpoint>,
    window: Option<(i64, Vec<u32>)>,
}

#[derive(Debug)]
struct Simulated {
    world: Arc<World>,
    states: Arc<dyn ShardStates>,
    shards: Mutex<BTreeMap<String, ShardState>>,
}

pub(super) async fn open(
    world: &Arc<World>,
    states: Arc<dyn ShardStates>,
) -> Result<Outputs, DeliveryError> {
    let target = Arc::new(Simulated {
        world: Arc::clone(world),
        states,
        shards: Mutex::default(),
    });
    target.call(|_| ()).await?;
    let transform: Arc<dyn Transform> = target.clone();
    let dead_letters: Arc<dyn DeadLetters> = target.clone();
    let discards = world.facts().received.discards;
    Ok(Outputs {
        target,
        transform: world.scenario.transforms.then_some(transform),
        dead_letters: (!discards).then_some(dead_letters),
    })
}

impl Simulated {
    async fn call<T: Send + 'static>(
        &self,
        effect: impl FnOnce(&mut Received) -> T + Send + 'static,
    ) -> Result<T, DeliveryError> {
        let answer = self.world.exchange(|facts: &mut Facts| {
            let is_up = facts.target_down.is_none_or(|until| until < Instant::now());
            is_up.then(|| effect(&mut facts.received))
        });
        let outage = || DeliveryError::Target("no answer".to_owned());
        answer.await.flatten().ok_or_else(outage)
    }

    fn shards(&self) -> MutexGuard<'_, BTreeMap<String, ShardState>> {
        self.shards.lock().expect("no panic")
    }

    fn fate(&self, document: Document) -> Fate {
        match document.fate {
            Fate::FailsCheck | Fate::FailsSend | Fate::FailsTransform
                if self.world.facts().received.is_repaired =>
            {
                Fate::Good
            }
            fate => fate,
        }
    }

    /// How many documents the target takes, and its answer.
    fn judge(&self, documents: &[Document]) -> (usize, Result<(), DeliveryError>) {
        let scenario = self.world.scenario;
        let reason = "bad".to_owned();
        let bad = documents.iter().enumerate();
        let bad = bad.filter(|(_, it)| self.fate(**it) == Fate::FailsSend);
        let bad: Vec<_> = bad
            .map(|(offset, _)| RejectedRecord {
                offset,
                reason: reason.clone(),
            })
            .collect();
        if let Some(error) = self.world.facts().received.error_for(documents, &bad) {
            return (0, Err(error));
        }
        let Some(&RejectedRecord { offset: first, .. }) = bad.first() else {
            let is_throttled = self.world.facts().has_faults && chance(50);
            if scenario.kind == Kind::Function && is_throttled {
                let taken = fastrand::usize(..documents.len());
                return (
                    taken,
                    Err(DeliveryError::TargetAfter {
                        confirmed: taken,
                        reason,
                    }),
                );
            }
            return (documents.len(), Ok(()));
        };
        let (taken, rejection) = match scenario.kind {
            _ if !scenario.names_records => (0, Rejection::Unknown(reason)),
            Kind::Function => (
                first,
                Rejection::From {
                    offset: first,
                    reason,
                },
            ),
            _ => (0, Rejection::Found(bad)),
        };
        (taken, Err(DeliveryError::Record(rejection)))
    }

    async fn send_in_window(&self, batch: &Batch<'_>) -> Result<(), DeliveryError> {
        let mut state = self.shards()[batch.shard_key].clone();
        if let Some(first) = batch.records.first() {
            let documents: Vec<_> = batch.records.iter().map(document).collect();
            self.call(|_| ()).await?;
            self.judge(&documents).1?;
            let start = self.window_of(first).expect("windows").start;
            let (_, ids) = state.window.get_or_insert((start, Vec::new()));
            ids.extend(documents.iter().map(|it| it.id));
            state.checkpoint = batch.end();
        } else if let Some((start, ids)) = state.window.take() {
            let window = (batch.shard.to_owned(), start);
            let ending = self.call(|it| it.windows.entry(window).or_default().insert(ids));
            ending.await?;
        }
        self.states.store(batch.shard_key, json!(state)).await?;
        self.shards().insert(batch.shard_key.to_owned(), state);
        Ok(())
    }
}

#[async_trait]
impl Target for Simulated {
    fn capabilities(&self) -> Capabilities {
        let (unit, confirmation) = match self.world.scenario.kind {
            Kind::Function => (Unit::Record, Confirmation::Response),
            Kind::Windows => (Unit::Record, Confirmation::Checkpoint),
            Kind::Http => (Unit::UserRecord, Confirmation::SameBatch),
            Kind::Database => (Unit::UserRecord, Confirmation::Checkpoint),
            Kind::Files => (Unit::UserRecord, Confirmation::Files),
        };
        Capabilities {
            unit,
            confirmation,
            timeout: Duration::from_secs(20),
            ..Capabilities::DEFAULT
        }
    }

    fn check(&self, record: &mut UserRecord) -> Result<(), RecordError> {
        match self.fate(document(record)) {
            Fate::FailsCheck => Err(RecordError::NoColumn),
            _ => self
                .world
                .facts()
                .received
                .check_error
                .clone()
                .map_or(Ok(()), Err),
        }
    }

    async fn refresh(&self) -> Result<(), DeliveryError> {
        self.call(|_| ()).await
    }

    async fn send(&self, batch: &Batch<'_>) -> Result<(), DeliveryError> {
        let kind = self.world.scenario.kind;
        let name = match (kind, batch.records) {
            (Kind::Windows, _) => return self.send_in_window(batch).await,
            (Kind::Files, _) => batch.name.to_owned(),
            (Kind::Http, records) => {
                let [first, last] = [&records[0], &records[records.len() - 1]];
                format!("{} {}", first.id(), last.id())
            }
            _ => batch.shard_key.to_owned(),
        };
        let mut documents: Vec<_> = batch.records.iter().map(document).collect();
        let (taken, answer) = self.judge(&documents);
        documents.truncate(taken);
        let expected = self.shards().get(batch.shard_key).cloned();
        let expected = expected.and_then(|it| it.checkpoint);
        let end = batch.end();
        let writing = self.call(move |received| {
            if kind == Kind::Database && received.checkpoint(&name) != expected {
                return Err(DeliveryError::Superseded);
            }
            let is_repeated = matches!(kind, Kind::Http | Kind::Files)
                && received.writes.iter().any(|it| it.name == name);
            if taken > 0 && !is_repeated {
                received.writes.push(Write {
                    name,
                    end,
                    documents,
                });
            }
            answer
        });
        writing.await??;
        if self.world.scenario.is_mirror {
            self.states.acknowledged(&[self.world.append_to_target()]);
        }
        let mut shards = self.shards();
        let shard = shards.entry(batch.shard_key.to_owned()).or_default();
        shard.checkpoint = batch.end();
        Ok(())
    }

    /// A database that names records leaves them out, as PostgreSQL does.
    async fn send_gated(&self, batch: &Batch<'_>, gate: CommitGate) -> Result<(), DeliveryError> {
        let scenario = self.world.scenario;
        let leaves_out = scenario.kind == Kind::Database && scenario.names_records;
        let mut rejected = Vec::new();
        let mut kept = Vec::new();
        for (offset, record) in batch.records.iter().enumerate() {
            if leaves_out && self.fate(document(record)) == Fate::FailsSend {
                let reason = "bad".to_owned();
                rejected.push(RejectedRecord { offset, reason });
            } else {
                kept.push(record.clone());
            }
        }
        let is_all_rejected = kept.is_empty() && !rejected.is_empty();
        if is_all_rejected || !gate(rejected.clone()).await {
            return Err(DeliveryError::Record(Rejection::Found(rejected)));
        }
        self.send(&Batch {
            records: &kept,
            ..*batch
        })
        .await
    }

    async fn preview(&self, _: &Batch<'_>) -> Result<String, DeliveryError> {
        unreachable!("the engine previews nothing")
    }

    async fn checkpoint(&self, shard_key: &str) -> Result<Option<Checkpoint>, DeliveryError> {
        let key = shard_key.to_owned();
        let mut state = ShardState::default();
        if self.world.scenario.kind == Kind::Database {
            state.checkpoint = self.call(move |it| it.checkpoint(&key)).await?;
        } else if let Some(StoredEntry { value: stored, .. }) = self.states.load(shard_key).await? {
            state = serde_json::from_value(stored).expect("a state");
        }
        self.shards().insert(shard_key.to_owned(), state.clone());
        Ok(state.checkpoint)
    }

    async fn has_lost(&self) -> Result<bool, DeliveryError> {
        if self.world.scenario.kind != Kind::Database {
            return Ok(false);
        }
        let known = self.shards().clone();
        let asking = self.call(move |received| {
            (known.iter()).any(|(key, it)| received.checkpoint(key) < it.checkpoint)
        });
        asking.await
    }

    fn window_of(&self, record: &UserRecord) -> Option<Range<i64>> {
        let start = record.arrival_millis() / WINDOW_MILLIS * WINDOW_MILLIS;
        (self.world.scenario.kind == Kind::Windows).then_some(start..start + WINDOW_MILLIS)
    }

    fn open_window(&self, shard_key: &str) -> Option<Range<i64>> {
        let start = self.shards().get(shard_key)?.window.as_ref()?.0;
        Some(start..start + WINDOW_MILLIS)
    }
}

#[async_trait]
impl Transform for Simulated {
    fn capabilities(&self) -> Capabilities {
        Capabilities {
            records_max: 7,
            ..Target::capabilities(self)
        }
    }

    fn size(&self, record: &UserRecord) -> usize {
        record.data.len()
    }

    async fn transform(&self, batch: &Batch<'_>) -> Result<Vec<Transformed>, DeliveryError> {
        self.call(|_| ()).await?;
        let results = batch.records.iter().map(|record| {
            let first = document(record);
            match self.fate(first) {
                Fate::FailsTransform => Transformed::Failed("bad".to_owned()),
                Fate::Dropped => Transformed::Dropped,
                Fate::Doubled => {
                    let id = first.id + 1;
                    let both = format!("{}\n{}", json!(first), json!(Document { id, ..first }));
                    Transformed::from(Blob::from(both.into_bytes()))
                }
                Fate::DoubledWithBadHalf => {
                    let [good, bad] = [(first.id, Fate::Good), (first.id + 1, Fate::FailsSend)]
                        .map(|(id, fate)| json!(Document { id, fate, ..first }));
                    Transformed::from(Blob::from(format!("{good}\n{bad}").into_bytes()))
                }
                _ => Transformed::from(record.data.clone()),
            }
        });
        Ok(results.collect())
    }
}

#[async_trait]
impl DeadLetters for Simulated {
    async fn put(&self, batch: &Batch<'_>, failure: Failure<'_>) -> Result<(), DeliveryError> {
        let error = self.world.facts().received.letter_error.clone();
        error.map_or(Ok(()), Err)?;
        let ids: Vec<_> = batch.records.iter().map(|it| document(it).id).collect();
        let records = batch.records.iter().map(|it| UserRecord {
            is_last: false,
            ..it.clone()
        });
        let letter = DeadLetter {
            id: id_from_parts("p", failure.time, &format!("{ids:?}")),
            pipe: batch.source.pipe.clone(),
            stream_arn: batch.source.stream_arn.clone(),
            time: failure.time,
            stage: failure.stage,
            records: records.collect(),
        };
        let putting = self.call(|it| {
            it.dead_letters.extend(ids);
            it.letters.push(letter);
        });
        putting.await
    }

    fn read(&self, _: &str, time: Range<i64>) -> Letters {
        let mut letters = self.world.facts().received.letters.clone();
        letters.retain(|it| time.contains(&it.time));
        fastrand::shuffle(&mut letters);
        futures_util::stream::iter(letters).map(Ok).boxed()
    }
}
