//! Defines [`Queues`], the entry point of this crate, which sends commands to the replicated state of each queue.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use anabranch_catalog::{Catalog, InternalStream};
use anabranch_domain::catalog::{Queue, Shard, Stream};
use anabranch_domain::names::QUEUES_STREAM;
use anabranch_domain::{Backoff, QueueId, QueueUid, ShardId};
use anabranch_process::{Clock, Entropy};
use anabranch_shard_api::{ReadError, ShardClient, StateClient, StateError, StateRequest};
use parking_lot::Mutex;
use prost::Message as _;
use tokio::sync::Semaphore;
use tokio::time::{Instant, sleep, timeout, timeout_at};
use tokio_util::sync::CancellationToken;

use crate::api::{Backlog, QueueError, SettleEntry, Settlement};
use crate::feed::Feed;
use crate::path::Path;
use crate::protocol::{
    Action, Command, Entry, Identity, OPERATION, Outcome, Request, Response, Settle, Status, millis,
};
use crate::receipt::Rejection;
use crate::records::RecordCache;

/// Replicates the state of all queues. It is never resharded, because the ID of a queue selects its shard.
pub(crate) const STATE_STREAM: InternalStream = InternalStream {
    name: QUEUES_STREAM,
    shard_count: 4,
};
/// The time limit of a command with its retries. It is longer than an election.
pub(crate) const TIME_LIMIT: Duration = Duration::from_secs(8);
const SHARD_TIME_LIMIT: Duration = Duration::from_secs(10);
/// The most concurrent requests to the shards of one stream.
pub(crate) const CONCURRENT_SHARDS: usize = 32;
const BACKOFF: Duration = Duration::from_millis(20);
const BACKOFF_MAX: Duration = Duration::from_millis(320);
/// The most receives that may wait in one process.
const CALLERS_MAX: usize = 20_000;

/// This process's client for all queues of the installation.
pub struct Queues {
    pub(crate) catalog: Arc<dyn Catalog>,
    pub(crate) shards: Arc<dyn ShardClient>,
    states: Arc<dyn StateClient>,
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) entropy: Arc<dyn Entropy>,
    /// One for each queue that has had a receive lately.
    pub(crate) feeds: Mutex<HashMap<Identity, Arc<Feed>>>,
    pub(crate) backlogs: Mutex<HashMap<QueueUid, CachedBacklog>>,
    pub(crate) records: RecordCache,
    /// Each running receive holds one permit.
    pub(crate) callers: Semaphore,
    pub(crate) stopping: CancellationToken,
}

/// A measurement that is reused for a moment.
pub(crate) struct CachedBacklog {
    pub backlog: Backlog,
    pub measured_at: Instant,
}

/// Gives a request to a shard a deadline.
pub(crate) async fn with_deadline<T>(
    request: impl Future<Output = Result<T, ReadError>>,
) -> Result<T, QueueError> {
    let response = timeout(SHARD_TIME_LIMIT, request).await;
    Ok(response.unwrap_or_else(|_| Err(ReadError::Unavailable("no response".to_owned())))?)
}

/// The shard of the internal stream that has the state of a queue. `None` while the catalog lacks it, as before a recovery.
pub(crate) fn state_shard(internal: &Stream, id: QueueId) -> Option<&Arc<Shard>> {
    let index = u32::try_from(id.to_bits() % STATE_STREAM.shard_count as u128).ok()?;
    internal.shards.get(&ShardId::new(index).ok()?)
}

pub(crate) fn not_open() -> QueueError {
    QueueError::NotOpen("its state is being created".to_owned())
}

impl Queues {
    pub fn new(
        catalog: Arc<dyn Catalog>,
        shards: Arc<dyn ShardClient>,
        states: Arc<dyn StateClient>,
        clock: Arc<dyn Clock>,
        entropy: Arc<dyn Entropy>,
    ) -> Arc<Self> {
        Arc::new(Self {
            catalog,
            shards,
            states,
            clock,
            entropy,
            feeds: Mutex::default(),
            backlogs: Mutex::default(),
            records: RecordCache::default(),
            callers: Semaphore::new(CALLERS_MAX),
            stopping: CancellationToken::new(),
        })
    }

    /// Applies each settlement to its record. Returns one result for each entry, after the changes are committed.
    pub async fn settle(
        &self,
        stream: &Stream,
        queue: &Queue,
        path: Path,
        entries: &[SettleEntry],
    ) -> Result<Vec<Result<(), Rejection>>, QueueError> {
        let checked: Vec<_> = entries
            .iter()
            .map(|entry| check_entry(entry, queue, path))
            .collect();
        let command = Command::Settle(Settle {
            entries: checked.iter().flatten().copied().collect(),
        });
        let response = self.command(stream, queue, command).await?;

        // The response has an outcome only for the entries that were sent.
        let mut outcomes = response.outcomes();
        let results = checked.into_iter().map(|entry| {
            entry.and_then(|_| match outcomes.next().unwrap_or_default() {
                Outcome::Done => Ok(()),
                Outcome::NotInFlight => Err(Rejection::NotInFlight),
                Outcome::NotDeadLetter => Err(Rejection::NotDeadLetter),
                Outcome::VisibilityTooLong => Err(Rejection::VisibilityTooLong),
            })
        });
        Ok(results.collect())
    }

