//! Holds back the copies after an outage, until the pipes that the source has taken meanwhile stand by here.
//!
//! A site that returns still runs its pipes. If the records of the outage arrived before the news of the failover, those pipes would
//! deliver them a second time, and overwrite newer values in a target that both sites share.
//!
//! **Invariant:** a source that tells no positions, or tells them slowly, holds up the copy only once.

use std::time::Duration;

use tokio::sync::watch;
use tokio::time::{Instant, timeout};

/// How long a report of the source keeps the gate open.
const OPEN_FOR: Duration = Duration::from_secs(15);
/// Covers the timeout of a call that the outage has left without a response, and the next call.
const WAIT_MAX: Duration = Duration::from_secs(25);

/// The time at which the gate closes. `None` while no report is expected.
#[derive(Debug, Default)]
pub(crate) struct StandbyGate(watch::Sender<Option<Instant>>);

impl StandbyGate {
    pub(crate) fn close(&self) {
        self.0.send_replace(Some(Instant::now()));
    }

    pub(crate) fn open_until_next_report(&self) {
        self.0.send_replace(Some(Instant::now() + OPEN_FOR));
    }

    pub(crate) fn leave_open(&self) {
        self.0.send_replace(None);
    }

    pub(crate) fn is_closed(&self) -> bool {
        let closes_at = *self.0.borrow();
        closes_at.is_some_and(|time| time <= Instant::now())
    }

    pub(crate) async fn pass(&self) {
        let mut changes = self.0.subscribe();
        if self.is_closed() && timeout(WAIT_MAX, changes.changed()).await.is_err() {
            self.leave_open();
        }
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::sleep;

    use super::*;

    async fn seconds_to_pass(gate: &StandbyGate) -> u64 {
        let started = Instant::now();
        gate.pass().await;
        started.elapsed().as_secs()
    }

    #[tokio::test(start_paused = true)]
    async fn copies_wait_for_the_first_report_after_an_outage() {
        let gate = StandbyGate::default();
        gate.open_until_next_report();
        assert_eq!(seconds_to_pass(&gate).await, 0);

        sleep(OPEN_FOR).await;
        let report = async {
            sleep(Duration::from_secs(3)).await;
            gate.open_until_next_report();
        };
        let (waited, ()) = tokio::join!(seconds_to_pass(&gate), report);
        assert_eq!(waited, 3);
    }

    #[tokio::test(start_paused = true)]
    async fn copies_wait_only_once_for_a_report_that_never_comes() {
        let gate = StandbyGate::default();
        gate.close();
        assert_eq!(seconds_to_pass(&gate).await, WAIT_MAX.as_secs());
        sleep(OPEN_FOR).await;
        assert_eq!(seconds_to_pass(&gate).await, 0);
    }
}
