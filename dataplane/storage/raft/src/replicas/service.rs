//! The gRPC server for Raft messages: passes the requests of other processes to their groups.

use std::fmt;
use std::pin::Pin;
use std::sync::Arc;

use anabranch_domain::{PodName, ShardUid, Timestamp};
use anabranch_net::MESSAGE_BYTES_MAX;
use anabranch_net::grpc::Compressing;
use anabranch_net::rpc_stream::respond_to;
use futures_util::{Stream, StreamExt as _, TryStreamExt as _};
use tokio_util::sync::CancellationToken;
use tonic::service::Routes;
use tonic::{Request, Response, Status, Streaming};

use super::Replicas;
use crate::group::receive::PreVoted;
use crate::values::messages::{self, AppendEntries, InstallSnapshot, RequestVote, Transfer};
use crate::values::proto as pb;
use crate::values::proto::raft_service_server::{RaftService, RaftServiceServer};
use crate::values::proto::request::Call;
use crate::values::proto::response::Answer;
use crate::{Group, Peers};

/// Finds the groups of this process.
pub trait Directory: Send + Sync {
    fn replicas(&self) -> &Replicas;

    /// `None` if this process has no replica of `shard`.
    fn group(&self, shard: ShardUid) -> Option<Arc<Group>>;
}

pub struct RaftServer {
    peers: Arc<Peers>,
    directory: Arc<dyn Directory>,
    shutdown: CancellationToken,
}

impl RaftServer {
    /// Serves the groups in `directory` until `shutdown` is cancelled.
    pub fn new(
        peers: Arc<Peers>,
        directory: Arc<dyn Directory>,
        shutdown: CancellationToken,
    ) -> Self {
        Self {
            peers,
            directory,
            shutdown,
        }
    }

    /// Adds this service to those of a pod.
    pub fn add_to(self, services: Routes) -> Routes {
        services.add_service(Compressing(self.into_service()))
    }

    fn into_service(self) -> RaftServiceServer<Self> {
        RaftServiceServer::new(self)
            .max_decoding_message_size(MESSAGE_BYTES_MAX)
            .max_encoding_message_size(MESSAGE_BYTES_MAX)
    }
}

#[tonic::async_trait]
impl RaftService for RaftServer {
    type ExchangeStream = Pin<Box<dyn Stream<Item = Result<pb::Responses, Status>> + Send>>;

    async fn exchange(
        &self,
        requests: Request<Streaming<pb::Requests>>,
    ) -> Result<Response<Self::ExchangeStream>, Status> {
        let peers = self.peers.clone();
        let directory = self.directory.clone();
        let requests = received(peers.clone(), requests.into_inner())
            .take_until(self.shutdown.clone().cancelled_owned());
        let answers = respond_to(Box::pin(requests), move |request| {
            let peers = peers.clone();
            let directory = directory.clone();
            async move { answer(&peers, &*directory, request).await }
        });
        Ok(Response::new(Box::pin(
            answers.map_ok(|responses| pb::Responses { responses }),
        )))
    }
}

/// The requests of one process. Each one also ends the silence of that process, after its first ping has named its pod.
fn received(
    peers: Arc<Peers>,
    requests: Streaming<pb::Requests>,
) -> impl Stream<Item = Result<Vec<pb::Request>, Status>> {
    let mut from: Option<PodName> = None;
    requests.map_ok(move |frame| {
        for request in &frame.requests {
            if let Some(Call::Ping(ping)) = &request.call {
                from = ping.pod.parse().ok();
                if let Some(from) = &from {
                    peers.record_message(from, ping.status.clone());
                }
            }
        }
        if let Some(from) = &from {
            // A new replica does not know its members yet. Pings alone start no pings, or two pods would never stop.
            let is_for_group = |it: &pb::Request| !matches!(it.call, Some(Call::Ping(_)));
            if frame.requests.iter().any(is_for_group) {
                peers.watch(from);
            }
            peers.record_message(from, None);
        }
        frame.requests
    })
}

async fn answer(peers: &Peers, directory: &dyn Directory, request: pb::Request) -> pb::Response {
    let id = request.id;
    let answer = match request.call {
        Some(Call::Ping(ping)) => Answer::Pong(peers.pong(&ping)),
        Some(call) if request.to == peers.node() => {
            let answer = replica_answer(directory, &request.shard, call).await;
            answer.unwrap_or_else(Answer::Unavailable)
        }
        Some(_) => Answer::Unavailable(format!(
            "wrong replica: this is {:016x}, the request is for {:016x}",
            peers.node(),
            request.to
        )),
        None => Answer::Unavailable("unknown request type".to_owned()),
    };
    pb::Response {
        id,
        answer: Some(answer),
    }
}

