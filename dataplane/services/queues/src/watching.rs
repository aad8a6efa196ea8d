//! Keeps a [`Feed`] current while its queue has receives: one watcher waits on each shard, and one on the log of the state.

use std::collections::BTreeMap;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::time::Duration;

use anabranch_domain::ShardId;
use anabranch_domain::catalog::{Queue, Shard, ShardStatus, Stream};
use anabranch_shard_api::ReplicaSelector;
use futures_util::FutureExt as _;
use tokio::sync::{Notify, Semaphore, watch};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, sleep_until, timeout};
use tracing::debug;

use crate::api::QueueError;
use crate::feed::{Feed, ShardView};
use crate::protocol::{Command, Cursor, Detail, Identity, Response};
use crate::queues::{CONCURRENT_SHARDS, Queues, not_open, state_shard, with_deadline};
use crate::watermarks::{Observed, ShardEnd};

/// A feed ends after this time without a receive.
const IDLE_MAX: Duration = Duration::from_mins(1);
/// The longest wait on a log. The watcher then asks again, because the leader that it waits on may have been replaced.
const WAIT_MAX: Duration = Duration::from_secs(15);
/// After this time, the watchers start again from the cursors of the state, which go back in a recovery from a lost majority.
const CURSORS_AGE_MAX: Duration = Duration::from_mins(2);
const RETRY_PAUSE: Duration = Duration::from_millis(250);
/// Bounds the work for a catalog or a state that changes all the time.
const ROUND_INTERVAL_MIN: Duration = Duration::from_millis(200);

/// The tasks that keep one feed current.
struct Watchers {
    queues: Arc<Queues>,
    feed: Arc<Feed>,
    /// Only for its identity. Shards are looked up in the catalog.
    stream: Arc<Stream>,
    queue: Queue,
    /// Limits the concurrent requests to the shards.
    requests: Semaphore,
    /// [`Response::moves`] as it was last described.
    moves: watch::Sender<u64>,
}

impl Queues {
    /// The feed of a queue. Starts it if it does not run.
    pub(crate) fn feed(self: &Arc<Self>, stream: &Arc<Stream>, queue: &Queue) -> Arc<Feed> {
        let now = Instant::now();
        let mut feeds = self.feeds.lock();
        let feed = feeds.entry(Identity::of(stream, queue)).or_insert_with(|| {
            let feed = Arc::new(Feed::new(now));
            let watchers = Arc::new(Watchers {
                queues: Arc::clone(self),
                feed: Arc::clone(&feed),
                stream: Arc::clone(stream),
                queue: queue.clone(),
                requests: Semaphore::new(CONCURRENT_SHARDS),
                moves: watch::Sender::new(0),
            });
            tokio::spawn(watchers.run_until_panic());
            feed
        });
        feed.view.lock().last_receive = now;
        Arc::clone(feed)
    }
}

impl Watchers {
    /// Runs the watchers. If they panic, removes the feed, which would get no more updates, so that the next receive starts a new
    /// one.
    async fn run_until_panic(self: Arc<Self>) {
        let running = AssertUnwindSafe(Arc::clone(&self).run());
        if running.catch_unwind().await.is_err() {
            self.queues
                .feeds
                .lock()
                .remove(&Identity::of(&self.stream, &self.queue));
        }
    }

    async fn run(self: Arc<Self>) {
        tokio::select! {
            biased;
            () = self.queues.stopping.cancelled() => {}
            () = self.until_idle() => return,
            () = self.watch_shards() => {
                self.feed.change(|view| view.failure = Some(QueueError::NotFound));
            }
            () = self.watch_state() => {}
        }
        self.queues
            .feeds
            .lock()
            .remove(&Identity::of(&self.stream, &self.queue));
    }

    /// Removes the feed when it is idle. No receive waits that long.
    async fn until_idle(&self) {
        loop {
            let end = {
                let mut feeds = self.queues.feeds.lock();
                let end = self.feed.view.lock().last_receive + IDLE_MAX;
                if end <= Instant::now() {
                    feeds.remove(&Identity::of(&self.stream, &self.queue));
                    return;
                }
                end
            };
            sleep_until(end).await;
        }
    }

