//! The client side of a multiplexed gRPC stream: batches requests, matches responses to them, and reconnects.

use std::collections::BTreeMap;
use std::future::poll_fn;
use std::mem;
use std::panic::AssertUnwindSafe;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use futures_util::stream::BoxStream;
use futures_util::{FutureExt as _, Stream, StreamExt as _};
use parking_lot::Mutex;
use tokio::sync::{mpsc, oneshot};
use tokio::task::yield_now;
use tokio::time::{sleep, timeout};
use tonic::Status;

use super::{NumberedRequest, NumberedResponse};

/// Bound of the call queue. Further callers wait in `call`.
const QUEUED_CALLS_MAX: usize = 1024;
/// Time limit for opening a stream. Both ends are in the same cluster.
const OPEN_TIMEOUT: Duration = Duration::from_secs(2);
/// A batch of at least this size takes no more requests.
const BATCH_BYTES_ENOUGH: usize = 2 << 20;
/// Requests in one batch.
const BATCH_REQUESTS_MAX: usize = 256;

/// Opens streams to one other process.
#[tonic::async_trait]
pub trait Transport: Send + Sync + 'static {
    type Request: NumberedRequest;
    type Response: NumberedResponse;

    /// Pause after a failed attempt to open a stream. Calls made meanwhile wait for the next attempt.
    const RECONNECT_BACKOFF: Duration;

    /// How often a batch may yield to other tasks, so that their requests join it. For callers that each make one request.
    const YIELDS_MAX: usize = 0;

    /// Opens a stream that sends `batches`. Returns the batches of responses.
    async fn open(
        &self,
        batches: RequestBatches<Self::Request, Self::Response>,
    ) -> Result<BoxStream<'static, Result<Vec<Self::Response>, Status>>, Status>;
}

/// Sends requests to one other process. The stream closes when the last clone is dropped.
#[derive(Debug)]
pub struct RpcClient<Q, A> {
    queue: mpsc::Sender<Call<Q, A>>,
}

impl<Q, A> Clone for RpcClient<Q, A> {
    fn clone(&self) -> Self {
        let queue = self.queue.clone();
        Self { queue }
    }
}

#[derive(Debug)]
struct Call<Q, A> {
    request: Q,
    responder: Responder<A>,
}

type Responder<A> = oneshot::Sender<Result<A, Status>>;

impl<Q: NumberedRequest, A: NumberedResponse> RpcClient<Q, A> {
    /// Sends requests over `transport`. The stream opens with the first request, and again after it broke.
    pub fn new(transport: impl Transport<Request = Q, Response = A>) -> Self {
        let (queue, queued_calls) = mpsc::channel(QUEUED_CALLS_MAX);
        tokio::spawn(run(transport, Arc::new(Mutex::new(queued_calls))));
        Self { queue }
    }

    /// Sends a request and waits for the response. Requests are sent in the order in which their calls were first
    /// polled. A call that is dropped before its request is sent sends nothing.
    ///
    /// # Errors
    ///
    /// The stream could not be opened, or broke before the response arrived. In the second case the other process
    /// may have executed the request.
    pub async fn call(&self, request: Q) -> Result<A, Status> {
        let (responder, response) = oneshot::channel();
        let queued = self.queue.send(Call { request, responder }).await;
        queued.map_err(|_| Status::cancelled("this process is shutting down"))?;
        response.await.unwrap_or_else(|_| Err(connection_lost()))
    }
}

fn connection_lost() -> Status {
    Status::unavailable("connection lost")
}

type CallQueue<Q, A> = Arc<Mutex<mpsc::Receiver<Call<Q, A>>>>;

/// Opens a stream when a call is queued, and again after each stream that ends. Returns when all clients are dropped.
async fn run<L: Transport>(transport: L, queued_calls: CallQueue<L::Request, L::Response>) {
    while let Some(first) = poll_fn(|context| queued_calls.lock().poll_recv(context)).await {
        let in_flight = Arc::new(Mutex::new(InFlight::default()));
        let batches = RequestBatches {
            in_flight: Arc::clone(&in_flight),
            queued_calls: Arc::clone(&queued_calls),
            next: in_flight.lock().register(first),
            gathering: Gathering::new(L::YIELDS_MAX),
        };
        let streaming = async {
            let opened = timeout(OPEN_TIMEOUT, transport.open(batches)).await;
            let responses =
                opened.map_err(|_| Status::deadline_exceeded("timed out connecting"))??;
            Ok(receive_responses(responses, &in_flight).await)
        };
        // The next stream shares only the queue with this one, so a panic costs only the calls that wait now.
        let ended = AssertUnwindSafe(streaming).catch_unwind().await;
        match ended.unwrap_or_else(|_| Err(Status::unavailable("the stream has panicked"))) {
            Ok(error) => in_flight.lock().fail_all(&error),
            Err(error) => {
                in_flight.lock().fail_all(&error);
                while let Ok(call) = queued_calls.lock().try_recv() {
                    let _ = call.responder.send(Err(error.clone()));
                }
                sleep(L::RECONNECT_BACKOFF).await;
            }
        }
    }
}

