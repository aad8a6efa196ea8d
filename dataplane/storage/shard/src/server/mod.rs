//! The gRPC service of a shard pod.
//!
//! Serves only the shards in the pod's [`ShardManifest`], whatever the caller believes. Knows no catalog: each request
//! describes its shard.

mod appends;
mod archives;
mod commands;
mod creation;
mod feed;
mod loads;
mod reads;
mod recovery;
mod refusals;
mod replica_facts;
pub(crate) mod state_host;

use std::sync::Arc;
use std::time::Duration;

use anabranch_domain::{ReplicaId, ShardUid, Timestamp};
use anabranch_net::grpc::Compressing;
use anabranch_net::{HeldUntilSent, MESSAGE_BYTES_MAX};
use anabranch_shard_api::proto::refused::Reason;
use anabranch_shard_api::proto::shard_service_server::{ShardService, ShardServiceServer};
use anabranch_shard_api::{
    GatewayReports, KeyFile, Malformed, OwnedShardRef, StateRequest, StateResponse, feature_level,
    messages, proto as pb, refused,
};
use anabranch_store::Store;
use futures_util::StreamExt as _;
use futures_util::stream::BoxStream;
use tokio_util::sync::CancellationToken;
use tonic::service::Routes;
use tonic::{Request, Response, Status, Streaming};

use super::{ControlError, ShardHandle};
use crate::health::problems::problems_of;
use crate::local::shards::{self, ServedShards};
use crate::local::sizes::{sizes_of, spans_of};
use crate::server::appends::AppendService;
use crate::server::reads::Carrier;
use crate::server::refusals::{RequestError, encryption_key, shard_ref};
use crate::server::replica_facts::{facts_from_disk, facts_in_memory, silent_peers};
use crate::server::state_host::StateHost;
use crate::volume::shard_manifest::ShardManifest;

/// Implements the gRPC service `ShardService`.
#[derive(Clone)]
pub struct ShardServer {
    pub served: Arc<ServedShards>,
    pub manifest: Arc<ShardManifest>,
    /// Encryption keys for records at rest.
    pub keys: Arc<KeyFile>,
    pub store: Arc<dyn Store>,
    /// The state that internal shards replicate.
    pub states: Arc<dyn StateHost>,
    /// This pod and its disk.
    pub own: ReplicaId,
    /// What the gateways have reported, for each other and for the operator.
    pub gateways: Arc<GatewayReports>,
    /// Ends the append streams and the feeds.
    pub shutdown: CancellationToken,
}

type RpcResult<T> = Result<Response<T>, Status>;

impl ShardServer {
    /// Registers the shards of the manifest. Called once, before the service starts.
    pub fn register_shards(&self) -> Result<(), messages::Malformed> {
        for shard in self.manifest.all() {
            let shard_ref = messages::shard_from(Some(&shard))?;
            let bootstrap = messages::bootstrap_from(&shard, &self.own)?;
            let registry = &self.served.registry;
            registry.register_stored(shard_ref.uid, shard_ref.initial_state(), bootstrap);
        }
        Ok(())
    }

    /// Adds the services for shards and their archives to those of a pod.
    pub fn add_to(self, services: Routes) -> Routes {
        services
            .add_service(self.archive_service())
            .add_service(Compressing(self.into_service()))
    }

    /// Returns the gRPC service. Creates the metrics of all shards first, so that the leader of a shard without load
    /// reports zero instead of nothing.
    fn into_service(self) -> ShardServiceServer<Self> {
        for shard in self.manifest.all() {
            if let Ok(shard_ref) = messages::shard_from(Some(&shard)) {
                self.served.create_metrics(shard_ref.borrowed());
            }
        }
        ShardServiceServer::new(self)
            .max_decoding_message_size(MESSAGE_BYTES_MAX)
            .max_encoding_message_size(MESSAGE_BYTES_MAX)
    }