    /// The stream as the catalog has it now. `None` if the queue is deleted.
    fn current_stream(&self) -> Option<Arc<Stream>> {
        let snapshot = self.queues.catalog.snapshot();
        let (stream, queue) = snapshot.queue(self.queue.id)?;
        let is_same = Identity::of(stream, queue) == Identity::of(&self.stream, &self.queue);
        is_same.then(|| Arc::clone(stream))
    }

    /// Asks for the state of the queue, and tells the waiting receives whether that has failed.
    async fn describe(&self, detail: Detail) -> Result<Response, QueueError> {
        let described = self.describe_or_open(detail).await;
        let failure = described.as_ref().err().cloned();
        self.feed.change(|view| view.failure = failure);
        if let Ok(state) = &described {
            (self.moves)
                .send_if_modified(|known| std::mem::replace(known, state.moves) != state.moves);
        }
        described
    }

    async fn describe_or_open(&self, detail: Detail) -> Result<Response, QueueError> {
        let stream = self.current_stream().ok_or(QueueError::NotFound)?;
        let describe = || {
            self.queues
                .command(&stream, &self.queue, Command::describe(detail))
        };
        match describe().await {
            Err(failure @ QueueError::NotOpen(_)) => {
                self.feed.view.lock().failure.get_or_insert(failure);
                self.queues.open(&stream, &self.queue).await?;
                describe().await
            }
            described => described,
        }
    }

    /// Watches the shards, and starts again at intervals and after a move. Returns when the queue is deleted.
    async fn watch_shards(self: &Arc<Self>) {
        let mut moves = self.moves.subscribe();
        loop {
            tokio::select! {
                biased;
                () = self.follow_catalog() => return,
                _ = timeout(CURSORS_AGE_MAX, moves.changed()) => {}
            }
        }
    }

    /// Starts a watcher for each shard that may have new records. Returns when the queue is deleted.
    async fn follow_catalog(self: &Arc<Self>) {
        let cursors: BTreeMap<_, _> = loop {
            match self.describe(Detail::Cursors).await {
                Ok(state) => {
                    let reported = state.cursors.into_iter();
                    break reported
                        .map(|progress| (progress.shard, progress.cursor))
                        .collect();
                }
                Err(QueueError::NotFound) => return,
                Err(_) => sleep(RETRY_PAUSE).await,
            }
        };
        self.feed.view.lock().forget_shards();

        let mut versions = self.queues.catalog.subscribe();
        let mut tasks = JoinSet::new();
        while let Some(stream) = self.current_stream() {
            while tasks.try_join_next().is_some() {}
            self.start_watchers(&stream, &cursors, &mut tasks);
            drop(stream);
            sleep(ROUND_INTERVAL_MIN).await;
            if versions.changed().await.is_err() {
                return;
            }
        }
    }

    fn start_watchers(
        self: &Arc<Self>,
        stream: &Stream,
        cursors: &BTreeMap<u32, Cursor>,
        tasks: &mut JoinSet<()>,
    ) {
        let mut view = self.feed.view.lock();
        for shard in stream.shards.values() {
            let index = shard.id.index();
            if shard.status == ShardStatus::Creating || view.shards.contains_key(&index) {
                continue;
            }
            let cursor = cursors.get(&index).cloned().unwrap_or_default();
            if !cursor.is_drained() {
                let new = ShardView::of(cursor);
                tasks.spawn(Arc::clone(self).watch_shard(shard.id, Arc::clone(&new.changed)));
                view.shards.insert(index, new);
            }
        }
        view.shards.retain(|index, _| {
            ShardId::new(*index).is_ok_and(|id| stream.shards.contains_key(&id))
        });
    }