/// Hands responses to their callers until the stream ends. Returns why it ended.
async fn receive_responses<A: NumberedResponse>(
    mut responses: BoxStream<'static, Result<Vec<A>, Status>>,
    in_flight: &Mutex<InFlight<A>>,
) -> Status {
    loop {
        match responses.next().await {
            Some(Ok(batch)) => in_flight.lock().complete(batch),
            Some(Err(error)) => return error,
            None => return connection_lost(),
        }
    }
}

/// Requests of one stream that were sent and have no response yet.
#[derive(Debug)]
struct InFlight<A> {
    /// By request number: when the stream breaks, callers are notified in the order of their requests.
    responders: BTreeMap<u64, Responder<A>>,
    last_id: u64,
    is_closed: bool,
}

impl<A> Default for InFlight<A> {
    fn default() -> Self {
        Self {
            responders: BTreeMap::new(),
            last_id: 0,
            is_closed: false,
        }
    }
}

impl<A: NumberedResponse> InFlight<A> {
    /// Numbers a request. Returns `None` if the caller has given up.
    fn register<Q: NumberedRequest>(&mut self, call: Call<Q, A>) -> Option<Q> {
        if call.responder.is_closed() {
            return None;
        }
        let mut request = call.request;
        self.last_id += 1;
        request.set_id(self.last_id);
        self.responders.insert(self.last_id, call.responder);
        Some(request)
    }

    fn complete(&mut self, batch: Vec<A>) {
        for response in batch {
            if let Some(responder) = self.responders.remove(&response.id()) {
                let _ = responder.send(Ok(response));
            }
        }
    }

    /// Stops the stream and fails all its calls.
    fn fail_all(&mut self, error: &Status) {
        self.is_closed = true;
        for (_, responder) in mem::take(&mut self.responders) {
            let _ = responder.send(Err(error.clone()));
        }
    }
}

/// Delays a batch while requests keep joining it. A yield takes long only in a busy process, which then sends fewer and larger
/// batches.
#[derive(Debug)]
struct Gathering {
    yields_max: usize,
    yields: usize,
    /// The number of queued requests at the last yield.
    queued: usize,
}

impl Gathering {
    fn new(yields_max: usize) -> Self {
        Self {
            yields_max,
            yields: 0,
            queued: 0,
        }
    }

    /// Ready when the `queued` requests are to be sent.
    fn poll(&mut self, queued: usize, context: &mut Context<'_>) -> Poll<()> {
        if queued > self.queued && self.yields < self.yields_max {
            self.yields += 1;
            self.queued = queued;
            // Tokio wakes this task after it has polled the sockets and the other ready tasks.
            ready!(pin!(yield_now()).poll(context));
        }
        self.reset();
        Poll::Ready(())
    }

    fn reset(&mut self) {
        self.yields = 0;
        self.queued = 0;
    }
}

/// The batches of one stream. Each holds the requests that are queued when the connection can send.
#[derive(Debug)]
pub struct RequestBatches<Q, A> {
    in_flight: Arc<Mutex<InFlight<A>>>,
    queued_calls: CallQueue<Q, A>,
    /// The request that the stream was opened for.
    next: Option<Q>,
    gathering: Gathering,
}

impl<Q: NumberedRequest, A: NumberedResponse> Stream for RequestBatches<Q, A> {
    type Item = Vec<Q>;

    fn poll_next(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Vec<Q>>> {
        let batches = self.get_mut();
        let mut batch: Vec<_> = batches.next.take().into_iter().collect();
        let mut in_flight = batches.in_flight.lock();
        // A broken stream must leave queued requests to its successor.
        if in_flight.is_closed {
            return Poll::Ready(None);
        }
        let mut queued_calls = batches.queued_calls.lock();
        // A request on an idle stream does not wait.
        if batch.is_empty() && !in_flight.responders.is_empty() {
            ready!(batches.gathering.poll(queued_calls.len(), context));
        } else {
            batches.gathering.reset();
        }
        let mut bytes = batch.first().map_or(0, Q::encoded_len);
        while bytes < BATCH_BYTES_ENOUGH && batch.len() < BATCH_REQUESTS_MAX {
            let call = match queued_calls.poll_recv(context) {
                Poll::Pending if batch.is_empty() => return Poll::Pending,
                Poll::Ready(None) if batch.is_empty() => return Poll::Ready(None),
                Poll::Pending | Poll::Ready(None) => break,
                Poll::Ready(Some(call)) => call,
            };
            let request = in_flight.register(call);
            bytes += request.as_ref().map_or(0, Q::encoded_len);
            batch.extend(request);
        }
        Poll::Ready(Some(batch))
    }
}