    /// The stream that replicates the state of all queues, if it serves.
    pub(crate) fn internal_stream(&self) -> Option<Arc<Stream>> {
        let snapshot = self.catalog.snapshot();
        let stream = snapshot.streams.get(QUEUES_STREAM);
        stream.filter(|stream| stream.is_serving()).cloned()
    }

    /// Executes a command that may be repeated, and tells the waiting receives of this process what has changed.
    pub(crate) async fn command(
        &self,
        stream: &Stream,
        queue: &Queue,
        command: Command,
    ) -> Result<Response, QueueError> {
        let response = require_open(self.send(stream, queue, command).await?)?;
        let feed = self.feeds.lock().get(&Identity::of(stream, queue)).cloned();
        if let Some(feed) = feed {
            feed.change(|view| view.note_counts(&response, Instant::now()));
        }
        Ok(response)
    }

    /// Sends a command to the state of `queue`. The response may say that the queue is not open.
    pub(crate) async fn send(
        &self,
        stream: &Stream,
        queue: &Queue,
        command: Command,
    ) -> Result<Response, StateError> {
        self.send_to(queue.id, Identity::of(stream, queue), command)
            .await
    }

    /// Sends a command to the shard that has the state of `id`, until it is executed or until the time limit.
    pub(crate) async fn send_to(
        &self,
        id: QueueId,
        queue: Identity,
        command: Command,
    ) -> Result<Response, StateError> {
        let may_repeat = !matches!(command, Command::Take(_));
        let command = Some(command);
        let request = StateRequest {
            operation: OPERATION.to_owned(),
            body: Request { queue, command }.encode_to_vec().into(),
        };

        let deadline = Instant::now() + TIME_LIMIT;
        let mut backoff = Backoff::new(BACKOFF, BACKOFF_MAX);
        loop {
            let failure = match self.attempt(id, request.clone(), deadline).await {
                Ok(response) => return Ok(response),
                Err(failure) => failure,
            };
            let is_final = match failure {
                StateError::NotLeader { .. } | StateError::Unavailable(_) => false,
                StateError::OutcomeUnknown(_) => !may_repeat,
                StateError::Failed(_) => true,
            };
            let pause = backoff.next_delay();
            if is_final || Instant::now() + pause >= deadline {
                return Err(failure);
            }
            sleep(pause).await;
        }
    }

    async fn attempt(
        &self,
        id: QueueId,
        request: StateRequest,
        deadline: Instant,
    ) -> Result<Response, StateError> {
        let Some(internal) = self.internal_stream() else {
            // Without the internal stream, no queue is open. The default response says so.
            if self.catalog.is_current() {
                return Ok(Response::default());
            }
            let text = "the catalog is not current".to_owned();
            return Err(StateError::Unavailable(text));
        };
        let shard = state_shard(&internal, id)
            .ok_or_else(|| StateError::Unavailable("its shard is missing".to_owned()))?;
        let response = timeout_at(deadline, self.states.execute(&internal, shard, request))
            .await
            .map_err(|_| StateError::OutcomeUnknown("no response".to_owned()))??;
        Response::decode(response.body)
            .map_err(|error| StateError::Failed(format!("the response is invalid: {error}")))
    }
}

/// Converts an entry for the state, unless its receipt belongs to another queue or path.
fn check_entry(entry: &SettleEntry, queue: &Queue, path: Path) -> Result<Entry, Rejection> {
    let receipt = entry.receipt;
    if receipt.queue != queue.uid {
        return Err(Rejection::OtherQueue);
    }
    if receipt.handle.is_dead != path.is_dead() {
        return Err(Rejection::OtherPath);
    }
    let (action, visible_in) = match entry.settlement {
        Settlement::Acknowledge => (Action::Acknowledge, 0),
        Settlement::Restore => (Action::Restore, 0),
        Settlement::Visibility(time) => (Action::SetVisibility, millis(time)),
    };
    Ok(Entry {
        handle: receipt.handle,
        action: action.into(),
        visible_in,
        is_counted: false,
    })
}

/// Fails unless the queue is open.
pub(crate) fn require_open(response: Response) -> Result<Response, QueueError> {
    match response.status() {
        Status::Open => Ok(response),
        Status::NotOpen => Err(not_open()),
        Status::Replaced => Err(QueueError::NotFound),
    }
}

#[cfg(test)]
mod tests {
    use anabranch_domain::catalog::{Account, CreateStream, Snapshot};
    use anabranch_domain::quota::Limits;
    use anabranch_domain::{ShardUid, StreamUid, Timestamp};

    use super::*;

    #[test]
    fn a_missing_shard_moves_no_queue_to_another_one() {
        let account = Account::new(
            "000000000000".parse().expect("an account"),
            "us-east-1".parse().expect("a region"),
        );
        let create = CreateStream::new(
            QUEUES_STREAM.parse().expect("a name"),
            StreamUid::from_bits(1),
            (0..4).map(ShardUid::from_bits).collect(),
        );
        let (snapshot, _) = Snapshot::new(account, Limits::unlimited())
            .apply(&create.into(), Timestamp::from_secs(1_700_000_000))
            .expect("created");
        let mut internal = Stream::clone(&snapshot.streams[QUEUES_STREAM]);
        internal.shards.remove(&ShardId::new(1).expect("an ID"));

        let index_of = |id| Some(state_shard(&internal, QueueId::from_bits(id))?.id.index());
        assert_eq!(
            [4, 5, 6, 7].map(index_of),
            [Some(0), None, Some(2), Some(3)]
        );
    }
}
