//! Limits the new appends that a gateway has in flight to one pod to what the pod completes within [`DELAY_TARGET`].
//!
//! More would time out and be sent again, until a slow pod receives only repetitions. The excess waits here, where it can still
//! be throttled, because the pod has seen nothing of it.
//!
//! Invariant: only a pod that keeps completing appends causes a throttle. A stalled disk or an election causes none.

use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::Semaphore;
use tokio::time::{Instant, timeout};

/// A third of the time after which a gateway sends an append again.
const DELAY_TARGET: Duration = Duration::from_millis(500);
const WAIT_MAX: Duration = Duration::from_secs(1);
/// Also the first limit, and the most that one message counts.
const LIMIT_MIN: u32 = 1 << 20;
const LIMIT_MAX: u32 = 256 << 20;

/// Why a message was not sent.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum NoRoom {
    /// The pod gets more than it completes.
    Overloaded,
    /// The pod has completed nothing for a while.
    Stalled,
}

#[derive(Debug)]
pub(crate) struct PodWindow {
    /// One permit for each byte.
    free: Semaphore,
    state: Mutex<State>,
}

#[derive(Debug)]
struct State {
    limit: u32,
    waiting_bytes: u64,
    completions: Option<Completions>,
    throttled_at: Option<Instant>,
}

/// The newest series of completed messages that has no pause of [`WAIT_MAX`].
#[derive(Debug, Clone, Copy)]
struct Completions {
    first: Instant,
    last: Instant,
}

impl State {
    fn has_completed_since(&self, since: Instant) -> bool {
        let is_steady =
            |series: Completions| series.first <= since && series.last.elapsed() < WAIT_MAX;
        self.completions.is_some_and(is_steady)
    }
}

impl PodWindow {
    pub(crate) fn new() -> Self {
        Self {
            free: Semaphore::new(LIMIT_MIN as usize),
            state: Mutex::new(State {
                limit: LIMIT_MIN,
                waiting_bytes: 0,
                completions: None,
                throttled_at: None,
            }),
        }
    }

    /// Waits for room, at most for [`WAIT_MAX`].
    pub(crate) async fn enter(&self, bytes: usize) -> Result<InFlight<'_>, NoRoom> {
        let bytes = u32::try_from(bytes).map_or(LIMIT_MIN, |bytes| bytes.min(LIMIT_MIN));
        match self.free.try_acquire_many(bytes) {
            Ok(permit) => permit.forget(),
            // Boxed, so that the future of a put stays small.
            Err(_) => Box::pin(self.wait(bytes)).await?,
        }
        Ok(InFlight {
            window: self,
            bytes,
            sent_at: Instant::now(),
        })
    }

    async fn wait(&self, bytes: u32) -> Result<(), NoRoom> {
        let began = Instant::now();
        let _waiting = {
            let mut state = self.state.lock();
            // Under a lasting overload, a longer queue only adds delay, and takes the memory that other streams need.
            let is_overloaded = state.throttled_at.is_some_and(|at| began - at < WAIT_MAX);
            if is_overloaded
                && state.waiting_bytes >= state.limit.into()
                && state.has_completed_since(began)
            {
                state.throttled_at = Some(began);
                return Err(NoRoom::Overloaded);
            }
            state.waiting_bytes += u64::from(bytes);
            Waiting {
                window: self,
                bytes,
            }
        };
        if let Ok(Ok(permit)) = timeout(WAIT_MAX, self.free.acquire_many(bytes)).await {
            permit.forget();
            return Ok(());
        }
        let mut state = self.state.lock();
        // The first completion comes after the first messages have begun to wait.
        if !state.has_completed_since(began + DELAY_TARGET) {
            return Err(NoRoom::Stalled);
        }
        state.throttled_at = Some(Instant::now());
        Err(NoRoom::Overloaded)
    }
}

/// Counts a message in `State::waiting_bytes` until it is dropped.
struct Waiting<'a> {
    window: &'a PodWindow,
    bytes: u32,
}

impl Drop for Waiting<'_> {
    fn drop(&mut self) {
        self.window.state.lock().waiting_bytes -= u64::from(self.bytes);
    }
}

/// The room of one message. Dropping it leaves the limit as it is.
#[derive(Debug)]
pub(crate) struct InFlight<'a> {
    window: &'a PodWindow,
    bytes: u32,
    sent_at: Instant,
}

impl InFlight<'_> {
    /// Adjusts the limit by the outcomes of the message's appends: in one round trip, by a factor of at most two.
    pub(crate) fn finish(mut self, appended: usize, unknown: usize) {
        let now = Instant::now();
        let mut state = self.window.state.lock();
        if appended > 0 {
            let running = state
                .completions
                .filter(|series| now - series.last < WAIT_MAX);
            state.completions = Some(Completions {
                first: running.map_or(now, |series| series.first),
                last: now,
            });
        }
        let observed = match (appended, unknown) {
            // Refusals return at once, and say nothing about the pod's speed.
            (0, 0) => return,
            (_, 0) => now - self.sent_at,
            // A few stalled shards have held the message up, and the others need room beside it.
            _ if unknown < appended => Duration::ZERO,
            _ => Duration::MAX,
        };
        let delay = observed.clamp(DELAY_TARGET / 2, DELAY_TARGET * 2);
        let scaled = u128::from(self.bytes) * DELAY_TARGET.as_micros() / delay.as_micros();
        let others = state.limit - self.bytes;
        let wanted = others + u32::try_from(scaled).unwrap_or(LIMIT_MIN);
        // A limit that is not used has not been tested.
        let is_used = self.window.free.available_permits() <= state.limit as usize / 2;
        state.limit = wanted.clamp(LIMIT_MIN, if is_used { LIMIT_MAX } else { state.limit });
        self.bytes = state.limit - others;
    }
}