    /// The shard of a request, if it is in the manifest.
    fn shard_ref(&self, shard: Option<&pb::Shard>) -> Result<OwnedShardRef, RequestError> {
        shard_ref(&self.manifest, shard)
    }

    /// The shard of a request that only reads, if it is archived or in the manifest.
    async fn readable(
        &self,
        shard: Option<&pb::Shard>,
    ) -> Result<(OwnedShardRef, Arc<ShardHandle>), RequestError> {
        let shard_ref = messages::shard_from(shard)?;
        let registry = &self.served.registry;
        let opening = registry
            .archives()
            .open_if_archived(&self.manifest, &shard_ref);
        let handle = match opening.await.map_err(RequestError::Log)? {
            Some(archived) => archived,
            None if self.manifest.has(shard_ref.uid) => self.served.handle(shard_ref.borrowed()),
            None => return Err(RequestError::NoReplica(shard_ref.uid)),
        };
        Ok((shard_ref, handle))
    }

    fn log_of(&self, uid: ShardUid) -> Option<Arc<ShardHandle>> {
        let known = self.served.registry.known(uid);
        known.filter(|_| self.manifest.has(uid))
    }

    fn append_service(&self) -> AppendService {
        AppendService {
            served: Arc::clone(&self.served),
            manifest: Arc::clone(&self.manifest),
            keys: Arc::clone(&self.keys),
            shutdown: self.shutdown.clone(),
        }
    }
}

fn malformed(malformed: Malformed) -> Status {
    Status::invalid_argument(malformed.to_string())
}

fn uids_of(request: &pb::SizesRequest) -> Result<Vec<ShardUid>, Status> {
    let uids = request.uids.iter().map(|uid| messages::uid_from(uid));
    uids.collect::<Result<_, _>>().map_err(malformed)
}

fn control_response<T>(outcome: Result<T, ControlError>) -> pb::ControlResponse {
    let refused = outcome.err().map(|error| match error {
        ControlError::NotLeader { leader } => messages::not_leader(leader.as_ref()),
        ControlError::Refused(_) => refused(Reason::StaleEpoch, error),
        ControlError::Gone | ControlError::Log(_) | ControlError::OutcomeUnknown => {
            refused(Reason::Failed, error)
        }
    });
    pb::ControlResponse { refused }
}

#[tonic::async_trait]
impl ShardService for ShardServer {
    type AppendManyStreamStream = BoxStream<'static, Result<pb::AppendManyResponses, Status>>;
    type FeedStream = BoxStream<'static, Result<pb::FeedResponses, Status>>;
    type CommandsStream = BoxStream<'static, Result<pb::CommandsResponse, Status>>;

    async fn append_many(
        &self,
        request: Request<pb::AppendManyRequest>,
    ) -> RpcResult<pb::AppendManyResponse> {
        let service = self.append_service();
        Ok(Response::new(
            service.append_many(request.into_inner()).await,
        ))
    }

    async fn append_many_stream(
        &self,
        request: Request<Streaming<pb::AppendManyRequests>>,
    ) -> RpcResult<Self::AppendManyStreamStream> {
        let responses = self.append_service().stream_of_many(request.into_inner());
        Ok(Response::new(responses.boxed()))
    }

    async fn find_call(
        &self,
        request: Request<pb::FindCallRequest>,
    ) -> RpcResult<pb::FindCallResponse> {
        let response = self.append_service().find_call(request.get_ref()).await;
        response.map(Response::new).map_err(malformed)
    }

    async fn read(&self, request: Request<pb::ReadRequest>) -> RpcResult<pb::ReadResponse> {
        let request = request.get_ref();
        let (outcome, memory) = match self.begin_read(request).await? {
            Ok(mut call) => (call.respond(request, Carrier::Call).await, call.memory),
            Err(refusal) => (Some(refusal), None),
        };
        let mut response = Response::new(pb::ReadResponse { outcome });
        response.extensions_mut().insert(HeldUntilSent::new(memory));
        Ok(response)
    }

