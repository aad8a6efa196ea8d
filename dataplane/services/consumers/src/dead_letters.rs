//! Counts the dead letters of pipes that wait for a person.

use std::time::Duration;

use anabranch_domain::Timestamp;
use anabranch_domain::catalog::{Snapshot, Stream};
use anabranch_pipe_api::dead_letters::Handled;
use anabranch_pipe_api::pipe_state::{
    HEALTH, PipeEntries, StoredDeadLetters, StoredDiscards, StoredPipeHealth,
};
use anabranch_wire::versioned_json::decode;

/// The dead letters of a pipe that are neither replayed, discarded nor expired.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct WaitingLetters {
    pub count: u64,
    /// How many of them are discarded records.
    pub discarded: u64,
    /// The time until the oldest one expires. `None` for a bucket, whose rules are not known.
    pub expires_in: Option<Duration>,
}

/// Which records a stream still has.
#[derive(Clone, Copy, Debug)]
pub struct Retention {
    pub period: Duration,
    /// Records that arrived earlier are gone. After a purge, this is less than `period` ago.
    pub removed_before: Timestamp,
}

impl Retention {
    pub fn of(stream: &Stream, now: Timestamp) -> Self {
        Self {
            period: Duration::from_hours(stream.retention_hours.into()),
            removed_before: stream.removed_before(now),
        }
    }
}

impl WaitingLetters {
    /// `None` if the pipe keeps no dead letters. `retention` gives that of a stream, if the stream exists.
    pub fn of(
        health: &StoredPipeHealth,
        handled: &Handled,
        retention: impl Fn(&str) -> Option<Retention>,
        now: Timestamp,
    ) -> Option<Self> {
        let stored = health.dead_letters.as_ref();
        let stored =
            stored.map(|it| Self::in_destination(it, handled.without_discards(), &retention, now));
        let discards = health.discards.as_ref();
        // The stream of a mirror is its target.
        let source = retention(&health.stream).filter(|_| health.mirror.is_none());
        let discards =
            discards.map(|it| Self::of_discards(it, &handled.of_discards(), source, now));
        stored
            .into_iter()
            .chain(discards)
            .reduce(|stored, discards| Self {
                count: stored.count + discards.count,
                discarded: discards.count,
                expires_in: stored
                    .expires_in
                    .into_iter()
                    .chain(discards.expires_in)
                    .min(),
            })
    }

    fn of_discards(
        stored: &StoredDiscards,
        handled: &Handled,
        source: Option<Retention>,
        now: Timestamp,
    ) -> Self {
        // A purged record counts like one whose expiry has come.
        let expired_until = source.map_or(now, |it| it.removed_before.plus(it.period));
        let expired_until = expired_until.as_millis().cast_signed();
        let now = now.as_millis().cast_signed();
        let count = stored.counts.without(handled, 0);
        // A paused pipe does not count again.
        if count == 0 || stored.last_expiry.is_some_and(|last| last < expired_until) {
            return Self::default();
        }
        let left = |first: i64| Duration::from_millis(first.max(now).abs_diff(now));
        Self {
            count,
            discarded: count,
            expires_in: stored.first_expiry.map(left),
        }
    }

    fn in_destination(
        stored: &StoredDeadLetters,
        mut handled: Handled,
        retention: impl Fn(&str) -> Option<Retention>,
        now: Timestamp,
    ) -> Self {
        let mut expires_in = None;
        if let Some(stream) = &stored.stream {
            let Some(retention) = retention(stream) else {
                return Self::default();
            };
            let horizon = now.minus(retention.period).as_millis().cast_signed();
            handled.expire_before(retention.removed_before.as_millis().cast_signed());
            let oldest = stored
                .written
                .oldest_without(&handled, stored.counted_since);
            expires_in = oldest.map(|time| Duration::from_millis(time.abs_diff(horizon)));
        }
        let count = stored.written.without(&handled, stored.counted_since);
        Self {
            count,
            discarded: 0,
            expires_in: expires_in.filter(|_| count > 0),
        }
    }

    /// Those of each pipe that keeps dead letters, with its name.
    pub(crate) fn all<'a>(
        entries: &'a PipeEntries,
        snapshot: &Snapshot,
        now: Timestamp,
    ) -> Vec<(&'a str, Self)> {
        let retention = |name: &str| Some(Retention::of(snapshot.streams.get(name)?, now));
        let pipes = entries.iter().filter_map(|(key, value)| {
            let pipe = key.strip_prefix(HEALTH)?;
            let health = decode(key, value).ok()?;
            let handled = Handled::of(pipe, entries).ok()?;
            Some((pipe, Self::of(&health, &handled, retention, now)?))
        });
        pipes.collect()
    }
}
