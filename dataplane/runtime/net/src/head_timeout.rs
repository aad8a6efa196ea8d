//! Enforces the time limit for the head (request line and headers) of an HTTP/1.1 request.
//!
//! hyper starts this limit as soon as the previous response is sent, so it would close a connection that waits in a
//! client's pool. This timer starts it with the first byte of the next request. A connection that has waited for longer
//! than the limit is closed only to make room for a new one.

use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::task::{Context, Poll};
use std::time::{Duration, Instant};

use hyper::rt::{Sleep, Timer};
use tokio::sync::watch;
use tokio::time::sleep;

/// Counts the completed reads of a connection.
#[derive(Debug, Clone, Default)]
pub(crate) struct Reads(Arc<AtomicU64>);

impl Reads {
    pub(crate) fn add(&self) {
        self.0.fetch_add(1, Ordering::Relaxed);
    }

    fn count(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }
}

/// The timer of one connection. hyper's HTTP/1.1 server uses its timer for nothing else.
#[derive(Debug)]
pub(crate) struct HeadTimer {
    reads: Reads,
    /// The number of accepted connections that wait for a slot.
    waiting: watch::Receiver<usize>,
    /// True for the first request, whose limit starts at once: its first bytes were already read to choose the protocol.
    is_first_request: AtomicBool,
}

impl HeadTimer {
    pub(crate) fn new(reads: Reads, waiting: watch::Receiver<usize>) -> Self {
        Self {
            reads,
            waiting,
            is_first_request: AtomicBool::new(true),
        }
    }
}

impl Timer for HeadTimer {
    fn sleep(&self, limit: Duration) -> Pin<Box<dyn Sleep>> {
        let has_begun = self.is_first_request.swap(false, Ordering::Relaxed);
        let reads = self.reads.clone();
        let mut waiting = self.waiting.clone();
        let before = reads.count();
        // Needs no waker: the task that reads the connection polls this after each read.
        let first_byte = poll_fn(move |_| {
            if has_begun || reads.count() != before {
                Poll::Ready(())
            } else {
                Poll::Pending
            }
        });
        Box::pin(HeadSleep(Box::pin(async move {
            let is_in_the_way = async {
                sleep(limit).await;
                // An error means that the listener is gone.
                let _ = waiting.wait_for(|&count| count > 0).await;
            };
            tokio::select! {
                biased;
                () = first_byte => sleep(limit).await,
                () = is_in_the_way => {}
            }
        })))
    }

    fn sleep_until(&self, deadline: Instant) -> Pin<Box<dyn Sleep>> {
        self.sleep(deadline.saturating_duration_since(self.now()))
    }

    fn now(&self) -> Instant {
        tokio::time::Instant::now().into_std()
    }
}

struct HeadSleep(Pin<Box<dyn Future<Output = ()> + Send + Sync>>);

impl Future for HeadSleep {
    type Output = ();

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<()> {
        self.0.as_mut().poll(context)
    }
}

impl Sleep for HeadSleep {}
