//! Creates and removes the state of a queue.

use std::collections::HashSet;
use std::sync::Arc;
use std::time::Duration;

use anabranch_domain::Timestamp;
use anabranch_domain::catalog::{Queue, QueueStart, Shard, ShardStatus, Stream};
use anabranch_domain::retention::trim_horizon;
use anabranch_shard_api::ReadFrom;
use futures_util::future::BoxFuture;
use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use tokio::time::{Instant, sleep, timeout};
use tokio_util::sync::CancellationToken;
use tracing::{debug, info};

use crate::api::QueueError;
use crate::protocol::{Command, Cursor, Detail, Identity, Open, ShardCursor, Status};
use crate::queues::{CONCURRENT_SHARDS, Queues, STATE_STREAM, TIME_LIMIT, with_deadline};

/// `LATEST` means the time of creation if the queue is opened later than this, as it is after its state was lost.
const OPENING_DELAY_MAX: Duration = Duration::from_mins(1);
const RETRY_INTERVAL: Duration = Duration::from_secs(2);
const ROUND_INTERVAL_MIN: Duration = Duration::from_millis(100);
const CONCURRENT_QUEUES: usize = 8;

/// Where a new queue begins.
struct Start {
    /// The first record in each shard.
    from: ReadFrom,
    /// The time that the queue reports as its beginning.
    began: Timestamp,
}

impl Start {
    fn of(stream: &Stream, queue: &Queue, now: Timestamp) -> Self {
        let earliest = trim_horizon(now, stream.retention_hours).max(stream.created);
        let at = |time: Timestamp| Self {
            from: ReadFrom::Timestamp(time),
            began: time.max(earliest),
        };
        match queue.start {
            QueueStart::AtTimestamp(time) => at(time),
            QueueStart::Latest if queue.created > stream.created => {
                if now.saturating_since(queue.created) > OPENING_DELAY_MAX {
                    at(queue.created)
                } else {
                    Self {
                        from: ReadFrom::Latest,
                        began: now,
                    }
                }
            }
            // For a queue that was created no later than its stream, `LATEST` also means all records.
            QueueStart::Latest | QueueStart::TrimHorizon => Self {
                from: ReadFrom::TrimHorizon,
                began: earliest,
            },
        }
    }
}

impl Queues {
    /// Fails if the starting position is in the future, as a manifest allows. A queue that opened early would deliver records
    /// from before that position.
    pub(crate) fn check_start_has_come(&self, queue: &Queue) -> Result<(), QueueError> {
        match queue.start {
            QueueStart::AtTimestamp(time) if time > self.clock.now() => Err(QueueError::NotOpen(
                "its starting position is in the future".to_owned(),
            )),
            _ => Ok(()),
        }
    }

    /// Creates the state of the queue unless it exists. Returns where the queue began.
    pub async fn open(&self, stream: &Stream, queue: &Queue) -> Result<Timestamp, QueueError> {
        let deadline = Instant::now() + TIME_LIMIT;
        STATE_STREAM
            .wait_or_create(&*self.catalog, &*self.entropy, deadline)
            .await
            .map_err(|error| QueueError::NotOpen(format!("queues are unavailable: {error}")))?;
        if let Some(began) = self.began(stream, queue).await? {
            return Ok(began);
        }

        // An outdated catalog may have an earlier incarnation of the queue.
        if !(stream.is_serving() && self.catalog.is_current()) {
            return Err(QueueError::NotOpen("waiting for its stream".to_owned()));
        }
        self.check_start_has_come(queue)?;

        let start = Start::of(stream, queue, self.clock.now());
        let open = Open {
            began: start.began.as_millis(),
            created: queue.created.max(stream.created).as_millis(),
            cursors: self.cursors_at(stream, start.from).await?,
        };
        if queue.continues_earlier {
            self.take_over_state(stream, queue, &open).await?;
        }
        let response = self.command(stream, queue, Command::Open(open)).await?;
        info!(stream = %stream.name, queue = %queue.name, "queue opened");
        Ok(Timestamp::from_millis(response.began))
    }

    /// Makes the next `Open` continue the state that a deleted queue with this ID and stream has left, if there is one.
    ///
    /// The state machine continues a state only if the scope changes, as in a restore, and replicas of all releases must decide
    /// alike. So this opens an intermediate incarnation in another scope. Both it and the queue then count as restored.
    ///
    /// The intermediate incarnation is a millisecond older than the queue. The state machine therefore refuses it if another
    /// gateway has just opened the queue, which it would otherwise replace for good. After any refusal, the next `Open` decides.
    async fn take_over_state(
        &self,
        stream: &Stream,
        queue: &Queue,
        open: &Open,
    ) -> Result<(), QueueError> {
        let intermediate = Identity {
            scope: (!queue.scope.to_bits()).into(),
            ..Identity::of(stream, queue)
        };
        let command = Command::Open(Open {
            created: open.created.saturating_sub(1),
            ..open.clone()
        });
        self.send_to(queue.id, intermediate, command).await?;
        Ok(())
    }