    /// Learns of records that become visible again because of a call to another gateway.
    async fn watch_state(&self) {
        loop {
            sleep(ROUND_INTERVAL_MIN).await;
            let round = async {
                let internal = self.queues.internal_stream().ok_or_else(not_open)?;
                let shard = state_shard(&internal, self.queue.id).ok_or_else(not_open)?;
                let end = with_deadline(self.queues.shards.high_watermark(&internal, shard)).await;
                self.describe(Detail::Counts).await?;
                self.wait_past(&internal, shard, end?.end_index).await;
                Ok::<_, QueueError>(())
            };
            if let Err(failure) = round.await {
                debug!(queue = %self.queue.name, %failure, "state of a queue not watched");
            }
        }
    }

    async fn wait_past(&self, stream: &Stream, shard: &Shard, end_index: u64) {
        let now = Instant::now();
        let leader = ReplicaSelector::from_replicas(&[], 0, 0, now);
        let shards = &self.queues.shards;
        let waiting = shards.wait_past(&leader, stream, shard, end_index, now + WAIT_MAX);
        waiting.await;
    }

    /// Keeps the watermark of a shard current, until its last record is delivered or the shard leaves the catalog.
    async fn watch_shard(self: Arc<Self>, id: ShardId, changed: Arc<Notify>) {
        let index = id.index();
        let mut last_end = None;
        while let Some(stream) = self.current_stream()
            && let Some(shard) = stream.shards.get(&id)
            && let Some(cursor) = self.with_shard(index, |view| view.cursor.clone())
        {
            let ShardEnd {
                watermark,
                end_index,
            } = match self.observe(&stream, shard, &cursor).await {
                Ok(observed) => observed,
                Err(failure) => {
                    debug!(queue = %self.queue.name, shard = %id, %failure, "shard not watched");
                    sleep(RETRY_PAUSE).await;
                    continue;
                }
            };
            self.feed.change(|view| view.set_watermark(watermark));

            // The shard is not asked again while the watermark has unclaimed records. A closed shard is asked again only if
            // its watermark is cleared.
            let is_cleared = |view: &ShardView| !view.has_watermark();
            let is_used_up = |view: &ShardView| view.is_used_up() && !watermark.is_closed;
            self.until(index, &changed, |view| is_cleared(view) || is_used_up(view))
                .await;

            let Some(end_index) = end_index else { continue };
            if last_end.replace(end_index) == Some(end_index) {
                // The last wait has ended although the log has not grown. The pause prevents a busy loop.
                let cleared = self.until(index, &changed, is_cleared);
                let _ = timeout(RETRY_PAUSE / 10, cleared).await;
            }
            tokio::select! {
                biased;
                () = self.until(index, &changed, is_cleared) => {}
                () = self.wait_past(&stream, shard, end_index) => {}
            }
        }
    }

    fn with_shard<T>(&self, index: u32, read: impl FnOnce(&ShardView) -> T) -> Option<T> {
        self.feed.view.lock().shards.get(&index).map(read)
    }

    /// Waits until the view of a shard fulfils `holds`, or is removed.
    async fn until(&self, index: u32, changed: &Notify, holds: impl Fn(&ShardView) -> bool) {
        while self.with_shard(index, &holds) == Some(false) {
            // The wait needs a timeout, because nothing wakes the watcher of an expired shard.
            let _ = timeout(IDLE_MAX, changed.notified()).await;
        }
    }

    /// Reads the end of a shard. Fails after a rewind, so that the caller starts again with the new cursor.
    async fn observe(
        &self,
        stream: &Stream,
        shard: &Shard,
        cursor: &Cursor,
    ) -> Result<ShardEnd, QueueError> {
        let _permit = self.requests.acquire().await;
        match self
            .queues
            .observe(stream, &self.queue, shard, cursor)
            .await?
        {
            Observed::End(end) => Ok(end),
            Observed::Rewound(cursor) => {
                let index = shard.id.index();
                self.feed.change(|view| {
                    view.clear_watermark(index);
                    view.shards
                        .entry(index)
                        .and_modify(|known| known.cursor = cursor);
                });
                Err(QueueError::Unavailable("the cursor was rewound".to_owned()))
            }
        }
    }
}
