//! Tracks whether a pod's long uploads and replays still advance. The operator asks for that while it waits for them.

use std::collections::BTreeMap;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

/// Between two requests to the bucket, a call reads or writes the volume for at most this long.
const PAUSE_MAX: Duration = Duration::from_mins(1);

/// The requests to the bucket that a pod makes for the operator. A running request counts as progress, because it fails when it stalls.
#[derive(Debug, Default)]
pub struct Activity(Mutex<BTreeMap<Call, Requests>>);

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Call {
    /// Replays wait for each other, so they share their progress.
    Replay,
    Tails {
        round: u64,
    },
}

#[derive(Debug, Default)]
struct Requests {
    running: usize,
    last_end: Option<Instant>,
}

impl Requests {
    fn is_progressing(&self) -> bool {
        self.running > 0 || self.last_end.is_some_and(|end| end.elapsed() < PAUSE_MAX)
    }
}

impl Activity {
    /// Awaits a request of a replay, and counts it as progress.
    pub async fn during<T>(&self, request: impl Future<Output = T>) -> T {
        let _running = self.begin(Call::Replay);
        request.await
    }

    pub(crate) async fn during_tail<T>(&self, round: u64, request: impl Future<Output = T>) -> T {
        let _running = self.begin(Call::Tails { round });
        request.await
    }

    /// Whether any call advances.
    pub fn is_progressing(&self) -> bool {
        self.0.lock().values().any(Requests::is_progressing)
    }

    pub fn are_tails_progressing(&self, round: u64) -> bool {
        let calls = self.0.lock();
        let requests = calls.get(&Call::Tails { round });
        requests.is_some_and(Requests::is_progressing)
    }

    fn begin(&self, call: Call) -> EndOnDrop<'_> {
        let mut calls = self.0.lock();
        calls.retain(|_, requests| requests.is_progressing());
        calls.entry(call).or_default().running += 1;
        EndOnDrop {
            activity: self,
            call,
        }
    }
}

/// Marks a request as running until it is dropped.
struct EndOnDrop<'a> {
    activity: &'a Activity,
    call: Call,
}

impl Drop for EndOnDrop<'_> {
    fn drop(&mut self) {
        if let Some(requests) = self.activity.0.lock().get_mut(&self.call) {
            requests.running -= 1;
            requests.last_end = Some(Instant::now());
        }
    }
}

#[cfg(test)]
mod tests {
    use std::future::pending;

    use tokio::time::{sleep, timeout};

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_request_counts_while_it_runs_and_shortly_after_it_is_dropped() {
        let activity = Activity::default();
        assert!(!activity.is_progressing());
        let request = timeout(PAUSE_MAX * 10, activity.during(pending::<()>()));
        let asking = async {
            sleep(PAUSE_MAX * 9).await;
            activity.is_progressing()
        };
        assert!(tokio::join!(request, asking).1);
        assert!(activity.is_progressing());
        sleep(PAUSE_MAX).await;
        assert!(!activity.is_progressing());
    }

    #[tokio::test(start_paused = true)]
    async fn only_their_own_requests_are_progress_of_the_tails_of_a_round() {
        let activity = Activity::default();
        activity.during(async {}).await;
        activity.during_tail(6, async {}).await;
        assert!(activity.is_progressing() && !activity.are_tails_progressing(7));
        sleep(PAUSE_MAX).await;
        activity.during_tail(7, async {}).await;
        assert!(activity.is_progressing() && activity.are_tails_progressing(7));
        assert_eq!(activity.0.lock().len(), 1);
    }
}
