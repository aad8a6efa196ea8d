//! Compares the state of a queue with its shards: counts the backlog, and forgets expired records.

use std::collections::BTreeMap;
use std::time::Duration;

use anabranch_domain::ShardId;
use anabranch_domain::Timestamp;
use anabranch_domain::catalog::{Queue, Shard, ShardStatus, Stream};
use anabranch_shard_api::{ReadFrom, Unread};
use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use tokio::time::Instant;

use crate::api::{Backlog, IN_FLIGHT_MAX, Limit, QueueError};
use crate::protocol::{Command, Detail, Response, ShardCursor, Take, Trim};
use crate::queues::{CONCURRENT_SHARDS, CachedBacklog, Queues, with_deadline};
use crate::watermarks::Observed;

/// A measurement that has asked more shards than this is reused for `BACKLOG_AGE_MAX`.
const UNCACHED_SHARDS_MAX: usize = 16;
/// A [`Backlog`] was measured at most this long ago.
pub const BACKLOG_AGE_MAX: Duration = Duration::from_secs(2);

/// The part of a backlog that only its shard knows.
struct ShardBacklog {
    /// The number of records after the cursor.
    undelivered: u64,
    /// The arrival of the oldest record that is neither acknowledged nor a dead letter.
    oldest_normal: Option<Timestamp>,
    /// Like `oldest_normal`, with dead letters.
    oldest: Option<Timestamp>,
}

/// A time by which a shard that the catalog lacks was closed. `None` if the shard is listed, or if nothing has replaced it.
fn closed_by(stream: &Stream, id: ShardId) -> Option<Timestamp> {
    let is_listed = |id: ShardId| stream.shards.contains_key(&id);
    if is_listed(id) {
        return None;
    }
    let later = || {
        let shards = stream.shards.values();
        shards.filter(move |shard| shard.id > id && shard.status != ShardStatus::Creating)
    };
    let opened = |shard: &Shard| shard.opened_at.unwrap_or(shard.created);
    if let Some(child) = later().find(|shard| shard.parents().any(|parent| parent == id)) {
        return Some(opened(child));
    }
    // The children are missing too, so one of the shards with a missing parent is a descendant.
    let orphans = later().filter(|shard| !shard.parents().all(is_listed));
    orphans.map(|shard| opened(shard)).max()
}

/// A shard that may have records that are not acknowledged.
struct Unfinished<'a> {
    shard: &'a Shard,
    progress: ShardCursor,
}

fn unfinished_shards<'a>(stream: &'a Stream, state: &Response) -> Vec<Unfinished<'a>> {
    let cursors: BTreeMap<_, _> = state
        .cursors
        .iter()
        .map(|progress| (progress.shard, progress))
        .collect();
    let mut unfinished = Vec::new();
    for shard in stream.shards.values() {
        let stored = cursors.get(&shard.id.index()).copied();
        let progress = stored.cloned().unwrap_or_default();
        let is_finished = progress.cursor.is_drained()
            && progress.first_kept.is_none()
            && progress.cursor.unverified.is_empty();
        if shard.status != ShardStatus::Creating && !is_finished {
            unfinished.push(Unfinished { shard, progress });
        }
    }
    unfinished
}

impl Queues {
    /// Measures the backlog. `None` while the queue is not open.
    pub async fn backlog(
        &self,
        stream: &Stream,
        queue: &Queue,
    ) -> Result<Option<Backlog>, QueueError> {
        if let Some(backlog) = self.cached_backlog(queue) {
            return Ok(Some(backlog));
        }
        let state = match self
            .command(stream, queue, Command::describe(Detail::Cursors))
            .await
        {
            Err(QueueError::NotOpen(_)) => return self.check_start_has_come(queue).map(|()| None),
            state => state?,
        };

        let requests: Vec<_> = unfinished_shards(stream, &state)
            .into_iter()
            .map(|unfinished| self.shard_backlog(stream, unfinished))
            .collect();
        let counts: Vec<ShardBacklog> = stream::iter(requests)
            .buffer_unordered(CONCURRENT_SHARDS)
            .try_collect()
            .await?;

        let oldest_normal = counts.iter().filter_map(|shard| shard.oldest_normal).min();
        let oldest = counts.iter().filter_map(|shard| shard.oldest).min();
        let limit = if state.is_full {
            Some(Limit::StateSize)
        } else {
            (state.normal.in_flight >= IN_FLIGHT_MAX).then_some(Limit::InFlight)
        };

        let now = self.clock.now();
        // Uses the absolute difference, so that a future time from a wrong clock does not count as recent all the while.
        let since = |millis| Duration::from_millis(now.as_millis().abs_diff(millis));
        let age = |arrival: Option<Timestamp>| now.saturating_since(arrival.unwrap_or(now));
        let retention = Duration::from_hours(stream.retention_hours.into());
        let backlog = Backlog {
            began: Timestamp::from_millis(state.began),
            visible: state.normal.visible
                + counts.iter().map(|shard| shard.undelivered).sum::<u64>(),
            in_flight: state.normal.in_flight,
            dead_visible: state.dead.visible,
            dead_in_flight: state.dead.in_flight,
            oldest_age: age(oldest_normal),
            expires_in: retention.saturating_sub(age(oldest)),
            expired: state.expired,
            since_expiry: state.last_expiry.map(since),
            last_receive: state.last_receive.map(Timestamp::from_millis),
            state_bytes: state.state_bytes,
            limit,
        };
        if counts.len() > UNCACHED_SHARDS_MAX {
            self.backlogs.lock().insert(
                queue.uid,
                CachedBacklog {
                    backlog,
                    measured_at: Instant::now(),
                },
            );
        }
        Ok(Some(backlog))
    }

