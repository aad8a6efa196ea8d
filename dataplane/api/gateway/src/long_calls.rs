//! Runs the calls that compute for long or need much memory, such as searches, beside the threads that serve requests.
//!
//! **Invariant:** one user has at most half of the threads, and a bounded number of waiting calls.

use std::collections::HashMap;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::{Arc, mpsc};
use std::thread;
use std::time::Duration;

use anabranch_access::Caller;
use anabranch_wire::{ApiError, ErrorKind};
use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, oneshot};
use tokio::time::timeout;
use tracing::{Instrument as _, warn};

const THREADS: usize = 4;
const THREADS_PER_USER: u32 = 2;
/// A larger request needs much memory when it is decoded, so it counts for all threads of its user.
pub(crate) const SMALL_REQUEST_BYTES_MAX: usize = 16 << 10;
/// The waiting calls of a user. Their bodies hold a part of the budget that puts need, so each counts once for every unit of bytes.
const WAITING_UNITS: u32 = 64;
const UNIT_BYTES: usize = 128 << 10;
/// Shorter than the timeout of the command line.
const WAIT_MAX: Duration = Duration::from_secs(20);

type Job = Box<dyn FnOnce() + Send>;
/// The last thread is used first, because glibc keeps freed memory for the thread that used it. Tokio's blocking threads would
/// take turns, and each keep the memory of a call.
type IdleThreads = Arc<Mutex<Vec<mpsc::Sender<Job>>>>;

/// The threads for long calls. They start when they are first needed.
pub struct LongCalls {
    running: Arc<Semaphore>,
    shares: Mutex<HashMap<String, Arc<UserShare>>>,
    idle: IdleThreads,
}

struct UserShare {
    waiting: Semaphore,
    running: Arc<Semaphore>,
}

/// The right to use a thread. The thread holds it, because a computation goes on after its client has left.
struct Reservation {
    _share: Arc<UserShare>,
    _of_user: OwnedSemaphorePermit,
    _of_process: OwnedSemaphorePermit,
}

impl Default for LongCalls {
    fn default() -> Self {
        Self {
            running: Arc::new(Semaphore::new(THREADS)),
            shares: Mutex::default(),
            idle: Arc::default(),
        }
    }
}

impl LongCalls {
    /// Waits for a thread, and runs `call` on it. Dropping the result cancels `call` at its next wait.
    pub async fn run<T: Send + 'static>(
        &self,
        caller: &Caller,
        request_bytes: usize,
        call: impl Future<Output = Result<T, ApiError>> + Send + 'static,
    ) -> Result<T, ApiError> {
        let reserved = timeout(WAIT_MAX, self.reserve(caller, request_bytes)).await;
        let reservation = reserved.ok().flatten().ok_or_else(throttled)?;
        let last_used = self.idle.lock().pop();
        let thread = last_used.map_or_else(start_thread, Ok)?;

        let (mut respond, response) = oneshot::channel();
        let until_cancelled = async move {
            tokio::select! {
                biased;
                () = respond.closed() => {}
                result = call => drop(respond.send(result)),
            }
        }
        .in_current_span();
        // Timers, connections and spawned tasks stay with the runtime of the requests.
        let runtime = Handle::current();
        let idle = Arc::clone(&self.idle);
        let own_thread = thread.clone();
        let job = move || {
            // After a panic, the caller gets no response.
            let _ = catch_unwind(AssertUnwindSafe(|| runtime.block_on(until_cancelled)));
            idle.lock().push(own_thread);
            drop(reservation);
        };
        let failed = || ApiError::bare(ErrorKind::InternalFailure);
        thread.send(Box::new(job)).map_err(|_| failed())?;
        response.await.map_err(|_| failed())?
    }

    /// `None` if too many calls of the user wait already.
    async fn reserve(&self, caller: &Caller, request_bytes: usize) -> Option<Reservation> {
        let share = self.share_of(caller)?;
        let units = u32::try_from(request_bytes.div_ceil(UNIT_BYTES)).ok()?;
        let _waiting = share
            .waiting
            .try_acquire_many(units.clamp(1, WAITING_UNITS))
            .ok()?;
        let threads = if request_bytes > SMALL_REQUEST_BYTES_MAX {
            THREADS_PER_USER
        } else {
            1
        };
        let of_user = Arc::clone(&share.running).acquire_many_owned(threads).await;
        let of_process = Arc::clone(&self.running).acquire_many_owned(threads).await;
        Some(Reservation {
            _share: Arc::clone(&share),
            _of_user: of_user.ok()?,
            _of_process: of_process.ok()?,
        })
    }

    /// All sessions of a role have one share, because a client chooses their names.
    fn share_of(&self, caller: &Caller) -> Option<Arc<UserShare>> {
        let user_or_role = caller.arns().last()?.as_str().to_owned();
        let mut shares = self.shares.lock();
        shares.retain(|_, share| Arc::strong_count(share) > 1);
        let share = shares.entry(user_or_role).or_insert_with(|| {
            Arc::new(UserShare {
                waiting: Semaphore::new(WAITING_UNITS as usize),
                running: Arc::new(Semaphore::new(THREADS_PER_USER as usize)),
            })
        });
        Some(Arc::clone(share))
    }
}