    async fn feed(
        &self,
        request: Request<Streaming<pb::FeedRequests>>,
    ) -> RpcResult<Self::FeedStream> {
        Ok(Response::new(self.serve_feed(request.into_inner())))
    }

    async fn charge_read(
        &self,
        request: Request<pb::ChargeReadRequest>,
    ) -> RpcResult<pb::ChargeReadResponse> {
        reads::charge(&self.served, request.get_ref());
        Ok(Response::new(pb::ChargeReadResponse {}))
    }

    async fn admit_iterator(
        &self,
        request: Request<pb::AdmitIteratorRequest>,
    ) -> RpcResult<pb::AdmitIteratorResponse> {
        let shard_ref =
            messages::shard_from(request.into_inner().shard.as_ref()).map_err(malformed)?;
        let is_admitted = self.served.admit_iterator(shard_ref.borrowed()).is_ok();
        Ok(Response::new(pb::AdmitIteratorResponse { is_admitted }))
    }

    async fn locate(&self, request: Request<pb::LocateRequest>) -> RpcResult<pb::LocateResponse> {
        use pb::locate_response::Outcome;
        let request = request.into_inner();
        let from = messages::position_from(request.from).map_err(malformed)?;
        let outcome = match self.readable(request.shard.as_ref()).await {
            Ok((_, handle)) => {
                let freshness = messages::freshness_from(request.freshness());
                match shards::locate(&handle, from, freshness).await {
                    Ok(resume) => Outcome::Resume(messages::resume_to(resume)),
                    Err(failed) => Outcome::Refused(messages::read_error_to(&failed)),
                }
            }
            Err(request_error) => Outcome::Refused(request_error.into_refused()?),
        };
        Ok(Response::new(pb::LocateResponse {
            outcome: Some(outcome),
        }))
    }

    async fn high_watermark(
        &self,
        request: Request<pb::HighWatermarkRequest>,
    ) -> RpcResult<pb::HighWatermarkResponse> {
        use pb::high_watermark_response::Outcome;
        let request = request.into_inner();
        let outcome = match self.readable(request.shard.as_ref()).await {
            Ok((_, handle)) => {
                let freshness = messages::freshness_from(request.freshness());
                let end = if request.sync {
                    shards::synced_high_watermark(&handle).await
                } else {
                    shards::high_watermark(&handle, freshness).await
                };
                match end {
                    Ok(high_watermark) => {
                        Outcome::HighWatermark(messages::high_watermark_to(high_watermark))
                    }
                    Err(failed) => Outcome::Refused(messages::read_error_to(&failed)),
                }
            }
            Err(request_error) => Outcome::Refused(request_error.into_refused()?),
        };
        Ok(Response::new(pb::HighWatermarkResponse {
            outcome: Some(outcome),
        }))
    }

    async fn unread(&self, request: Request<pb::UnreadRequest>) -> RpcResult<pb::UnreadResponse> {
        use pb::unread_response::Outcome;
        let request = request.into_inner();
        let outcome = match self.readable(request.shard.as_ref()).await {
            Ok((_, handle)) => match shards::unread(&handle, request.next_ordinal).await {
                Ok(unread) => Outcome::Unread(pb::Unread {
                    records: unread.records,
                    oldest_arrival_ms: unread.oldest_arrival.map(Timestamp::as_millis),
                    next_checksum: unread.next_checksum,
                    entry_start: unread.entry_start,
                }),
                Err(failed) => Outcome::Refused(messages::read_error_to(&failed)),
            },
            Err(request_error) => Outcome::Refused(request_error.into_refused()?),
        };
        Ok(Response::new(pb::UnreadResponse {
            outcome: Some(outcome),
        }))
    }

    async fn facts(&self, request: Request<pb::FactsRequest>) -> RpcResult<pb::FactsResponse> {
        let request = request.into_inner();
        let outcome = match self.readable(request.shard.as_ref()).await {
            Ok((_, handle)) => facts_from_disk(&handle, request.needs_leader).await,
            Err(error) => pb::facts_response::Outcome::Refused(error.into_refused()?),
        };
        Ok(Response::new(pb::FactsResponse {
            outcome: Some(outcome),
        }))
    }

