//! Creates and removes the state of a queue.

use std::collections::HashSet;
use std::sync::Arc;
use std::time::Duration;

use anabranch_catalog::InternalStream;
use anabranch_domain::Timestamp;
use anabranch_domain::catalog::{Queue, QueueStart, Shard, ShardStatus, Stream};
use anabranch_domain::feature_level::FeatureLevel;
use anabranch_domain::names::QUEUES_STREAM;
use anabranch_domain::retention::trim_horizon;
use anabranch_shard_api::ReadFrom;
use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use tokio::time::{Instant, sleep, timeout};
use tokio_util::sync::CancellationToken;
use tracing::{debug, info};

use crate::api::QueueError;
use crate::protocol::{Command, Cursor, Identity, Open, ShardCursor, Standing};
use crate::queues::{CONCURRENT_SHARDS, Queues, TIME_LIMIT, ask};

const STATE_STREAM: InternalStream = InternalStream {
    name: QUEUES_STREAM,
    shard_count: 4,
    level: FeatureLevel::QUEUES,
};
/// `LATEST` means the time of creation if the queue is opened later than this, as it is after its state was lost.
const OPENING_DELAY_MAX: Duration = Duration::from_mins(1);
const RETRY_INTERVAL: Duration = Duration::from_secs(2);
const ROUND_INTERVAL_MIN: Duration = Duration::from_millis(100);
const CONCURRENT_QUEUES: usize = 8;

/// The first record of a new queue in each shard, and its time.
fn start(stream: &Stream, queue: &Queue, now: Timestamp) -> (ReadFrom, Timestamp) {
    let earliest = trim_horizon(now, stream.retention_hours).max(stream.created);
    let at = |time: Timestamp| (ReadFrom::Timestamp(time), time.max(earliest));
    match queue.start {
        QueueStart::AtTimestamp(time) => at(time),
        QueueStart::Latest if queue.created > stream.created => {
            if now.saturating_since(queue.created) > OPENING_DELAY_MAX {
                at(queue.created)
            } else {
                (ReadFrom::Latest, now)
            }
        }
        // A queue that is not younger than its stream has all of its records.
        QueueStart::Latest | QueueStart::TrimHorizon => (ReadFrom::TrimHorizon, earliest),
    }
}

impl Queues {
    /// A manifest can name a time in the future. A queue that opened before it would deliver earlier records.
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
        let internal =
            STATE_STREAM.wait_or_create(&*self.catalog, &*self.shards, &*self.entropy, deadline);
        let internal = internal.await;
        internal.map_err(|it| QueueError::NotOpen(format!("queues are unavailable: {it}")))?;
        if let Some(began) = self.began(stream, queue).await? {
            return Ok(began);
        }
        // An outdated catalog may have an earlier incarnation of the queue.
        if !(stream.is_serving() && self.catalog.is_current()) {
            return Err(QueueError::NotOpen("waiting for its stream".to_owned()));
        }
        self.check_start_has_come(queue)?;
        let (from, began) = start(stream, queue, self.clock.now());
        let shards = stream.shards.values();
        let cursors: Vec<_> = shards
            .filter(|it| it.status != ShardStatus::Creating)
            .map(|shard| self.first_cursor(stream, shard, from))
            .collect();
        let cursors = stream::iter(cursors).buffered(CONCURRENT_SHARDS);
        let open = Open {
            began: began.as_millis(),
            created: queue.created.max(stream.created).as_millis(),
            cursors: cursors.try_collect().await?,
        };
        let response = self.command(stream, queue, Command::Open(open)).await?;
        info!(stream = %stream.name, queue = %queue.name, "queue opened");
        Ok(Timestamp::from_millis(response.began))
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
            let first = ask(self.shards.locate(stream, shard, from)).await?;
            let end = ask(self.shards.high_watermark(stream, shard)).await?;
            cursor.next = first.ordinal.min(end.next_ordinal);
            (cursor.end, cursor.arrival) = (end.next_ordinal, end.last_arrival.as_millis());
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
        let response = self.send(stream, queue, Command::Describe(false)).await?;
        match response.standing() {
            Standing::Open => Ok(Some(Timestamp::from_millis(response.began))),
            Standing::NotOpen => Ok(None),
            Standing::Replaced => Err(QueueError::NotFound),
        }
    }

    /// Removes the state of a deleted queue.
    pub async fn remove(&self, stream: &Stream, queue: &Queue) -> Result<(), QueueError> {
        self.send(stream, queue, Command::Remove(())).await?;
        Ok(())
    }

    /// Opens the queues of the catalog until `stop` is cancelled. Waiting receives then return nothing.
    pub async fn run(self: Arc<Self>, stop: CancellationToken) {
        let _stopping = self.stopping.clone().drop_guard();
        stop.run_until_cancelled(self.open_all()).await;
    }

    async fn open_all(&self) {
        let mut versions = self.catalog.subscribe();
        let mut open = HashSet::new();
        loop {
            versions.mark_unchanged();
            let snapshot = self.catalog.snapshot();
            let keys = snapshot.queues().map(|(it, queue)| Identity::of(it, queue));
            let keys: HashSet<_> = keys.collect();
            open.retain(|it| keys.contains(it));
            let new = snapshot.queues();
            let openings: Vec<_> = new
                .filter(|(stream, queue)| !open.contains(&Identity::of(stream, queue)))
                .map(|(stream, queue)| self.try_open(stream, queue))
                .collect();
            let openings = stream::iter(openings).buffer_unordered(CONCURRENT_QUEUES);
            open.extend(openings.collect::<Vec<_>>().await.into_iter().flatten());
            drop(snapshot);
            sleep(ROUND_INTERVAL_MIN).await;
            let changed = if open.len() == keys.len() {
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
        let opened = self.open(stream, queue).await;
        let opened =
            opened.inspect_err(|failure| debug!(queue = %queue.name, %failure, "queue not opened"));
        opened.ok().map(|_| Identity::of(stream, queue))
    }
}
