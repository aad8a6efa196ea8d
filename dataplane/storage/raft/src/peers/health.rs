//! Judges whether work completes with one other pod. It does no I/O.
//!
//! Waits are counted in ticks of this process. A process that was paused or starved therefore does not blame the others.

use std::time::Duration;

use anabranch_domain::{ShardUid, Timestamp};
use bytes::Bytes;
use tokio::time::Instant;

use super::{PADDING, TICK};
use crate::values::proto as pb;

/// How long requests may stay without any answer, in either direction.
const UNANSWERED_MAX: Duration = Duration::from_secs(2);
/// A pod that sends nothing at all is given up sooner, after four ping intervals.
const SILENCE_MAX: Duration = Duration::from_millis(1_200);
/// How long a pod must work after a fault before a leadership is transferred to it.
const PROBATION: Duration = Duration::from_secs(10);

/// The gRPC library joins smaller batches up to this size, and they arrive together.
const BATCH_BYTES_MIN: usize = 32 << 10;

#[derive(Debug)]
pub(super) struct Health {
    silent_for: Duration,
    /// The time since the pod last answered this process.
    unanswered_for: Duration,
    /// The time since the pod last got an answer of this process, as far as it has told.
    unconfirmed_for: Duration,
    /// Like `unanswered_for`, but without the answers to probes.
    queued_for: Duration,
    /// The bytes of the largest batch since the end of the last ping, and of the largest during it. Older ones have arrived.
    largest_batch: usize,
    largest_earlier_batch: usize,
    has_answered: bool,
    probation_left: Duration,
    /// The duration of the last ping. Zero if it failed.
    pub round_trip: Duration,
    status: Option<pb::PodStatus>,
    /// When the status came, or when the watch began.
    status_at: Instant,
}

impl Health {
    /// A pod without a message yet. It counts as working until a limit has passed.
    pub(super) fn unknown(now: Instant) -> Self {
        Self {
            silent_for: Duration::ZERO,
            unanswered_for: Duration::ZERO,
            unconfirmed_for: Duration::ZERO,
            queued_for: Duration::ZERO,
            largest_batch: 0,
            largest_earlier_batch: 0,
            has_answered: false,
            probation_left: Duration::ZERO,
            round_trip: Duration::ZERO,
            status: None,
            status_at: now,
        }
    }

    pub(super) fn tick(&mut self) {
        self.silent_for += TICK;
        self.queued_for += TICK;
        self.unanswered_for += TICK;
        self.unconfirmed_for += TICK;
        self.probation_left = if self.is_stalled() || self.gives_way() {
            PROBATION
        } else {
            self.probation_left.saturating_sub(TICK)
        };
    }

    /// Records a message from the pod, which may contain its status.
    pub(super) fn record_message(&mut self, status: Option<pb::PodStatus>, now: Instant) {
        self.silent_for = Duration::ZERO;
        let Some(mut status) = status else {
            return;
        };
        if self.status.as_ref().map(|known| known.incarnation) != Some(status.incarnation) {
            // A new process is not to blame for the time in which none ran.
            *self = Self {
                has_answered: self.is_answering(),
                ..Self::unknown(now)
            };
        }
        // The padding would keep the whole batch of messages in memory.
        status.padding = Bytes::new();
        self.status = Some(status);
        self.status_at = now;
        self.unconfirmed_for = self.unconfirmed_for.min(self.reported_wait());
    }

    /// Records an answer on the connection of the entries.
    pub(super) fn record_answer(&mut self) {
        self.silent_for = Duration::ZERO;
        self.unanswered_for = Duration::ZERO;
        self.queued_for = Duration::ZERO;
        self.has_answered = true;
    }

    pub(super) fn record_batch(&mut self, bytes: usize) {
        self.largest_batch = self.largest_batch.max(bytes);
    }

    /// Records the end of a ping on the connection of the entries. `None`: it has failed.
    pub(super) fn record_ping(&mut self, round_trip: Option<Duration>) {
        self.round_trip = round_trip.unwrap_or_default();
        self.largest_earlier_batch = std::mem::take(&mut self.largest_batch);
    }

