//! Receives a body, and fails when it stalls or trickles.

use std::time::Duration;

use bytes::Bytes;
use http_body::Body;
use http_body_util::BodyExt as _;
use tokio::time::{Instant, timeout_at};

/// A body shows progress each time this much has arrived. It is also the largest record of TLS, which a reader sees only as a whole.
pub const PROGRESS_BYTES: usize = 16 << 10;

#[derive(Debug, thiserror::Error)]
pub enum ReceiveError<E> {
    /// Only this many bytes have arrived within the limit.
    #[error("the body has stalled")]
    Stalled { bytes: usize },
    #[error(transparent)]
    Broken(E),
}

/// The deadline of one body, which moves on with each [`PROGRESS_BYTES`]. So a body of a bounded size always ends.
#[derive(Debug)]
pub struct StallTimer {
    limit: Duration,
    deadline: Instant,
    /// The bytes since the deadline was set.
    bytes: usize,
}

impl StallTimer {
    pub fn start(limit: Duration) -> Self {
        Self {
            limit,
            deadline: Instant::now() + limit,
            bytes: 0,
        }
    }

    /// The next piece of `body`, or `None` at its end. Trailers are an empty piece. A cancelled call loses nothing.
    pub async fn next_piece<B>(
        &mut self,
        body: &mut B,
    ) -> Result<Option<Bytes>, ReceiveError<B::Error>>
    where
        B: Body<Data = Bytes> + Unpin,
    {
        let piece = match timeout_at(self.deadline, body.frame()).await {
            Ok(Some(Ok(frame))) => frame.into_data().unwrap_or_default(),
            Ok(Some(Err(error))) => return Err(ReceiveError::Broken(error)),
            Ok(None) => return Ok(None),
            Err(_) => return Err(ReceiveError::Stalled { bytes: self.bytes }),
        };
        self.bytes += piece.len();
        if self.bytes >= PROGRESS_BYTES {
            *self = Self::start(self.limit);
        }
        Ok(Some(piece))
    }
}
