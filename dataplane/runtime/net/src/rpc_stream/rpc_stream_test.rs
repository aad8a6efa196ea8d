//! Client and server in one process, without a network.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures_util::future::join_all;
use futures_util::stream::{self, BoxStream};
use futures_util::{FutureExt as _, StreamExt as _};
use tokio::sync::{Semaphore, mpsc};
use tokio::time::{sleep, timeout};
use tonic::{Code, Status};

use super::{NumberedRequest, NumberedResponse, RequestBatches, RpcClient, Transport, respond_to};

/// Request and response.
#[derive(Clone, PartialEq, prost::Message)]
struct Message {
    #[prost(uint64, tag = "1")]
    id: u64,
    #[prost(string, tag = "2")]
    text: String,
}

impl NumberedRequest for Message {
    fn set_id(&mut self, id: u64) {
        self.id = id;
    }
}

impl NumberedResponse for Message {
    fn id(&self) -> u64 {
        self.id
    }
}

fn message(text: &str) -> Message {
    Message {
        id: 0,
        text: text.to_owned(),
    }
}

/// The texts of each batch sent.
type Sent = Arc<Mutex<Vec<Vec<String>>>>;

/// Echoes requests. Responds to "slow" after a second, breaks the stream at "break", and panics at "panic".
#[derive(Clone)]
struct Echo {
    sent: Sent,
    attempts: Arc<AtomicUsize>,
    /// The number of first attempts to open a stream that fail.
    failures: usize,
    /// Each stream takes one permit before it sends anything.
    send_permits: Arc<Semaphore>,
}

impl Default for Echo {
    fn default() -> Self {
        Self {
            sent: Sent::default(),
            attempts: Arc::default(),
            failures: 0,
            send_permits: Arc::new(Semaphore::new(100)),
        }
    }
}

impl Echo {
    fn sent(&self) -> Vec<Vec<String>> {
        self.sent.lock().expect("not poisoned").clone()
    }
}

#[tonic::async_trait]
impl Transport for Echo {
    type Request = Message;
    type Response = Message;

    const RECONNECT_BACKOFF: Duration = Duration::from_millis(100);
    const YIELDS_MAX: usize = 8;

    async fn open(
        &self,
        batches: RequestBatches<Message, Message>,
    ) -> Result<BoxStream<'static, Result<Vec<Message>, Status>>, Status> {
        if self.attempts.fetch_add(1, Ordering::Relaxed) < self.failures {
            return Err(Status::unimplemented("not yet"));
        }
        let permit = self.send_permits.acquire().await.expect("open");
        permit.forget();
        let sent = self.sent.clone();
        let batches = batches.map(move |batch| {
            let texts: Vec<_> = batch.iter().map(|message| message.text.clone()).collect();
            let is_broken = texts.iter().any(|text| text == "break");
            sent.lock().expect("not poisoned").push(texts);
            if is_broken {
                Err(Status::data_loss("it broke"))
            } else {
                Ok(batch)
            }
        });
        Ok(respond_to(batches, echo).boxed())
    }
}

async fn echo(message: Message) -> Message {
    assert_ne!(message.text, "panic");
    if message.text == "slow" {
        sleep(Duration::from_secs(1)).await;
    }
    message
}

#[tokio::test]
async fn queued_calls_share_a_batch_and_each_gets_its_own_response() {
    let transport = Echo::default();
    let client = RpcClient::new(transport.clone());
    let texts = ["a", "b", "c", "d"];
    let responses = join_all(texts.map(|text| client.call(message(text)))).await;
    for (response, text) in responses.into_iter().zip(texts) {
        assert_eq!(response.expect("answered").text, text);
    }
    assert_eq!(transport.sent(), [texts]);
}

#[tokio::test(start_paused = true)]
async fn a_slow_request_of_a_call_delays_no_other_response() {
    let transport = Echo::default();
    let client = RpcClient::new(transport.clone());
    let started = tokio::time::Instant::now();
    let mut arrived = Vec::new();
    let all = client.call_all(["a", "slow", "b"].map(message).into(), |index, response| {
        arrived.push((index, response.text, started.elapsed().as_secs()));
    });
    let (before, (), after) =
        tokio::join!(client.call(message("x")), all, client.call(message("y")));
    assert_eq!(before.expect("answered").text, "x");
    assert_eq!(after.expect("answered").text, "y");
    let expected = [(0, "a", 0), (2, "b", 0), (1, "slow", 1)];
    assert_eq!(
        arrived,
        expected.map(|(index, text, at)| (index, text.to_owned(), at))
    );
    assert_eq!(transport.sent(), [["x", "a", "slow", "b", "y"]]);
}

#[tokio::test]
async fn a_large_call_is_sent_in_several_batches() {
    let transport = Echo::default();
    let client = RpcClient::new(transport.clone());
    let requests = vec![message(&"x".repeat(1 << 20)); 5];
    let mut indexes = Vec::new();
    client
        .call_all(requests, |index, _| indexes.push(index))
        .await;
    assert_eq!(indexes, [0, 1, 2, 3, 4]);
    assert!(transport.sent().iter().map(Vec::len).eq([2, 2, 1]));
}

#[tokio::test]
async fn a_call_with_several_requests_ends_when_the_stream_breaks() {
    let client = RpcClient::new(Echo::default());
    let requests = ["slow", "break"].map(message).into();
    let mut answered = 0;
    client.call_all(requests, |_, _| answered += 1).await;
    assert_eq!(answered, 0);
    assert!(client.call(message("next")).await.is_ok());
}

/// Leaves the batches of its stream to the test, and never responds.
struct Silent(mpsc::UnboundedSender<RequestBatches<Message, Message>>);

#[tonic::async_trait]
impl Transport for Silent {
    type Request = Message;
    type Response = Message;