    async fn commands(
        &self,
        request: Request<pb::CommandsRequest>,
    ) -> RpcResult<Self::CommandsStream> {
        Ok(Response::new(self.run_commands(request.into_inner())))
    }

    async fn change_replicas(
        &self,
        request: Request<pb::ChangeReplicasRequest>,
    ) -> RpcResult<pb::ChangeReplicasResponse> {
        let request = request.into_inner();
        let desired: Vec<_> = request
            .desired
            .iter()
            .map(messages::replica_from)
            .collect::<Result<_, _>>()
            .map_err(malformed)?;
        let response = match self.shard_ref(request.shard.as_ref()) {
            Ok(shard_ref) => {
                let handle = self.served.handle(shard_ref.borrowed());
                match handle.change_replicas(&desired).await {
                    Ok(is_done) => pb::ChangeReplicasResponse {
                        refused: None,
                        is_done,
                    },
                    Err(error) => pb::ChangeReplicasResponse {
                        refused: control_response::<bool>(Err(error)).refused,
                        is_done: false,
                    },
                }
            }
            Err(request_error) => pb::ChangeReplicasResponse {
                refused: Some(request_error.into_refused()?),
                is_done: false,
            },
        };
        Ok(Response::new(response))
    }

    async fn transfer_leadership(
        &self,
        request: Request<pb::TransferLeadershipRequest>,
    ) -> RpcResult<pb::ControlResponse> {
        let request = request.into_inner();
        let transfer_target = request
            .transfer_target
            .ok_or(Malformed("transfer_target"))
            .map_err(malformed)?;
        let response = match self.shard_ref(request.shard.as_ref()) {
            Ok(shard_ref) => {
                let handle = self.served.handle(shard_ref.borrowed());
                control_response(handle.transfer_leadership_to(transfer_target.node).await)
            }
            Err(request_error) => pb::ControlResponse {
                refused: Some(request_error.into_refused()?),
            },
        };
        Ok(Response::new(response))
    }

    async fn destroy(
        &self,
        request: Request<pb::DestroyRequest>,
    ) -> RpcResult<pb::DestroyResponse> {
        let refused = self
            .delete_log(request.get_ref())
            .await
            .map_err(malformed)?;
        Ok(Response::new(pb::DestroyResponse { refused }))
    }

    async fn list_logs(&self, _: Request<pb::ListLogsRequest>) -> RpcResult<pb::ListLogsResponse> {
        Ok(Response::new(self.stored_logs().await.map_err(malformed)?))
    }

    async fn force_leader(
        &self,
        request: Request<pb::ForceLeaderRequest>,
    ) -> RpcResult<pb::ControlResponse> {
        let refused = self
            .become_only_voter(request.get_ref())
            .await
            .map_err(malformed)?;
        Ok(Response::new(pb::ControlResponse { refused }))
    }

    async fn loads(&self, request: Request<pb::LoadsRequest>) -> RpcResult<pb::LoadsResponse> {
        let response = loads::loads(&self.served, request.get_ref());
        response.map(Response::new).map_err(malformed)
    }

    async fn load_history(
        &self,
        request: Request<pb::LoadHistoryRequest>,
    ) -> RpcResult<pb::LoadHistoryResponse> {
        let response = loads::history(&self.served, request.get_ref());
        response.map(Response::new).map_err(malformed)
    }

    async fn sizes(&self, request: Request<pb::SizesRequest>) -> RpcResult<pb::SizesResponse> {
        let uids = uids_of(request.get_ref())?;
        let sizes = sizes_of(&self.served.registry, uids, |uid| self.log_of(uid)).await;
        Ok(Response::new(pb::SizesResponse {
            sizes: sizes
                .into_iter()
                .map(|(uid, size)| pb::ReplicaSize::of(uid, size))
                .collect(),
        }))
    }