async fn replica_answer(
    directory: &dyn Directory,
    shard: &[u8],
    call: Call,
) -> Result<Answer, String> {
    let find = || {
        let shard = messages::shard_from_proto(shard).map_err(text)?;
        let group = directory.group(shard);
        let missing = || format!("no replica of shard {shard} on this pod");
        group.map(|group| (group, shard)).ok_or_else(missing)
    };
    match call {
        Call::EntryList(list) => directory.replicas().take_entries(list).await.map_err(text),
        Call::CommitIndexes(list) => directory
            .replicas()
            .take_commit_indexes(&list)
            .map_err(text),
        Call::AppendEntries(request) => {
            let (group, shard) = find()?;
            let created_at = request.created_ms.map(Timestamp::from_millis);
            let request = AppendEntries::from_proto(shard, request).map_err(text)?;
            let receiver = group.receiver();
            let answer = receiver.append_entries(request, created_at).await;
            Ok(receiver.answer_with(answer.map_err(text)?))
        }
        other => {
            let (group, shard) = find()?;
            // Boxed, so that the future for entries is small.
            Box::pin(rare_answer(&group, shard, other)).await
        }
    }
}

async fn rare_answer(group: &Group, shard: ShardUid, call: Call) -> Result<Answer, String> {
    let receiver = group.receiver();
    match call {
        Call::RequestVote(request) if request.is_pre_vote => {
            let request = RequestVote::from_proto(request).map_err(text)?;
            let PreVoted { is_granted, leader } = receiver.pre_vote(request).await.map_err(text)?;
            Ok(Answer::Voted(pb::Voted {
                is_granted,
                leader: leader.map(|pod| pod.to_string()).unwrap_or_default(),
                is_joining: group.is_joining(),
                ..pb::Voted::default()
            }))
        }
        Call::RequestVote(request) => {
            let request = RequestVote::from_proto(request).map_err(text)?;
            let voted = receiver.vote(request).await.map_err(text)?;
            Ok(Answer::Voted(voted.to_proto()))
        }
        Call::InstallSnapshot(request) => {
            let request = InstallSnapshot::from_proto(shard, request).map_err(text)?;
            let vote = receiver.install_snapshot(&request).await;
            Ok(Answer::Installed(messages::vote_to_proto(
                vote.map_err(text)?,
            )))
        }
        Call::TransferLeader(request) => {
            let request = Transfer::from_proto(request).map_err(text)?;
            let refused = receiver
                .transfer_leader(request)
                .await
                .map_err(text)?
                .to_owned();
            Ok(Answer::Transferred(pb::Transferred { refused }))
        }
        Call::ConfirmLeader(request) => {
            let vote = messages::vote_from_proto(request.vote).map_err(text)?;
            Ok(Answer::Confirmed(group.read_index().answer(&vote).await?))
        }
        Call::ReadEntry(request) => {
            let mut entry = group.repair().committed_entry(request.index).await?;
            if request.is_header_enough {
                entry.payload.clear();
            }
            Ok(Answer::Entry(entry))
        }
        Call::SyncLog(request) => {
            let synced = crate::group::sync::here(group.journal(), request.end_index).await;
            synced.map(|()| Answer::Synced(pb::Synced {})).map_err(text)
        }
        Call::AppendEntries(_) | Call::EntryList(_) | Call::CommitIndexes(_) | Call::Ping(_) => {
            Err("unexpected request".to_owned())
        }
    }
}

fn text(error: impl fmt::Display) -> String {
    error.to_string()
}

impl fmt::Debug for RaftServer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RaftServer").finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    struct UnusedDirectory;

    impl Directory for UnusedDirectory {
        fn replicas(&self) -> &Replicas {
            panic!("a loop received a list for another disk")
        }

        fn group(&self, _: ShardUid) -> Option<Arc<Group>> {
            panic!("a group received a request for another disk")
        }
    }

    #[tokio::test]
    async fn a_request_for_the_previous_disk_of_the_pod_is_refused() {
        let pod = "pool-0".parse().expect("a pod's name");
        let peers = Peers::new(pod, 7, 1, Box::new(|_| None));
        for call in [
            Call::RequestVote(pb::RequestVote::default()),
            Call::AppendEntries(pb::AppendEntries::default()),
            Call::EntryList(bytes::Bytes::new()),
            Call::CommitIndexes(pb::CommitIndexes::default()),
        ] {
            let request = messages::request(ShardUid::from_bits(42), 8, call);
            let response = answer(&peers, &UnusedDirectory, request).await;
            assert!(
                matches!(&response.answer, Some(Answer::Unavailable(why)) if why.contains("wrong replica")),
                "{response:?}"
            );
        }
    }
}