impl Drop for InFlight<'_> {
    fn drop(&mut self) {
        self.window.free.add_permits(self.bytes as usize);
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use tokio::task::JoinSet;
    use tokio::time::{sleep, sleep_until};

    use super::*;

    const BYTES: usize = 256 << 10;
    /// After this, the gateway would send a message again.
    const TIMEOUT: Duration = Duration::from_millis(1_500);

    /// Works on one message at a time, and answers after a further latency.
    struct Pod {
        window: PodWindow,
        free_at: Mutex<Instant>,
        work: Duration,
        latency: Duration,
    }

    #[derive(Debug, Default)]
    struct Counts {
        completed: u32,
        timed_out: u32,
        throttled: u32,
        delay_max: Duration,
    }

    impl Pod {
        fn new(work_millis: u64, latency_millis: u64) -> Arc<Self> {
            Arc::new(Self {
                window: PodWindow::new(),
                free_at: Mutex::new(Instant::now()),
                work: Duration::from_millis(work_millis),
                latency: Duration::from_millis(latency_millis),
            })
        }

        /// Whether the message was completed in time, or `None` if it was throttled.
        async fn put(&self, stalled_shards: usize) -> Option<bool> {
            let in_flight = loop {
                match self.window.enter(BYTES).await {
                    Ok(in_flight) => break in_flight,
                    Err(NoRoom::Overloaded) => return None,
                    Err(NoRoom::Stalled) => {}
                }
            };
            let done_at = {
                let mut free_at = self.free_at.lock();
                *free_at = Instant::now().max(*free_at) + self.work;
                *free_at + self.latency
            };
            let is_in_time = timeout(TIMEOUT, sleep_until(done_at)).await.is_ok();
            let unknown = if is_in_time { stalled_shards } else { 10 };
            in_flight.finish(10 - unknown, unknown);
            Some(is_in_time)
        }

        async fn offer(self: &Arc<Self>, per_second: u32, secs: u32, stalled: usize) -> Counts {
            let mut puts = JoinSet::new();
            for _ in 0..per_second * secs {
                let pod = Arc::clone(self);
                let began = Instant::now();
                puts.spawn(async move { (pod.put(stalled).await, began.elapsed()) });
                sleep(Duration::from_secs(1) / per_second).await;
            }
            let mut counts = Counts::default();
            for (outcome, delay) in puts.join_all().await {
                counts.delay_max = counts.delay_max.max(delay);
                *match outcome {
                    Some(true) => &mut counts.completed,
                    Some(false) => &mut counts.timed_out,
                    None => &mut counts.throttled,
                } += 1;
            }
            counts
        }
    }

    #[tokio::test(start_paused = true)]
    async fn ten_times_the_capacity_keeps_the_throughput_and_nothing_times_out() {
        for capacity in [5, 20, 100] {
            let pod = Pod::new(u64::from(1_000 / capacity), 5);
            let counts = pod.offer(10 * capacity, 10, 0).await;
            assert!(counts.completed >= 10 * capacity, "{counts:?}");
            assert_eq!(counts.timed_out, 0);
            assert!(counts.delay_max <= WAIT_MAX + TIMEOUT, "{counts:?}");
            assert_eq!(pod.offer(capacity / 2, 5, 0).await.throttled, 0);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_stall_or_a_slow_disk_alone_throttles_nothing() {
        let pod = Pod::new(2, 5);
        pod.offer(40, 2, 0).await;
        *pod.free_at.lock() = Instant::now() + Duration::from_secs(3);
        assert_eq!(pod.offer(40, 6, 0).await.throttled, 0);
        assert_eq!(Pod::new(2, 150).offer(40, 10, 0).await.throttled, 0);
    }

    #[tokio::test(start_paused = true)]
    async fn a_stalled_shard_in_each_message_leaves_room_for_the_others() {
        let pod = Pod::new(2, 1_250);
        pod.offer(40, 10, 1).await;
        let counts = pod.offer(40, 10, 1).await;
        assert_eq!((counts.completed, counts.throttled), (400, 0));
    }

    #[tokio::test(start_paused = true)]
    async fn a_cancelled_put_gives_its_room_back() {
        let window = PodWindow::new();
        let first = window.enter(usize::MAX).await.expect("fits alone");
        assert!(timeout(DELAY_TARGET, window.enter(1)).await.is_err());
        drop(first);
        assert_eq!(window.state.lock().waiting_bytes, 0);
        assert_eq!(window.free.available_permits(), LIMIT_MIN as usize);
    }
}
