//! Serves the feed of one gateway: its small reads, and its waits at the ends of shards. See `docs/internals/reads.md`.
//!
//! **Invariant:** a request gets one response, and a waiting one holds no records. So a slow consumer, which asks for nothing, costs
//! the pod nothing.

use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::time::Duration;

use anabranch_net::rpc_stream::respond_to_at_most;
use anabranch_shard_api::proto::read_response::Outcome;
use anabranch_shard_api::proto::refused::Reason;
use anabranch_shard_api::{ReadFrom, proto as pb, refused};
use futures_util::stream::{self, BoxStream};
use futures_util::{FutureExt as _, StreamExt as _, TryStreamExt as _};
use prost::Message as _;
use tokio::time::timeout;
use tonic::{Status, Streaming};

use super::ShardServer;
use super::reads::{Carrier, outcome_of};

/// Several times the subscriptions of a gateway, because the wait of one that has ended stays until its time is over.
const REQUESTS_MAX: usize = 65_536;
/// No gateway waits longer for a read.
const READ_TIMEOUT: Duration = Duration::from_secs(10);
/// The gateway works on one message while the next is on its way.
const MESSAGE_BYTES_ENOUGH: usize = 256 << 10;
/// Longest wait of a request for new records. Shorter than the keep-alive of any proxy in between.
const WAIT_MAX: Duration = Duration::from_secs(30);

impl ShardServer {
    /// At shutdown, the gateway repeats its pending requests at other replicas.
    pub(super) fn serve_feed(
        &self,
        requests: Streaming<pb::FeedRequests>,
    ) -> BoxStream<'static, Result<pb::FeedResponses, Status>> {
        let server = Arc::new(self.clone());
        let requests = requests.map_ok(|batch| batch.requests);
        let responses = respond_to_at_most(REQUESTS_MAX, requests, move |request| {
            Arc::clone(&server).respond(request)
        });
        let messages = responses.map_ok(|ready| stream::iter(messages_of(ready)).map(Ok));
        let shutdown = self.shutdown.clone().cancelled_owned();
        messages.try_flatten().take_until(shutdown).boxed()
    }

    async fn respond(self: Arc<Self>, request: pb::FeedRequest) -> pb::FeedResponse {
        let read = request.read.unwrap_or_default();
        let wait = Duration::from_millis(request.wait_ms.into()).min(WAIT_MAX);
        // The gateway cannot cancel a request, and the failure of one must not end the stream.
        let serving = AssertUnwindSafe(self.wait_and_read(&read, wait)).catch_unwind();
        let failed = |text: &str| Some(Outcome::Refused(refused(Reason::Failed, text)));
        let outcome = match timeout(wait + READ_TIMEOUT, serving).await {
            Ok(Ok(Ok(outcome))) => outcome,
            Ok(Ok(Err(malformed))) => failed(malformed.message()),
            Ok(Err(_)) => failed("the read has panicked"),
            Err(_) => failed("the read did not complete in time"),
        };
        pb::FeedResponse {
            id: request.id,
            read: outcome.map(|outcome| pb::ReadResponse {
                outcome: Some(outcome),
            }),
        }
    }

    /// The large futures are boxed, so that a waiting request stays small.
    async fn wait_and_read(
        &self,
        read: &pb::ReadRequest,
        wait: Duration,
    ) -> Result<Option<Outcome>, Status> {
        let mut call = match Box::pin(self.begin_read(read)).await? {
            Ok(call) => call,
            Err(refusal) => return Ok(Some(refusal)),
        };
        // This future stands still while the gateway takes no responses, so it must not load a log that puts wait for.
        if call.handle.journal().high_watermark().is_none() {
            return Ok(None);
        }
        if let ReadFrom::Resume(from) = call.from
            && !wait.is_zero()
        {
            let advancing = async { call.handle.tail().await?.past(from.log_index).await };
            match timeout(wait, advancing).await {
                Ok(Ok(_)) if read.records_max > 0 => {}
                Ok(Ok(_)) | Err(_) => return Ok(None),
                Ok(Err(error)) => return Ok(Some(outcome_of(&error))),
            }
        }
        Ok(Box::pin(call.respond(read, Carrier::Feed)).await)
    }
}

/// Divides `responses` into messages. A large response has one to itself.
fn messages_of(responses: Vec<pb::FeedResponse>) -> Vec<pb::FeedResponses> {
    let mut messages: Vec<pb::FeedResponses> = Vec::new();
    let mut bytes = 0;
    for response in responses {
        let size = response.encoded_len();
        match messages.last_mut() {
            Some(last) if bytes + size <= MESSAGE_BYTES_ENOUGH => {
                bytes += size;
                last.responses.push(response);
            }
            _ => {
                bytes = size;
                let responses = vec![response];
                messages.push(pb::FeedResponses { responses });
            }
        }
    }
    messages
}
