//! The client side of a multiplexed gRPC stream: batches requests, matches responses to them, and reconnects.

use std::collections::{BTreeMap, VecDeque};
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
/// A batch with this many requests takes no further call.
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
enum Call<Q, A> {
    One(Q, oneshot::Sender<Result<A, Status>>),
    All(Vec<Q>, mpsc::UnboundedSender<Vec<Indexed<A>>>),
}

/// A response, and the index of its request in a call with several.
#[derive(Debug)]
struct Indexed<A> {
    index: usize,
    response: A,
}

/// The caller that waits for the responses to consecutive requests.
#[derive(Debug)]
enum Responder<A> {
    One(oneshot::Sender<Result<A, Status>>),
    All {
        /// Holds at most one response for each request.
        caller: mpsc::UnboundedSender<Vec<Indexed<A>>>,
        requests: usize,
        unanswered: usize,
    },
}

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
        let queued = self.queue.send(Call::One(request, responder)).await;
        queued.map_err(|_| Status::cancelled("this process is shutting down"))?;
        response.await.unwrap_or_else(|_| Err(connection_lost()))
    }

    /// Like [`Self::call`] for each of `requests`, at the cost of one call. `on_response` gets each response as it arrives, with the
    /// index of its request. Returns when all are answered, or the stream has failed.
    pub async fn call_all(&self, requests: Vec<Q>, mut on_response: impl FnMut(usize, A)) {
        let (caller, mut responses) = mpsc::unbounded_channel();
        if requests.is_empty() || self.queue.send(Call::All(requests, caller)).await.is_err() {
            return;
        }
        while let Some(arrived) = responses.recv().await {
            for Indexed { index, response } in arrived {
                on_response(index, response);
            }
        }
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
        let mut unsent = VecDeque::new();
        in_flight.lock().register(first, &mut unsent);
        let batches = RequestBatches {
            in_flight: Arc::clone(&in_flight),
            queued_calls: Arc::clone(&queued_calls),
            unsent,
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
                    if let Call::One(_, caller) = call {
                        let _ = caller.send(Err(error.clone()));
                    }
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
    /// By the number of their first request: when the stream breaks, callers are notified in the order of their requests.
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
    /// Numbers the requests of `call` and adds them to `unsent`, unless the caller no longer waits.
    fn register<Q: NumberedRequest>(&mut self, call: Call<Q, A>, unsent: &mut VecDeque<Q>) {
        let earlier = unsent.len();
        let responder = match call {
            Call::One(request, caller) if !caller.is_closed() => {
                unsent.push_back(request);
                Responder::One(caller)
            }
            Call::All(requests, caller) if !caller.is_closed() => {
                let count = requests.len();
                unsent.extend(requests);
                Responder::All {
                    caller,
                    requests: count,
                    unanswered: count,
                }
            }
            Call::One(..) | Call::All(..) => return,
        };
        self.responders.insert(self.last_id + 1, responder);
        for request in unsent.range_mut(earlier..) {
            self.last_id += 1;
            request.set_id(self.last_id);
        }
    }

    fn complete(&mut self, batch: Vec<A>) {
        let mut responses = batch.into_iter().peekable();
        while let Some(id) = responses.peek().map(A::id) {
            let found = self.responders.range_mut(..=id).next_back();
            let Some((
                &first,
                Responder::All {
                    caller,
                    requests,
                    unanswered,
                },
            )) = found
            else {
                let answered = responses.next().zip(self.responders.remove(&id));
                if let Some((response, Responder::One(caller))) = answered {
                    let _ = caller.send(Ok(response));
                }
                continue;
            };
            let index_of = |response: &A| {
                let index = usize::try_from(response.id().checked_sub(first)?).ok()?;
                (index < *requests).then_some(index)
            };
            let mut arrived = Vec::with_capacity(responses.len().min(*unanswered));
            while let Some(index) = responses.peek().and_then(index_of) {
                arrived.extend(responses.next().map(|response| Indexed { index, response }));
            }
            if arrived.is_empty() {
                // No request has this number.
                responses.next();
                continue;
            }
            *unanswered = unanswered.saturating_sub(arrived.len());
            let _ = caller.send(arrived);
            if *unanswered == 0 {
                self.responders.remove(&first);
            }
        }
    }

    /// Stops the stream and fails all its calls.
    fn fail_all(&mut self, error: &Status) {
        self.is_closed = true;
        for responder in mem::take(&mut self.responders).into_values() {
            if let Responder::One(caller) = responder {
                let _ = caller.send(Err(error.clone()));
            }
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
    /// Numbered requests: those that the stream was opened for, or that did not fit into the last batch.
    unsent: VecDeque<Q>,
    gathering: Gathering,
}

impl<Q: NumberedRequest, A: NumberedResponse> Stream for RequestBatches<Q, A> {
    type Item = Vec<Q>;

    fn poll_next(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Vec<Q>>> {
        let batches = self.get_mut();
        let mut in_flight = batches.in_flight.lock();
        // A broken stream must leave queued requests to its successor.
        if in_flight.is_closed {
            return Poll::Ready(None);
        }
        let mut queued_calls = batches.queued_calls.lock();
        // A request on an idle stream does not wait.
        if batches.unsent.is_empty() && !in_flight.responders.is_empty() {
            ready!(batches.gathering.poll(queued_calls.len(), context));
        } else {
            batches.gathering.reset();
        }
        let mut batch = Vec::new();
        let mut bytes = 0;
        while bytes < BATCH_BYTES_ENOUGH {
            if let Some(request) = batches.unsent.pop_front() {
                bytes += request.encoded_len();
                batch.push(request);
                continue;
            }
            if batch.len() >= BATCH_REQUESTS_MAX {
                break;
            }
            match queued_calls.poll_recv(context) {
                Poll::Pending if batch.is_empty() => return Poll::Pending,
                Poll::Ready(None) if batch.is_empty() => return Poll::Ready(None),
                Poll::Pending | Poll::Ready(None) => break,
                Poll::Ready(Some(call)) => in_flight.register(call, &mut batches.unsent),
            }
            batch.reserve(batches.unsent.len());
        }
        Poll::Ready(Some(batch))
    }
}
