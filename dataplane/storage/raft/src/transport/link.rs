//! The connection to one pod: one stream in each direction for the messages of all shards.

use std::sync::Weak;
use std::time::Duration;

use anabranch_domain::PodName;
use anabranch_net::{
    MESSAGE_BYTES_MAX, NumberedRequest, NumberedResponse, RequestBatches, RpcClient, Transport,
    grpc,
};
use futures_util::stream::{self, BoxStream};
use futures_util::{StreamExt as _, TryStreamExt as _};
use tonic::Status;

use crate::proto::raft_service_client::RaftServiceClient;
use crate::proto::response::Answer;
use crate::{Peers, proto as pb};

/// A request to another process failed.
#[derive(Debug, Clone, thiserror::Error)]
#[error("pod {pod}: {text}")]
pub struct PeerError {
    pod: PodName,
    text: String,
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
    pub fn new(pod: PodName, peers: Weak<Peers>) -> Self {
        let calls = RpcClient::new(ToPod {
            pod: pod.clone(),
            peers: peers.clone(),
        });
        Self { pod, peers, calls }
    }

    /// Whether the pod has responded recently, to a ping at least.
    pub fn is_answering(&self) -> bool {
        let peers = self.peers.upgrade();
        peers.is_some_and(|peers| peers.is_answering(&self.pod))
    }

    /// Whether the pod has said that it can install a snapshot with a cold range.
    pub fn knows_cold_ranges(&self) -> bool {
        let peers = self.peers.upgrade();
        peers.is_some_and(|peers| peers.knows_cold_ranges(&self.pod))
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
}

/// Opens streams to one pod. Looks its address up for each connection, because a restarted pod has a new one.
struct ToPod {
    pod: PodName,
    peers: Weak<Peers>,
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
        let mut client = RaftServiceClient::new(peers.connector().connect_lazy(endpoint))
            .max_decoding_message_size(MESSAGE_BYTES_MAX)
            .max_encoding_message_size(MESSAGE_BYTES_MAX);
        // The first message names the pod that opened the stream.
        let ping = vec![peers.ping()];
        let frames = stream::once(async { ping }).chain(frames);
        drop(peers);
        let frames = frames.map(|requests| pb::Requests { requests });
        let answers = client.exchange(frames).await?;
        let pod = self.pod.clone();
        let peers = Weak::clone(&self.peers);
        let answers = answers.into_inner().map_ok(move |frame| {
            if let Some(peers) = peers.upgrade() {
                peers.record_answer(&pod);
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