    /// Records a full-size ping on a second connection. It counts as an answer while half its speed, and the pod's disk, explain
    /// the wait on the first. Otherwise only that connection is dead, as after a firewall has lost its state.
    pub(super) fn record_probe(&mut self, round_trip: Duration) {
        let bytes = self.largest_batch.max(self.largest_earlier_batch) + BATCH_BYTES_MIN;
        let pings = u32::try_from(2 * bytes / PADDING.len()).unwrap_or(u32::MAX);
        if self.queued_for <= round_trip * pings + self.longest_disk_wait().unwrap_or_default() {
            self.unanswered_for = Duration::ZERO;
        }
    }

    pub(super) fn unanswered_for(&self) -> Duration {
        self.unanswered_for
    }

    /// How long the pod had waited for an answer of this process when it sent its status.
    fn reported_wait(&self) -> Duration {
        let millis = self.status.as_ref().map_or(0, |it| it.unanswered_ms);
        Duration::from_millis(millis.into())
    }

    /// Whether the requests of this process have had no answer for too long.
    pub(super) fn is_overdue(&self) -> bool {
        self.silent_for > SILENCE_MAX || self.unanswered_for > UNANSWERED_MAX
    }

    /// Whether the pod has responded recently. False before its first response.
    pub(super) fn is_answering(&self) -> bool {
        self.has_answered && !self.is_overdue()
    }

    /// Whether requests get no answers, in either direction. The pod's own report counts only for the time in which this process
    /// ran.
    fn is_stalled(&self) -> bool {
        self.is_overdue() || self.unconfirmed_for.min(self.reported_wait()) > UNANSWERED_MAX
    }

    /// Whether the pod has said that it shuts down, or that its disk is stalled.
    pub(super) fn gives_way(&self) -> bool {
        self.status.as_ref().is_some_and(|it| it.gives_way)
    }

    /// `None` until the pod has sent its status.
    pub(super) fn longest_disk_wait(&self) -> Option<Duration> {
        let millis = self.status.as_ref()?.longest_disk_wait_ms;
        Some(Duration::from_millis(millis.into()))
    }

    /// The node id of its disk, once the pod has sent it.
    pub(super) fn node(&self) -> Option<u64> {
        self.status.as_ref().map(|status| status.node)
    }

    /// Whether work completes with the pod, and it has the disk `node`.
    pub(super) fn is_working(&self, node: u64) -> bool {
        !self.is_stalled() && !self.gives_way() && self.node().is_none_or(|known| known == node)
    }

    /// Whether the pod has shown that it works, and has had no fault for [`PROBATION`].
    pub(super) fn is_proven(&self, node: u64) -> bool {
        self.is_working(node) && self.has_answered && self.probation_left.is_zero()
    }

    /// Whether the pod's status is recent, or may still come in time.
    pub(super) fn is_reporting(&self, now: Instant) -> bool {
        now.saturating_duration_since(self.status_at) <= SILENCE_MAX
    }

    /// What the pod's system clock shows now, if it has told.
    pub(super) fn system_time(&self, now: Instant) -> Option<Timestamp> {
        let told = Timestamp::from_millis(self.status.as_ref()?.system_time_ms?);
        Some(told.plus(now.saturating_duration_since(self.status_at)))
    }

    /// Whether the pod has reported that it cannot read its log of `shard`.
    pub(super) fn cannot_read(&self, shard: ShardUid) -> bool {
        let shard = shard.to_bytes();
        self.unreadable()
            .iter()
            .any(|unreadable| unreadable[..] == shard)
    }

