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
use crate::offers::Observed;
use crate::protocol::{Command, Response, ShardCursor, Take, Trim};
use crate::queues::{CONCURRENT_SHARDS, Queues, ask, lock};

/// A measurement that has asked more shards is kept for `CACHE_AGE_MAX`.
const UNCACHED_SHARDS_MAX: usize = 16;
const CACHE_AGE_MAX: Duration = Duration::from_secs(2);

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

/// The shards that may have records that are not acknowledged, with their cursors.
fn unfinished<'a>(stream: &'a Stream, state: &Response) -> Vec<(&'a Shard, ShardCursor)> {
    let cursors: BTreeMap<_, _> = state.cursors.iter().map(|it| (it.shard, *it)).collect();
    let shards = stream.shards.values();
    shards
        .filter(|it| it.status != ShardStatus::Creating)
        .map(|it| {
            (
                &**it,
                cursors.get(&it.id.index()).copied().unwrap_or_default(),
            )
        })
        .filter(|(_, it)| !it.cursor.is_drained() || it.first_kept.is_some())
        .collect()
}

impl Queues {
    /// Measures the backlog. `None` while the queue is not open.
    pub async fn backlog(
        &self,
        stream: &Stream,
        queue: &Queue,
    ) -> Result<Option<Backlog>, QueueError> {
        {
            let mut cache = lock(&self.backlogs);
            cache.retain(|_, (at, _)| at.elapsed() < CACHE_AGE_MAX);
            if let Some((_, backlog)) = cache.get(&queue.uid) {
                return Ok(Some(*backlog));
            }
        }
        let state = match self.command(stream, queue, Command::Describe(true)).await {
            Err(QueueError::NotOpen(_)) => return self.check_start_has_come(queue).map(|()| None),
            state => state?,
        };
        let shards = unfinished(stream, &state).into_iter();
        let counts: Vec<_> = shards
            .map(|(it, at)| self.shard_backlog(stream, it, at))
            .collect();
        let counts = stream::iter(counts).buffer_unordered(CONCURRENT_SHARDS);
        let counts: Vec<ShardBacklog> = counts.try_collect().await?;
        let oldest_normal = counts.iter().filter_map(|it| it.oldest_normal).min();
        let oldest = counts.iter().filter_map(|it| it.oldest).min();
        let limit = if state.is_full {
            Some(Limit::StateSize)
        } else {
            (state.normal.in_flight >= IN_FLIGHT_MAX).then_some(Limit::InFlight)
        };
        let now = self.clock.now();
        // A time in the future comes from a wrong clock, and must not count as recent until it has come.
        let since = |millis| Duration::from_millis(now.as_millis().abs_diff(millis));
        let age = |arrival: Option<Timestamp>| now.saturating_since(arrival.unwrap_or(now));
        let retention = Duration::from_hours(stream.retention_hours.into());
        let backlog = Backlog {
            began: Timestamp::from_millis(state.began),
            visible: state.normal.visible + counts.iter().map(|it| it.undelivered).sum::<u64>(),
            in_flight: state.normal.in_flight,
            dead_visible: state.dead.visible,
            dead_in_flight: state.dead.in_flight,
            oldest_age: age(oldest_normal),
            expires_in: retention.saturating_sub(age(oldest)),
            expired: state.expired,
            since_expiry: state.last_expiry.map(since),
            state_bytes: state.state_bytes,
            limit,
        };
        if counts.len() > UNCACHED_SHARDS_MAX {
            lock(&self.backlogs).insert(queue.uid, (Instant::now(), backlog));
        }
        Ok(Some(backlog))
    }

    async fn shard_backlog(
        &self,
        stream: &Stream,
        shard: &Shard,
        at: ShardCursor,
    ) -> Result<ShardBacklog, QueueError> {
        let unread_from = |ordinal| ask(self.shards.unread(stream, shard, ordinal));
        let undelivered = if at.cursor.is_drained() {
            Unread::default()
        } else {
            unread_from(at.cursor.next).await?
        };
        let oldest_normal = match at.first_normal {
            Some(first) => unread_from(first).await?.oldest_arrival,
            None => undelivered.oldest_arrival,
        };
        let oldest = match at.first_kept {
            Some(first) if at.first_kept != at.first_normal => {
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

    /// Removes expired records from the state. A shard that fails does not stop the others.
    pub(crate) async fn trim(&self, stream: &Stream, queue: &Queue) -> Result<(), QueueError> {
        let state = self.command(stream, queue, Command::Describe(true)).await?;
        let shards = unfinished(stream, &state).into_iter();
        let trims: Vec<_> = shards
            .map(|(it, at)| self.needed_trim(stream, queue, it, at))
            .collect();
        let trims = stream::iter(trims).buffer_unordered(CONCURRENT_SHARDS);
        let mut trims: Vec<_> = trims.collect().await;
        for at in &state.cursors {
            let is_noted = at.cursor.expired_at.is_some() && at.first_kept.is_none();
            if !is_noted && self.has_expired(stream, at.shard) {
                trims.push(Ok(Some(Trim {
                    shard: at.shard,
                    first: None,
                })));
            }
        }
        for trim in trims.iter().flatten().flatten() {
            let command = || self.command(stream, queue, Command::Trim(*trim));
            while command().await?.has_more {}
        }
        trims.into_iter().try_for_each(|it| it.map(drop))
    }

    async fn needed_trim(
        &self,
        stream: &Stream,
        queue: &Queue,
        shard: &Shard,
        at: ShardCursor,
    ) -> Result<Option<Trim>, QueueError> {
        // With its end, the state can count the records of a closed shard when it expires, and knows when it is drained.
        if shard.status.is_closed()
            && !at.cursor.is_closed
            && let Observed::Offer { offer, .. } =
                self.observe(stream, queue, shard, at.cursor).await?
        {
            let nothing = Take {
                offers: vec![offer],
                ..Take::default()
            };
            self.command(stream, queue, Command::Take(nothing)).await?;
        }
        let first = ask(self.shards.locate(stream, shard, ReadFrom::TrimHorizon)).await?;
        let is_needed = first.ordinal > at.first_kept.unwrap_or(at.cursor.next);
        Ok(is_needed.then_some(Trim {
            shard: shard.id.index(),
            first: Some(first.ordinal),
        }))
    }
}
