//! Sends a body, and fails when the connection takes no more of it and no response begins.

use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::Bytes;
use http_body::{Body, Frame, SizeHint};
use tokio::sync::Notify;
use tokio::time::sleep;

/// An upload shows progress each time the connection takes this much.
const PIECE_BYTES: usize = 64 << 10;
/// Linux buffers up to this much of an upload, whose progress is then invisible.
const BUFFERED_BYTES_MAX: usize = 4 << 20;
/// That buffer may drain this slowly, in bytes a millisecond.
const DRAIN_RATE_MIN: usize = 100;

/// How long a body of `bytes` may still be on its way after the connection has taken all of it.
pub fn drain_time(bytes: usize) -> Duration {
    Duration::from_millis((bytes.min(BUFFERED_BYTES_MAX) / DRAIN_RATE_MIN) as u64)
}

/// The progress of one request.
#[derive(Debug, Default)]
pub struct UploadProgress(Arc<Notify>);

impl UploadProgress {
    /// Makes `body` report its progress.
    pub fn follow<B>(&self, body: B) -> Upload<B> {
        Upload {
            body,
            rest: Bytes::new(),
            progress: Arc::clone(&self.0),
        }
    }

    /// Awaits `sending`. Returns `None` if `limit` passes without progress.
    pub async fn unless_stalled<T>(
        &self,
        limit: Duration,
        sending: impl Future<Output = T>,
    ) -> Option<T> {
        let mut sending = pin!(sending);
        loop {
            tokio::select! {
                biased;
                done = &mut sending => return Some(done),
                () = self.0.notified() => {}
                () = sleep(limit) => return None,
            }
        }
    }
}

/// Hands a body to the connection in pieces, and reports each piece.
#[derive(Debug)]
pub struct Upload<B> {
    body: B,
    /// The unsent part of the last frame of `body`.
    rest: Bytes,
    progress: Arc<Notify>,
}

impl<B: Body<Data = Bytes> + Unpin> Body for Upload<B> {
    type Data = Bytes;
    type Error = B::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, B::Error>>> {
        while self.rest.is_empty() {
            match ready!(Pin::new(&mut self.body).poll_frame(context)) {
                Some(Ok(frame)) => self.rest = frame.into_data().unwrap_or_default(),
                end => return Poll::Ready(end),
            }
        }
        self.progress.notify_one();
        let len = self.rest.len().min(PIECE_BYTES);
        Poll::Ready(Some(Ok(Frame::data(self.rest.split_to(len)))))
    }

    fn is_end_stream(&self) -> bool {
        self.rest.is_empty() && self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        let unread = self.body.size_hint().exact();
        unread.map_or_else(SizeHint::new, |unread| {
            SizeHint::with_exact(unread + self.rest.len() as u64)
        })
    }
}

#[cfg(test)]
mod tests {
    use std::future::pending;

    use http_body_util::{BodyExt as _, Full};
    use tokio::time::Instant;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn an_upload_fails_only_when_it_stalls() {
        const PIECES: u32 = 100;
        const LIMIT: Duration = Duration::from_secs(20);
        let progress = UploadProgress::default();
        let body = Bytes::from(vec![0_u8; PIECES as usize * PIECE_BYTES]);
        let mut upload = progress.follow(Full::new(body));
        let pause = LIMIT / 2;
        let slow_link = async {
            while !upload.is_end_stream() {
                sleep(pause).await;
                upload.frame().await;
            }
            pending::<()>().await;
        };
        let began = Instant::now();
        assert_eq!(progress.unless_stalled(LIMIT, slow_link).await, None);
        assert_eq!(began.elapsed(), pause * PIECES + LIMIT);
    }
}
