//! Tells a caller in another process whether its long call still advances.

use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::time::Instant;

/// Between two requests to the bucket, a call reads or writes the volume for at most so long.
const PAUSE_MAX: Duration = Duration::from_mins(1);

/// The requests to the bucket that a pod makes for the operator. One that runs counts as progress, because it fails when it stalls.
#[derive(Debug, Default)]
pub struct Activity(Mutex<Requests>);

#[derive(Debug, Default)]
struct Requests {
    running: usize,
    last_end: Option<Instant>,
}

impl Activity {
    pub async fn during<T>(&self, request: impl Future<Output = T>) -> T {
        self.lock().running += 1;
        let _running = EndOnDrop(self);
        request.await
    }

    pub fn is_progressing(&self) -> bool {
        let requests = self.lock();
        requests.running > 0 || requests.last_end.is_some_and(|it| it.elapsed() < PAUSE_MAX)
    }

    fn lock(&self) -> MutexGuard<'_, Requests> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

struct EndOnDrop<'a>(&'a Activity);

impl Drop for EndOnDrop<'_> {
    fn drop(&mut self) {
        let mut requests = self.0.lock();
        requests.running -= 1;
        requests.last_end = Some(Instant::now());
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
}
