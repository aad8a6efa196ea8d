//! Accounts for the failed records of a put, however it ends.

use std::sync::Arc;
use std::time::Duration;

use anabranch_domain::catalog::Stream;
use tokio::time::Instant;

use super::{Outcome, PutTracker};
use crate::services::Services;

/// A client that leaves sooner may only have met an ordinary election or reshard.
const ABANDONED_AFTER: Duration = Duration::from_secs(1);

pub(super) struct RunningPut<'a> {
    pub(super) services: &'a Services,
    /// As of the last attempt.
    pub(super) stream: Arc<Stream>,
    pub(super) tracker: PutTracker,
    pub(super) began: Instant,
}

impl RunningPut<'_> {
    pub(super) fn finish(mut self) -> Vec<Outcome> {
        self.note_failures();
        self.tracker.finish()
    }

    /// Ends a put whose stream was deleted, which is no failure of the server.
    pub(super) fn discard(mut self) {
        self.tracker.finish();
    }

    fn note_failures(&self) {
        let Self {
            services,
            stream,
            tracker,
            ..
        } = self;
        let Some(first) = tracker.unsuccessful().next() else {
            return;
        };
        let records = tracker.unsuccessful().count();
        services.metrics.streams.count_failed(&stream.name, records);

        // After a reshard, the error can be that of a parent. A child has a higher ID than its parents.
        let cause = tracker
            .errors()
            .iter()
            .rev()
            .filter_map(|(id, error)| Some((stream.shards.get(id)?, error)))
            .min_by_key(|(shard, _)| !shard.range.contains(first.hash_key));
        if let Some((shard, error)) = cause {
            services.failed_puts.note(stream, shard, records, error);
        }
    }
}

/// A client whose timeout is shorter than the put time limit disconnects, which drops the put between its retries.
impl Drop for RunningPut<'_> {
    fn drop(&mut self) {
        if !self.tracker.errors().is_empty() && self.began.elapsed() >= ABANDONED_AFTER {
            self.note_failures();
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use anabranch_domain::ShardId;
    use anabranch_domain::shard_state::AppendToken;
    use anabranch_shard_api::{AppendError, Attempt, PodAddresses};

    use super::*;
    use crate::fixture::{records, services, two_shards};
    use crate::routing::misrouted::Producer;
    use crate::routing::{attempt, divide};

    fn counted(services: &Services) -> u64 {
        let counters = services.metrics.streams.of(&two_shards().name);
        counters.put_failed.get()
    }

    /// One record is throttled, two have failed, and one is pending.
    async fn running(services: &Services, age: Duration) -> RunningPut<'_> {
        let shard = ShardId::FIRST;
        let mut tracker = PutTracker::new(records(4), Producer::Other, Vec::new(), None);
        tracker.set_outcome(0, Outcome::Throttled { shard });
        tracker.set_outcome(1, Outcome::StorageLow);
        tracker.set_outcome(2, Outcome::Failed);
        tracker.note_error(shard, &AppendError::NotActive);
        let began = Instant::now();
        tokio::time::advance(age).await;
        RunningPut {
            services,
            stream: Arc::new(two_shards()),
            tracker,
            began,
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_put_that_reaches_its_time_limit_is_counted() {
        let services = services(PodAddresses::Listed(Vec::new()));
        let stream = Arc::new(two_shards());
        let put = super::super::put(&services, None, Producer::Other, &stream, None, records(2));
        assert_eq!(put.await, Ok(vec![Outcome::Failed; 2]));
        assert_eq!(counted(&services), 2);
        let shard = stream.shards[&ShardId::FIRST].uid;
        assert_eq!(services.failed_puts.shards(), [shard].into());
    }

    /// No pod has an address, so the attempt itself writes nothing.
    #[tokio::test(start_paused = true)]
    async fn a_refused_attempt_keeps_its_token_only_after_an_unknown_outcome() {
        let services = services(PodAddresses::Listed(Vec::new()));
        let stream = two_shards();
        let token = AppendToken::from_bits(7);
        let held = BTreeSet::new();
        for (kind, expected) in [(Attempt::First, None), (Attempt::Repeated, Some(token))] {
            let mut tracker = PutTracker::new(records(1), Producer::Other, Vec::new(), None);
            let mut parts = Vec::new();
            divide(&stream, None, token, &held, &mut tracker, &mut parts);
            parts[0].attempt = kind;
            let unclear = attempt(&services, &stream, None, &mut tracker, parts).await;
            assert_eq!(unclear.first().map(|it| it.token), expected, "{kind:?}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn failed_records_are_counted_once_also_if_the_client_gives_up() {
        let services = services(PodAddresses::Listed(Vec::new()));
        drop(running(&services, Duration::ZERO).await);
        running(&services, ABANDONED_AFTER).await.discard();
        assert_eq!(counted(&services), 0);
        running(&services, ABANDONED_AFTER).await.finish();
        assert_eq!(counted(&services), 3);
        drop(running(&services, ABANDONED_AFTER).await);
        assert_eq!(counted(&services), 6);
    }
}