    /// The cursors of a queue that begins at `from`.
    pub(crate) async fn cursors_at(
        &self,
        stream: &Stream,
        from: ReadFrom,
    ) -> Result<Vec<ShardCursor>, QueueError> {
        let requests: Vec<_> = stream
            .shards
            .values()
            .filter(|shard| shard.status != ShardStatus::Creating)
            .map(|shard| self.first_cursor(stream, shard, from))
            .collect();
        let cursors = stream::iter(requests).buffered(CONCURRENT_SHARDS);
        cursors.try_collect().await
    }

    async fn first_cursor(
        &self,
        stream: &Stream,
        shard: &Shard,
        from: ReadFrom,
    ) -> Result<ShardCursor, QueueError> {
        let is_closed = match from {
            ReadFrom::Latest => shard.status.is_closed(),
            ReadFrom::Timestamp(time) => !shard.reaches(time),
            _ => false,
        };
        let mut cursor = Cursor {
            is_closed,
            ..Cursor::default()
        };
        if !is_closed {
            let first = with_deadline(self.shards.locate(stream, shard, from)).await?;
            let end = with_deadline(self.shards.high_watermark(stream, shard)).await?;
            let start = first.ordinal.min(end.next_ordinal);
            match self.log_of(stream, shard).end_marks(0..start).await? {
                Some(marks) => cursor.extend_to(marks.last, marks.before),
                None => cursor.move_end(start),
            }
            cursor.next = cursor.end;
            cursor.arrival = end.last_arrival.as_millis();
        }
        Ok(ShardCursor {
            shard: shard.id.index(),
            cursor,
            ..ShardCursor::default()
        })
    }

    /// Where the queue began. `None` while it is not open.
    pub async fn began(
        &self,
        stream: &Stream,
        queue: &Queue,
    ) -> Result<Option<Timestamp>, QueueError> {
        let response = self
            .send(stream, queue, Command::describe(Detail::Counts))
            .await?;
        match response.status() {
            Status::Open => Ok(Some(Timestamp::from_millis(response.began))),
            Status::NotOpen => Ok(None),
            Status::Replaced => Err(QueueError::NotFound),
        }
    }

    /// Removes the state of a deleted queue.
    pub async fn remove(&self, stream: &Stream, queue: &Queue) -> Result<(), QueueError> {
        self.send(stream, queue, Command::Remove(())).await?;
        Ok(())
    }

    /// Opens the queues of the catalog until `stop` is cancelled. Waiting receives then return nothing.
    pub fn run(self: Arc<Self>, stop: CancellationToken) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            let _stopping = self.stopping.clone().drop_guard();
            stop.run_until_cancelled(self.open_all()).await;
        })
    }

    /// Opens new queues after each change of the catalog, and retries those that could not be opened.
    async fn open_all(&self) {
        let mut versions = self.catalog.subscribe();
        let mut open = HashSet::new();
        loop {
            versions.mark_unchanged();
            let snapshot = self.catalog.snapshot();
            let listed: HashSet<_> = snapshot
                .queues()
                .map(|(stream, queue)| Identity::of(stream, queue))
                .collect();
            open.retain(|identity| listed.contains(identity));

            let attempts: Vec<_> = snapshot
                .queues()
                .filter(|(stream, queue)| !open.contains(&Identity::of(stream, queue)))
                .map(|(stream, queue)| self.try_open(stream, queue))
                .collect();
            let opened: Vec<_> = stream::iter(attempts)
                .buffer_unordered(CONCURRENT_QUEUES)
                .collect()
                .await;
            open.extend(opened.into_iter().flatten());
            drop(snapshot);

            sleep(ROUND_INTERVAL_MIN).await;
            let changed = if open.len() == listed.len() {
                versions.changed().await
            } else {
                let changed = timeout(RETRY_INTERVAL, versions.changed()).await;
                changed.unwrap_or(Ok(()))
            };
            if changed.is_err() {
                return;
            }
        }
    }

    async fn try_open(&self, stream: &Stream, queue: &Queue) -> Option<Identity> {
        match self.open(stream, queue).await {
            Ok(_) => Some(Identity::of(stream, queue)),
            Err(failure) => {
                debug!(queue = %queue.name, %failure, "queue not opened");
                None
            }
        }
    }
}
