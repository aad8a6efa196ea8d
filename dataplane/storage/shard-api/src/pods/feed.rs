//! Reads from one pod over its *feed*: one stream for all polls and subscriptions of this process.
//!
//! A request is a position and a credit of bytes. The pod answers at once, or when its log has advanced. Requests and answers
//! that are ready together share a message. See `docs/internals/reads.md`.
//!
//! **Invariant:** the feed carries only small batches, so no reader holds up another. A larger read is a call of its own.

use std::time::Duration;

use anabranch_net::{NumberedRequest, NumberedResponse, RequestBatches, RpcClient, Transport};
use futures_util::stream::BoxStream;
use futures_util::{StreamExt as _, TryStreamExt as _};
use tonic::Status;

use super::Client;
use super::channel::PodChannel;
use crate::append_messages::millis;
use crate::proto as pb;

/// The most that the entries of one answer take. A gateway grants any reader this much, however little memory it has left.
pub const FEED_BYTES_MAX: usize = 64 << 10;

type Stream = RpcClient<pb::FeedRequest, pb::FeedResponse>;

pub(crate) struct PodFeed {
    client: Client,
    channel: PodChannel,
    /// Whether a stream is compressed is settled when it opens, which may be before the zones are known. A stream opens at its
    /// first request, so usually only one of these two does.
    within_zone: Stream,
    between_zones: Stream,
}

impl PodFeed {
    pub(super) fn new(client: Client, channel: PodChannel) -> Self {
        Self {
            within_zone: RpcClient::new(FeedTransport(client.clone())),
            between_zones: RpcClient::new(FeedTransport(client.clone())),
            client,
            channel,
        }
    }

    /// Reads without waiting for records.
    pub(crate) async fn read(&self, request: pb::ReadRequest) -> Result<pb::ReadResponse, Status> {
        let from = request.from.and_then(|from| from.at);
        if !request.may_delegate && !matches!(from, Some(pb::position::At::Resume(_))) {
            // The pod knows the size of a read only from a log position.
            return self.read_large(request).await;
        }
        let asking = self.ask(request.clone(), 0);
        match self.channel.watch.observe(asking).await? {
            Some(response) => Ok(response),
            None => self.read_large(request).await,
        }
    }

    /// Reads with a call of its own.
    pub(crate) async fn read_large(
        &self,
        request: pb::ReadRequest,
    ) -> Result<pb::ReadResponse, Status> {
        // Boxed, so that the future of a small read stays small.
        let call = Box::pin(async { self.client.clone().read(request).await });
        Ok(call.await?.into_inner())
    }

    /// Waits until the log is past the position of `request`, at most for `wait`. `None` if the pod has sent no records with
    /// its answer, so that the caller must read them.
    pub(crate) async fn wait(
        &self,
        request: pb::ReadRequest,
        wait: Duration,
    ) -> Result<Option<pb::ReadResponse>, Status> {
        let answer = self.ask(request, millis(wait).max(1)).await;
        self.channel.watch.note_result(&answer);
        answer
    }

    async fn ask(
        &self,
        read: pb::ReadRequest,
        wait_ms: u32,
    ) -> Result<Option<pb::ReadResponse>, Status> {
        let stream = if self.channel.first_hop.crosses_zone() {
            &self.between_zones
        } else {
            &self.within_zone
        };
        let request = pb::FeedRequest {
            id: 0,
            read: Some(read),
            wait_ms,
        };
        Ok(stream.call(request).await?.read)
    }
}

struct FeedTransport(Client);

#[tonic::async_trait]
impl Transport for FeedTransport {
    type Request = pb::FeedRequest;
    type Response = pb::FeedResponse;

    /// No pause: the caller retries on another replica.
    const RECONNECT_BACKOFF: Duration = Duration::ZERO;

    /// The subscriptions that one message has woken return with one message.
    const YIELDS_MAX: usize = 8;

    async fn open(
        &self,
        batches: RequestBatches<pb::FeedRequest, pb::FeedResponse>,
    ) -> Result<BoxStream<'static, Result<Vec<pb::FeedResponse>, Status>>, Status> {
        let batches = batches.map(|requests| pb::FeedRequests { requests });
        let responses = self.0.clone().feed(batches).await?.into_inner();
        Ok(responses.map_ok(|batch| batch.responses).boxed())
    }
}

impl NumberedRequest for pb::FeedRequest {
    fn set_id(&mut self, id: u64) {
        self.id = id;
    }
}

impl NumberedResponse for pb::FeedResponse {
    fn id(&self) -> u64 {
        self.id
    }
}