    fn cached_backlog(&self, queue: &Queue) -> Option<Backlog> {
        let mut cache = self.backlogs.lock();
        cache.retain(|_, cached| cached.measured_at.elapsed() < BACKLOG_AGE_MAX);
        cache.get(&queue.uid).map(|cached| cached.backlog)
    }

    async fn shard_backlog(
        &self,
        stream: &Stream,
        unfinished: Unfinished<'_>,
    ) -> Result<ShardBacklog, QueueError> {
        let Unfinished { shard, progress } = unfinished;
        let unread_from = |ordinal| with_deadline(self.shards.unread(stream, shard, ordinal));
        let undelivered = if progress.cursor.is_drained() {
            Unread::default()
        } else {
            unread_from(progress.cursor.next).await?
        };
        let oldest_normal = match progress.first_normal {
            Some(first) => unread_from(first).await?.oldest_arrival,
            None => undelivered.oldest_arrival,
        };
        let oldest = match progress.first_kept {
            Some(first) if progress.first_kept != progress.first_normal => {
                unread_from(first).await?.oldest_arrival
            }
            _ => oldest_normal,
        };
        Ok(ShardBacklog {
            undelivered: undelivered.records,
            oldest_normal,
            oldest,
        })
    }

    /// Whether the catalog lacks a shard whose records are gone for good.
    ///
    /// Its absence alone is no evidence: the shard may be new, or a recovery may bring back its deleted object.
    pub(crate) fn has_expired(&self, stream: &Stream, index: u32) -> bool {
        let Ok(id) = ShardId::new(index) else {
            return false;
        };
        let retention = Duration::from_hours(stream.retention_hours.into());
        let is_old = closed_by(stream, id).is_some_and(|time| time < self.clock.horizon(retention));
        let mut skipped_by_restores = stream.lost_shards.iter();
        let is_lost = !stream.shards.contains_key(&id)
            && skipped_by_restores.any(|lost| (lost.start..lost.end).contains(&id));
        self.catalog.is_current() && stream.is_serving() && (is_old || is_lost)
    }

    /// Removes expired and purged records from the state. A shard that fails does not stop the others.
    pub async fn trim(&self, stream: &Stream, queue: &Queue) -> Result<(), QueueError> {
        let state = self
            .command(stream, queue, Command::describe(Detail::Cursors))
            .await?;
        let requests: Vec<_> = unfinished_shards(stream, &state)
            .into_iter()
            .map(|unfinished| self.needed_trim(stream, queue, unfinished))
            .collect();
        let mut trims: Vec<_> = stream::iter(requests)
            .buffer_unordered(CONCURRENT_SHARDS)
            .collect()
            .await;

        // Shards that have expired as a whole are no longer in the catalog.
        for progress in &state.cursors {
            let is_noted = progress.cursor.expired_at.is_some() && progress.first_kept.is_none();
            if !is_noted && self.has_expired(stream, progress.shard) {
                trims.push(Ok(Some(Trim {
                    shard: progress.shard,
                    first: None,
                    purged_end: 0,
                })));
            }
        }

        // The first failure is returned only after the other shards are trimmed.
        for trim in trims.iter().flatten().flatten() {
            let command = || self.command(stream, queue, Command::Trim(*trim));
            while command().await?.has_more {}
        }
        trims.into_iter().try_for_each(|result| result.map(drop))
    }

    /// The trim that the state needs for a shard. `None` if no record that the state knows has expired.
    async fn needed_trim(
        &self,
        stream: &Stream,
        queue: &Queue,
        unfinished: Unfinished<'_>,
    ) -> Result<Option<Trim>, QueueError> {
        let Unfinished { shard, progress } = unfinished;
        let cursor = &progress.cursor;
        let log = self.log_of(stream, shard);
        if let Some(rewind) = log.check_unverified(cursor).await? {
            self.rewind(stream, queue, shard, rewind).await?;
            return Ok(None);
        }

        // The state needs the end of a closed shard to know when the shard is drained, and to count its expired records. An
        // unmarked cursor needs its first mark.
        if (shard.status.is_closed() || cursor.end_mark().is_none())
            && !cursor.is_closed
            && let Observed::End(end) = self.observe(stream, queue, shard, cursor).await?
        {
            // A `Take` with a limit of zero only passes the watermark on.
            let take = Take {
                watermarks: vec![end.watermark],
                ..Take::default()
            };
            self.command(stream, queue, Command::Take(take)).await?;
        }

        let first = with_deadline(log.locate(ReadFrom::TrimHorizon)).await?;
        let is_needed = first > progress.first_kept.unwrap_or(cursor.next);
        // A queue without receives has no watcher, and its backlog must show the replacements of lost records too.
        if !is_needed && first != cursor.end {
            self.rewind_if_lost(stream, queue, shard, cursor).await?;
        }
        Ok(is_needed.then_some(Trim {
            shard: shard.id.index(),
            first: Some(first),
            purged_end: stream.purge_end(shard).map_or(0, |end| end.ordinal),
        }))
    }
}
