//! Pings one pod, to find out whether full-size messages reach it and come back.
//!
//! Pings share the connection of the entries. A late answer therefore means that the link is broken, or only that large entries
//! are ahead. A second connection tells these apart.

use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};
use std::time::Duration;

use anabranch_domain::PodName;
use tokio::time::{Instant, sleep, timeout};

use super::link::Purpose;
use super::{Link, Peer, Peers, PingSize};
use crate::values::proto::response::Answer;

/// Between the answer to a ping and the next ping.
const PING_INTERVAL: Duration = Duration::from_millis(250);
/// One of this many pings has full size, so that an idle link shows its fault before a leader needs it.
const FULL_SIZE_EVERY: u32 = 32;
/// Longer than the longest supported round trip.
const LATE_AFTER: Duration = Duration::from_millis(450);
/// The keep-alive of a dead connection ends a ping much sooner.
const PING_TIMEOUT: Duration = Duration::from_secs(30);

pub(super) struct Pinger {
    pub peers: Weak<Peers>,
    pub pod: PodName,
    pub peer: Arc<Peer>,
}

impl Pinger {
    /// Runs until the [`Peers`] are dropped, or no longer watch the pod.
    pub(super) async fn run(self) {
        for number in (1..=FULL_SIZE_EVERY).cycle() {
            let watched = self.peers.upgrade().and_then(|it| it.watched(&self.pod));
            if !watched.is_some_and(|peer| Arc::ptr_eq(&peer, &self.peer)) {
                return;
            }
            let is_wanted = self.peer.wants_full_ping.swap(false, Ordering::Relaxed);
            let size = if is_wanted || number == FULL_SIZE_EVERY {
                PingSize::Full
            } else {
                PingSize::Small
            };
            tokio::select! {
                biased;
                round_trip = self.ping(&self.peer.link, size) => {
                    self.peer.health.lock().record_ping(round_trip);
                }
                () = self.probe_while_late() => {}
            }
            sleep(PING_INTERVAL).await;
        }
    }

    /// Never returns. The connection is a new one, so it also shows whether the first could be replaced.
    async fn probe_while_late(&self) {
        sleep(LATE_AFTER).await;
        let link = Link::new(self.pod.clone(), self.peers.clone(), Purpose::Probe);
        loop {
            // The small ping ends the silence, which has a shorter limit than a slow link may need for the full one.
            if self.ping(&link, PingSize::Small).await.is_some()
                && let Some(round_trip) = self.ping(&link, PingSize::Full).await
            {
                self.peer.health.lock().record_probe(round_trip);
            }
            sleep(PING_INTERVAL).await;
        }
    }

    /// Returns the round trip, or `None` without an answer.
    async fn ping(&self, link: &Link, size: PingSize) -> Option<Duration> {
        let request = self.peers.upgrade()?.ping(&self.pod, size);
        let sent_at = Instant::now();
        let Ok(Ok(Answer::Pong(status))) = timeout(PING_TIMEOUT, link.call(request)).await else {
            return None;
        };
        let mut health = self.peer.health.lock();
        health.record_message(Some(status), Instant::now());
        Some(sent_at.elapsed())
    }
}
