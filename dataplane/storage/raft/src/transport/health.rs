//! Tracks whether one pod is alive. It does no I/O: the caller passes the time.

use anabranch_domain::{ShardUid, Timestamp};
use tokio::time::Instant;

use super::SILENCE_MAX;
use crate::proto as pb;

#[derive(Debug)]
pub(super) struct Health {
    watched_since: Instant,
    last_message_at: Option<Instant>,
    /// Tracked separately from other messages, because a pod may still send requests while ours do not reach it.
    last_answer_at: Option<Instant>,
    status: Option<pb::PodStatus>,
    /// When the status came, or when the watch began.
    status_at: Instant,
}

impl Health {
    /// A pod without a message yet. It counts as alive for [`SILENCE_MAX`].
    pub(super) fn unknown(now: Instant) -> Self {
        Self {
            watched_since: now,
            last_message_at: None,
            last_answer_at: None,
            status: None,
            status_at: now,
        }
    }

    /// Records a message from the pod, which may contain its status.
    pub(super) fn record_message(&mut self, status: Option<pb::PodStatus>, now: Instant) {
        self.last_message_at = Some(now);
        if status.is_some() {
            self.status = status;
            self.status_at = now;
        }
    }

    /// Records a response to a request of this process.
    pub(super) fn record_answer(&mut self, now: Instant) {
        self.record_message(None, now);
        self.last_answer_at = Some(now);
    }

    /// Whether the pod has responded recently. False before its first response.
    pub(super) fn is_answering(&self, now: Instant) -> bool {
        self.last_answer_at
            .is_some_and(|at| now.saturating_duration_since(at) <= SILENCE_MAX)
    }

    /// The node id of its disk, once the pod has sent it.
    pub(super) fn node(&self) -> Option<u64> {
        self.status.as_ref().map(|status| status.node)
    }

    /// Whether the pod is alive, is not shutting down and has the disk `node`.
    pub(super) fn is_alive(&self, node: u64, now: Instant) -> bool {
        let last = self.last_message_at.unwrap_or(self.watched_since);
        let is_silent = now.saturating_duration_since(last) > SILENCE_MAX;
        let serves_node = |status: &pb::PodStatus| status.node == node && !status.is_leaving;
        !is_silent && self.status.as_ref().is_none_or(serves_node)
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

    /// False until the pod has sent its status.
    pub(super) fn knows_cold_ranges(&self) -> bool {
        self.status.as_ref().is_some_and(|it| it.knows_cold_ranges)
    }

    /// Whether the pod has reported that it cannot read its log of `shard`.
    pub(super) fn cannot_read(&self, shard: ShardUid) -> bool {
        let shard = shard.to_bytes();
        self.status
            .iter()
            .flat_map(|status| &status.unreadable)
            .any(|unreadable| unreadable[..] == shard)
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    fn status(node: u64, is_leaving: bool) -> pb::PodStatus {
        pb::PodStatus {
            node,
            incarnation: 1,
            is_leaving,
            unreadable: Vec::new(),
            ..pb::PodStatus::default()
        }
    }

    #[tokio::test]
    async fn a_pod_knows_cold_ranges_until_it_returns_with_an_earlier_release() {
        let now = Instant::now();
        let mut health = Health::unknown(now);
        assert!(!health.knows_cold_ranges(), "no message yet");
        for knows_cold_ranges in [false, true, false] {
            let status = pb::PodStatus {
                knows_cold_ranges,
                ..status(7, false)
            };
            health.record_message(Some(status), now);
            assert_eq!(health.knows_cold_ranges(), knows_cold_ranges);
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

    #[tokio::test]
    async fn a_pod_is_alive_until_it_is_silent_shuts_down_or_has_another_disk() {
        let start = Instant::now();
        let after = |ms| start + Duration::from_millis(ms);
        let mut health = Health::unknown(start);
        assert!(health.is_alive(7, after(1_000)), "no message yet");
        assert!(!health.is_alive(7, after(1_300)), "no message in time");
        health.record_message(Some(status(7, false)), after(2_000));
        assert!(health.is_alive(7, after(3_000)));
        assert!(!health.is_alive(8, after(2_001)), "another disk");
        health.record_message(None, after(4_000));
        assert!(health.is_alive(7, after(5_000)), "any message counts");
        health.record_message(Some(status(7, true)), after(5_000));
        assert!(
            !health.is_alive(7, after(5_001)),
            "the pod is shutting down"
        );
        health.record_message(Some(status(7, false)), after(6_000));
        assert!(health.is_alive(7, after(6_001)), "the pod is back");
        assert!(!health.is_alive(7, after(8_000)));
    }
}