    pub(super) fn unreadable(&self) -> &[Bytes] {
        self.status
            .as_ref()
            .map_or(&[], |status| &status.unreadable)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn status(node: u64, gives_way: bool) -> pb::PodStatus {
        pb::PodStatus {
            node,
            incarnation: 1,
            gives_way,
            unreadable: Vec::new(),
            ..pb::PodStatus::default()
        }
    }

    #[tokio::test]
    async fn a_pod_reports_unreadable_logs_until_they_are_readable() {
        let now = Instant::now();
        let [one, two] = [1, 2].map(ShardUid::from_bits);
        let mut health = Health::unknown(now);
        assert!(!health.cannot_read(one), "no message yet");
        let unreadable = vec![one.to_bytes().to_vec().into()];
        health.record_message(
            Some(pb::PodStatus {
                unreadable,
                ..status(7, false)
            }),
            now,
        );
        assert!(health.cannot_read(one) && !health.cannot_read(two));
        health.record_message(None, now);
        assert!(health.cannot_read(one));
        health.record_message(Some(status(7, false)), now);
        assert!(!health.cannot_read(one));
    }

    /// Lets `millis` pass, with `event` before each tick.
    fn pass(health: &mut Health, millis: u32, event: impl Fn(&mut Health)) {
        for _ in 0..millis / 100 {
            event(health);
            health.tick();
        }
    }

    fn ping(health: &mut Health) {
        health.record_message(Some(status(7, false)), Instant::now());
    }

    fn pong(health: &mut Health) {
        health.record_answer();
        ping(health);
    }

    /// The pod answers, but has long had no answer itself.
    fn complain(health: &mut Health) {
        let status = pb::PodStatus {
            unanswered_ms: 60_000,
            ..status(7, false)
        };
        health.record_answer();
        health.record_message(Some(status), Instant::now());
    }

    fn proven() -> Health {
        let mut health = Health::unknown(Instant::now());
        assert!(health.is_working(7) && !health.is_proven(7));
        pong(&mut health);
        assert!(health.is_proven(7));
        health
    }

    #[test]
    fn a_pod_does_not_work_if_it_is_silent_gives_way_or_has_another_disk() {
        let mut health = proven();
        assert!(!health.is_working(8));
        pass(&mut health, 1_200, |_| {});
        assert!(health.is_working(7));
        health.tick();
        assert!(!health.is_working(7));
        pong(&mut health);
        assert!(health.is_working(7));
        health.record_message(Some(status(7, true)), Instant::now());
        assert!(!health.is_working(7));
    }

    #[test]
    fn a_link_must_work_in_both_directions_and_then_pass_its_probation() {
        for one_way in [ping, complain] {
            let mut health = proven();
            pass(&mut health, 2_000, one_way);
            assert!(health.is_working(7));
            pass(&mut health, 100, one_way);
            assert!(!health.is_working(7));
            pass(&mut health, 9_900, pong);
            assert!(health.is_working(7) && !health.is_proven(7));
            pass(&mut health, 100, pong);
            assert!(health.is_proven(7));
        }
    }

    #[test]
    fn a_second_connection_tells_a_slow_link_from_a_dead_connection() {
        for (probe_ms, is_working) in [(100, true), (1, false)] {
            let mut health = proven();
            health.record_batch(1 << 20);
            health.record_ping(Some(Duration::from_millis(1)));
            pass(&mut health, 2_500, |health| {
                ping(health);
                health.record_probe(Duration::from_millis(probe_ms));
            });
            assert_eq!(health.is_working(7), is_working, "{probe_ms} ms");
        }
    }

    #[test]
    fn a_process_that_was_paused_does_not_blame_the_pod_that_waited_for_it() {
        let mut health = proven();
        pass(&mut health, 500, complain);
        assert!(health.is_proven(7));
    }

    #[test]
    fn a_restarted_pod_is_proven_by_its_first_answer() {
        let mut health = proven();
        pass(&mut health, 60_000, |_| {});
        let restarted = pb::PodStatus {
            incarnation: 2,
            ..status(7, false)
        };
        health.record_message(Some(restarted), Instant::now());
        assert!(health.is_working(7) && !health.is_proven(7));
        health.record_answer();
        assert!(health.is_proven(7));
    }
}