    async fn spans(&self, request: Request<pb::SizesRequest>) -> RpcResult<pb::SpansResponse> {
        let uids = uids_of(request.get_ref())?;
        let spans = spans_of(&self.served.registry, uids, |uid| self.log_of(uid)).await;
        let shards = spans.iter().map(|(uid, it)| pb::ShardSpans::of(*uid, it));
        Ok(Response::new(pb::SpansResponse {
            shards: shards.collect(),
        }))
    }

    async fn execute(
        &self,
        request: Request<pb::ExecuteRequest>,
    ) -> RpcResult<pb::ExecuteResponse> {
        use pb::execute_response::Outcome;
        let request = request.into_inner();
        let shard_ref = self.shard_ref(request.shard.as_ref());
        let decoded = shard_ref.and_then(|shard_ref| {
            let key = encryption_key(&self.keys, &request.key_id)?;
            Ok((self.served.handle(shard_ref.borrowed()), key))
        });
        let outcome = match decoded {
            Ok((shard, key)) => {
                let request = StateRequest {
                    operation: request.operation,
                    body: request.body,
                };
                match self.states.execute(shard, key, request).await {
                    Ok(StateResponse { is_ok, body }) => {
                        Outcome::Response(pb::StateResponse { is_ok, body })
                    }
                    Err(error) => Outcome::Refused(messages::state_error_to(&error)),
                }
            }
            Err(request_error) => Outcome::Refused(request_error.into_refused()?),
        };
        Ok(Response::new(pb::ExecuteResponse {
            outcome: Some(outcome),
        }))
    }

    async fn report_faults(
        &self,
        request: Request<pb::GatewayReport>,
    ) -> RpcResult<pb::ReportFaultsResponse> {
        self.gateways.keep(request.get_ref());
        Ok(Response::new(pb::ReportFaultsResponse {}))
    }

    async fn describe(
        &self,
        request: Request<pb::DescribeRequest>,
    ) -> RpcResult<pb::DescribeResponse> {
        let usage = self
            .store
            .usage()
            .map_err(|failed| Status::unavailable(failed.to_string()))?;
        let doubt = self.served.registry.clock().doubt();
        let problems = if request.get_ref().with_problems {
            problems_of(&self.served.registry)
        } else {
            Vec::new()
        };
        let shards = self.manifest.all();
        let requested = shards.iter().filter(|_| request.get_ref().with_replicas);
        let replicas: Vec<_> = requested
            .map(|shard| facts_in_memory(&self.served.registry, shard))
            .collect();
        let gateways = if request.get_ref().with_replicas {
            self.gateways.all()
        } else {
            Vec::new()
        };
        let is_disk_stalled = self.served.registry.is_disk_stalled();
        // A stalled disk fills the queues too, but more pods would not help.
        let overloaded_for = if is_disk_stalled {
            Duration::ZERO
        } else {
            self.served.registry.budget().overloaded_for()
        };
        Ok(Response::new(pb::DescribeResponse {
            is_disk_stalled,
            gateways,
            silent_peers: silent_peers(&self.served.registry, &replicas),
            replicas,
            key_ids: self.keys.ids().map(|ids| pb::KeyIds { ids }),
            is_unwritable: self.store.unwritable().is_some(),
            problems: problems.into_iter().map(Into::into).collect(),
            clock_problem: doubt.map(|it| it.to_string()).unwrap_or_default(),
            clock_advice: doubt
                .map(|doubt| doubt.advice().to_owned())
                .unwrap_or_default(),
            disk_uid: self.manifest.disk().to_be_bytes().to_vec().into(),
            pod: self.own.pod.as_str().to_owned(),
            shards,
            disk_used_bytes: usage.disk_bytes,
            disk_free_bytes: usage.free_bytes,
            overloaded_seconds: overloaded_for.as_secs(),
            is_storage_low: usage.room_bytes == 0,
            feature_level: feature_level::CURRENT,
        }))
    }
}
