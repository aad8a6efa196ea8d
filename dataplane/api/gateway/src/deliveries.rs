//! Hands responses with records to their connections piece by piece, and ends those whose clients take nothing.

use std::collections::HashMap;
use std::convert::Infallible;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use anabranch_net::{Hangup, HeldUntilSent};
use anabranch_process::Holder;
use axum::body::Body;
use bytes::Bytes;
use futures_util::{Stream, StreamExt as _, stream};
use parking_lot::Mutex;
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep};
use tracing::info;

/// A client makes progress when it has taken this much.
const PIECE_BYTES: usize = 256 << 10;
/// How long a client may make no progress.
const STALL_MAX: Duration = Duration::from_mins(1);
/// The same while other clients wait for memory.
const STALL_MAX_IN_SHORTAGE: Duration = Duration::from_secs(1);
/// The shortest time between two looks at all responses.
const SWEEP_INTERVAL: Duration = Duration::from_millis(100);

/// The responses that are being sent.
#[derive(Debug, Default)]
pub(crate) struct Deliveries {
    /// By the address of the progress, which no other delivery has meanwhile.
    all: Arc<Mutex<HashMap<usize, Arc<Progress>>>>,
    swept_at: Mutex<Option<Instant>>,
}

#[derive(Debug)]
struct Progress {
    holder: Holder,
    /// Since when the connection has a piece that it has not sent.
    waiting_since: Mutex<Option<Instant>>,
    hangup: Hangup,
}

/// Lives as long as the body or one of its pieces.
struct Delivery {
    all: Arc<Mutex<HashMap<usize, Arc<Progress>>>>,
    progress: Arc<Progress>,
}

struct Sending<S> {
    frames: S,
    rest: Bytes,
    /// Closes when the connection drops the last piece.
    taken: Option<oneshot::Receiver<Infallible>>,
    delivery: Arc<Delivery>,
}

impl Deliveries {
    /// The body with `frames`, for the request of this task. It asks for a frame only after the client has taken the one before.
    pub(crate) fn body(
        &self,
        holder: Holder,
        frames: impl Stream<Item = io::Result<Bytes>> + Unpin + Send + 'static,
    ) -> Body {
        let progress = Arc::new(Progress {
            holder,
            waiting_since: Mutex::default(),
            hangup: Hangup::current(),
        });
        (self.all.lock()).insert(Arc::as_ptr(&progress).addr(), Arc::clone(&progress));
        let all = Arc::clone(&self.all);
        let sending = Sending {
            frames,
            rest: Bytes::new(),
            taken: None,
            delivery: Arc::new(Delivery { all, progress }),
        };
        Body::from_stream(stream::try_unfold(sending, Sending::next_piece))
    }

    /// Ends the responses that keep memory from other clients, if their holder `must_yield`.
    pub(crate) fn make_room(&self, must_yield: impl Fn(Holder) -> bool) {
        let mut swept_at = self.swept_at.lock();
        if swept_at.is_none_or(|at| at.elapsed() >= SWEEP_INTERVAL) {
            *swept_at = Some(Instant::now());
            self.end_stalled(STALL_MAX_IN_SHORTAGE, must_yield);
        }
    }

    pub(crate) async fn watch(&self) {
        loop {
            sleep(STALL_MAX / 12).await;
            self.end_stalled(STALL_MAX, |_| true);
        }
    }

    fn end_stalled(&self, stall_max: Duration, must_yield: impl Fn(Holder) -> bool) {
        let now = Instant::now();
        let mut responses = 0;
        for progress in self.all.lock().values() {
            let mut since = progress.waiting_since.lock();
            if let Some(since) = since.as_mut()
                && now - *since >= stall_max
                && must_yield(progress.holder)
            {
                // If its bytes are still there after the same time again, the connection is closed.
                *since = now;
                progress.hangup.hang_up();
                responses += 1;
            }
        }
        if responses > 0 {
            info!(responses, stalled_for = ?stall_max, "ended responses whose clients take nothing");
        }
    }
}

impl<S: Stream<Item = io::Result<Bytes>> + Unpin> Sending<S> {
    async fn next_piece(mut self) -> io::Result<Option<(Bytes, Self)>> {
        let waiting_since = &self.delivery.progress.waiting_since;
        if let Some(taken) = self.taken.take() {
            let Err(_) = taken.await;
            *waiting_since.lock() = None;
        }
        if self.rest.is_empty() {
            // Even an empty slice would keep the last frame in memory.
            self.rest = Bytes::new();
            match self.frames.next().await {
                Some(frame) => self.rest = frame?,
                None => return Ok(None),
            }
        }

        let piece = self.rest.split_to(PIECE_BYTES.min(self.rest.len()));
        let (held, taken) = oneshot::channel();
        self.taken = Some(taken);
        *waiting_since.lock() = Some(Instant::now());
        let piece = HeldUntilSent::new((held, Arc::clone(&self.delivery))).with(piece);
        Ok(Some((piece, self)))
    }
}

impl Drop for Delivery {
    fn drop(&mut self) {
        self.all.lock().remove(&Arc::as_ptr(&self.progress).addr());
    }
}
