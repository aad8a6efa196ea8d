//! The connection to one pod: one stream in each direction for the messages of all shards.

use std::sync::{Arc, Weak};
use std::time::Duration;

use anabranch_domain::PodName;
use anabranch_net::grpc::{Crossing, Route, Traffic, ZoneChannel};
use anabranch_net::{
    MESSAGE_BYTES_MAX, NumberedRequest, NumberedResponse, RequestBatches, RpcClient, Transport,
    grpc,
};
use futures_util::stream::{self, BoxStream};
use futures_util::{StreamExt as _, TryStreamExt as _};
use prost::Message as _;
use tonic::Status;

use super::{Health, PingSize};
use crate::Peers;
use crate::values::proto as pb;
use crate::values::proto::raft_service_client::RaftServiceClient;
use crate::values::proto::response::Answer;

/// A request to another process failed.
#[derive(Debug, Clone, thiserror::Error)]
#[error("pod {pod}: {text}")]
pub struct PeerError {
    pod: PodName,
    text: String,
}

/// What a connection carries.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Purpose {
    /// The messages of all groups. Each answer counts as progress.
    Raft,
    /// Only pings, whose answers the sender judges.
    Probe,
}

/// Sends requests to one pod.
#[derive(Debug)]
pub struct Link {
    pod: PodName,
    peers: Weak<Peers>,
    calls: RpcClient<pb::Request, pb::Response>,
}

impl Link {
    /// Connects at the first request.
    pub(super) fn new(pod: PodName, peers: Weak<Peers>, purpose: Purpose) -> Self {
        let calls = RpcClient::new(ToPod {
            pod: pod.clone(),
            peers: peers.clone(),
            purpose,
        });
        Self { pod, peers, calls }
    }

    /// Whether the pod answers and can store entries. Requests for a stalled disk would only pile up in its memory.
    pub fn takes_entries(&self) -> bool {
        let takes = |health: &Health| health.is_answering() && !health.gives_way();
        let peers = self.peers.upgrade();
        peers.is_some_and(|peers| peers.look(&self.pod, takes))
    }

    /// Sends a request and waits for its answer. Requests arrive in the order in which the returned futures are first
    /// polled.
    pub async fn call(&self, request: pb::Request) -> Result<Answer, PeerError> {
        let peer_error = |text: String| PeerError {
            pod: self.pod.clone(),
            text,
        };
        let response = self.calls.call(request).await.map_err(|status| {
            let text = format!("{}: {}", status.code(), status.message());
            peer_error(text)
        })?;
        match response.answer {
            Some(Answer::Unavailable(why)) => Err(peer_error(why)),
            Some(answer) => Ok(answer),
            None => Err(peer_error("empty answer".to_owned())),
        }
    }

    /// Sends `requests` together. See [`RpcClient::call_all`].
    pub async fn call_all(
        &self,
        requests: Vec<pb::Request>,
        on_response: impl FnMut(usize, pb::Response),
    ) {
        self.calls.call_all(requests, on_response).await;
    }
}

/// Opens streams to one pod. Looks its address up for each connection, because a restarted pod has a new one.
#[derive(Clone, Debug)]
struct ToPod {
    purpose: Purpose,
    pod: PodName,
    peers: Weak<Peers>,
}

impl Route for ToPod {
    fn crossing(&self) -> Crossing {
        match self.peers.upgrade() {
            Some(peers) if peers.is_in_other_zone(&self.pod) => Crossing::FirstHop,
            _ => Crossing::Nowhere,
        }
    }

    fn traffic(&self, _method: &str) -> Traffic {
        Traffic::Replication
    }
}

#[tonic::async_trait]
impl Transport for ToPod {
    type Request = pb::Request;
    type Response = pb::Response;

    const RECONNECT_BACKOFF: Duration = Duration::from_millis(100);

    async fn open(
        &self,
        frames: RequestBatches<pb::Request, pb::Response>,
    ) -> Result<BoxStream<'static, Result<Vec<pb::Response>, Status>>, Status> {
        let peers = self
            .peers
            .upgrade()
            .ok_or_else(|| Status::cancelled("this process is shutting down"))?;
        let url = peers
            .url(&self.pod)
            .ok_or_else(|| Status::unavailable("the pod has no address"))?;
        let endpoint = grpc::endpoint(url)?;
        let channel = ZoneChannel::new(peers.connector().connect_lazy(endpoint), self.clone());
        let mut client = RaftServiceClient::new(channel)
            .max_decoding_message_size(MESSAGE_BYTES_MAX)
            .max_encoding_message_size(MESSAGE_BYTES_MAX);
        // The first message names the pod that opened the stream. It has full size, so a link that drops large packets does not
        // seem to work again after each new connection.
        let is_raft = self.purpose == Purpose::Raft;
        let ping = is_raft.then(|| vec![peers.ping(&self.pod, PingSize::Full)]);
        let frames = stream::iter(ping).chain(frames);
        // The reference is weak, because the peer owns this link.
        let judged = peers.watched(&self.pod).filter(|_| is_raft);
        let judged = judged.map_or_else(Weak::new, |peer| Arc::downgrade(&peer));
        drop(peers);
        let receiver = judged.clone();
        let frames = frames.map(move |requests| {
            let batch = pb::Requests { requests };
            if let Some(peer) = receiver.upgrade() {
                let bytes = batch.encoded_len();
                peer.health.lock().record_batch(bytes);
            }
            batch
        });
        let answers = client.exchange(frames).await?;
        let answers = answers.into_inner().map_ok(move |frame| {
            if let Some(peer) = judged.upgrade() {
                peer.health.lock().record_answer();
            }
            frame.responses
        });
        Ok(answers.boxed())
    }
}

impl NumberedRequest for pb::Request {
    fn set_id(&mut self, id: u64) {
        self.id = id;
    }
}

impl NumberedResponse for pb::Response {
    fn id(&self) -> u64 {
        self.id
    }
}