/// The thread ends when its senders are dropped.
fn start_thread() -> Result<mpsc::Sender<Job>, ApiError> {
    let (sender, jobs) = mpsc::channel::<Job>();
    let work = move || {
        for job in jobs {
            job();
        }
    };
    if let Err(error) = thread::Builder::new()
        .name("long-call".to_owned())
        .spawn(work)
    {
        warn!(%error, "cannot start a thread for long calls");
        return Err(throttled());
    }
    Ok(sender)
}

fn throttled() -> ApiError {
    let message = "Rate exceeded: too many searches or large requests at the same time. Try again.";
    ApiError::new(ErrorKind::ThrottlingException, message)
}

#[cfg(test)]
mod tests {
    use std::future::{pending, ready};

    use futures_util::FutureExt as _;
    use futures_util::future::BoxFuture;

    use super::*;

    fn user(number: u8) -> Caller {
        Caller::root(format!("{number:012}").parse().expect("an account"))
    }

    /// A call that runs or waits until it is dropped.
    fn endless(
        calls: &LongCalls,
        caller: Caller,
        bytes: usize,
    ) -> BoxFuture<'_, Result<(), ApiError>> {
        let run = async move { calls.run(&caller, bytes, pending()).await };
        let mut call = tokio::task::unconstrained(run).boxed();
        assert_eq!((&mut call).now_or_never(), None);
        call
    }

    #[tokio::test]
    async fn a_user_with_too_many_calls_is_throttled_and_delays_no_other_user() {
        for (bytes, admitted) in [(0, 66), (4 << 20, 3)] {
            let calls = LongCalls::default();
            let of_sessions =
                |number| endless(&calls, user(1).in_session(&format!("s{number}")), bytes);
            let held: Vec<_> = (0..admitted).map(of_sessions).collect();
            assert_eq!(
                calls.run(&user(1), 0, ready(Ok(()))).now_or_never(),
                Some(Err(throttled()))
            );
            assert_eq!(calls.run(&user(2), bytes, ready(Ok(()))).await, Ok(()));
            drop(held);
            assert_eq!(calls.run(&user(1), bytes, ready(Ok(()))).await, Ok(()));
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_call_that_gets_no_thread_in_time_is_throttled() {
        let calls = LongCalls::default();
        let _held = [1, 2, 3, 4].map(|number| endless(&calls, user(number), 0));
        assert_eq!(endless(&calls, user(5), 0).await, Err(throttled()));
    }

    #[tokio::test]
    async fn a_computation_blocks_no_request_and_keeps_its_thread_after_its_client_has_left() {
        let calls = LongCalls::default();
        let caller = user(1);
        let (begin, has_begun) = oneshot::channel();
        let (_end, has_ended) = mpsc::channel::<()>();
        let computation = async move {
            begin.send(()).expect("the test waits");
            Ok(has_ended.recv())
        };
        tokio::select! {
            _ = calls.run(&caller, 0, computation) => panic!("the computation has no end yet"),
            _ = has_begun => {}
        }
        assert_eq!(calls.running.available_permits(), THREADS - 1);
    }

    #[tokio::test]
    async fn a_panic_costs_no_thread() {
        let calls = LongCalls::default();
        for _ in 0..=THREADS {
            let result = calls
                .run::<()>(&user(1), 0, async { panic!("a bug") })
                .await;
            assert_eq!(result, Err(ApiError::bare(ErrorKind::InternalFailure)));
        }
        assert_eq!(calls.run(&user(1), 0, ready(Ok(()))).await, Ok(()));
    }
}