    const RECONNECT_BACKOFF: Duration = Duration::ZERO;
    const YIELDS_MAX: usize = 3;

    async fn open(
        &self,
        batches: RequestBatches<Message, Message>,
    ) -> Result<BoxStream<'static, Result<Vec<Message>, Status>>, Status> {
        self.0.send(batches).expect("the test waits");
        Ok(stream::pending().boxed())
    }
}

#[tokio::test]
async fn a_batch_of_a_busy_stream_waits_for_a_limited_number_of_further_calls() {
    let (opened, mut streams) = mpsc::unbounded_channel();
    let client = RpcClient::new(Silent(opened));
    let mut calls = Vec::new();
    let mut start_call = || {
        let mut call = Box::pin(client.call(message("a")));
        assert!(call.as_mut().now_or_never().is_none());
        calls.push(call);
    };
    start_call();
    let mut batches = streams.recv().await.expect("opened");
    let mut poll_batch = || batches.next().now_or_never().flatten().map(|it| it.len());
    assert_eq!(poll_batch(), Some(1), "the stream was idle");

    start_call();
    assert_eq!(poll_batch(), None);
    assert_eq!(poll_batch(), Some(1), "no call has joined");

    for _ in 0..Silent::YIELDS_MAX {
        start_call();
        assert_eq!(poll_batch(), None);
    }
    start_call();
    assert_eq!(poll_batch(), Some(Silent::YIELDS_MAX + 1));
}

#[tokio::test]
async fn a_large_batch_takes_no_more_requests() {
    let transport = Echo::default();
    let client = RpcClient::new(transport.clone());
    let large = "x".repeat(3 << 19);
    let responses = join_all([0; 3].map(|_| client.call(message(&large)))).await;
    assert!(responses.iter().all(Result::is_ok));
    let lengths: Vec<_> = transport.sent().iter().map(Vec::len).collect();
    assert_eq!(lengths, [2, 1]);
}

#[tokio::test(start_paused = true)]
async fn a_slow_request_does_not_delay_others() {
    let client = RpcClient::new(Echo::default());
    let slow = tokio::spawn({
        let client = client.clone();
        async move { client.call(message("slow")).await }
    });
    tokio::task::yield_now().await;
    let quick = timeout(Duration::from_millis(10), client.call(message("quick"))).await;
    assert_eq!(quick.expect("soon").expect("answered").text, "quick");
    assert!(!slow.is_finished());
    let slow = slow.await.expect("no panic");
    assert_eq!(slow.expect("answered").text, "slow");
}

#[tokio::test(start_paused = true)]
async fn a_broken_stream_fails_pending_calls_and_the_next_call_opens_another() {
    let transport = Echo::default();
    let client = RpcClient::new(transport.clone());
    let (slow, broken) = tokio::join!(client.call(message("slow")), async {
        sleep(Duration::from_millis(1)).await;
        client.call(message("break")).await
    });
    for lost in [slow, broken] {
        assert_eq!(lost.expect_err("lost").code(), Code::Unavailable);
    }
    let next = client.call(message("next")).await;
    assert_eq!(next.expect("answered").text, "next");
    assert_eq!(transport.attempts.load(Ordering::Relaxed), 2);
    assert_eq!(transport.sent(), [["slow"], ["break"], ["next"]]);
}

#[tokio::test(start_paused = true)]
async fn a_failed_attempt_to_open_a_stream_fails_all_queued_calls() {
    let transport = Echo {
        failures: 1,
        ..Echo::default()
    };
    let client = RpcClient::new(transport.clone());
    let responses = join_all(["a", "b"].map(|text| client.call(message(text)))).await;
    for lost in responses {
        assert_eq!(lost.expect_err("lost").code(), Code::Unimplemented);
    }
    assert_eq!(transport.sent(), Vec::<Vec<String>>::new());
    let next = client.call(message("c")).await;
    assert_eq!(next.expect("answered").text, "c");
    assert_eq!(transport.sent(), [["c"]]);
}

#[tokio::test(start_paused = true)]
async fn a_call_dropped_before_it_is_sent_sends_nothing() {
    let transport = Echo {
        send_permits: Arc::new(Semaphore::new(0)),
        ..Echo::default()
    };
    let client = RpcClient::new(transport.clone());
    let (first, given_up, last) = tokio::join!(
        client.call(message("first")),
        timeout(Duration::from_millis(5), client.call(message("given up"))),
        async {
            sleep(Duration::from_millis(10)).await;
            transport.send_permits.add_permits(1);
            client.call(message("last")).await
        },
    );
    assert!(given_up.is_err());
    assert!(first.is_ok() && last.is_ok(), "{first:?} {last:?}");
    assert_eq!(transport.sent().concat(), ["first", "last"]);
}

#[tokio::test(start_paused = true)]
async fn pending_requests_are_answered_after_the_last_request() {
    let requests = stream::iter([Ok(vec![message("slow"), message("quick")])]);
    let responses = respond_to(requests, echo).map(|batch| batch.expect("responses"));
    let responses: Vec<_> = responses.collect().await;
    assert_eq!(responses, [[message("quick")], [message("slow")]]);
    // The client has gone.
    let requests = stream::iter([Ok(vec![message("slow")]), Err(Status::cancelled("gone"))]);
    assert_eq!(respond_to(requests, echo).count().await, 0);
}

#[tokio::test(start_paused = true)]
async fn a_panic_fails_its_calls_and_the_next_call_gets_a_new_stream() {
    let client = RpcClient::new(Echo::default());
    let failed = client.call(message("panic")).await;
    assert_eq!(failed.expect_err("no response").code(), Code::Unavailable);
    assert_eq!(client.call(message("a")).await.expect("answered").text, "a");
}
