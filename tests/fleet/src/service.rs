//! Routes the gRPC calls of one pod. Calls that carry records are answered with `UNIMPLEMENTED`, and counted.

use std::convert::Infallible;
use std::future::ready;
use std::sync::Arc;

use anabranch_shard_api::proto as pb;
use parking_lot::Mutex;
use prost::Message;
use tonic::Status;
use tonic::body::Body;
use tonic::server::Grpc;
use tonic_prost::ProstCodec;

use crate::fleet::Fleet;

type Request = http::Request<Body>;
type Response = http::Response<Body>;

#[derive(Clone)]
pub(crate) struct PodService {
    pub fleet: Arc<Mutex<Fleet>>,
    pub pod: String,
}

impl PodService {
    pub(crate) async fn respond(self, request: Request) -> Result<Response, Infallible> {
        let uri = request.uri().clone();
        // This pod relays no calls.
        if uri.path().split('/').nth(1) == Some("anabranch.shard.v1.Relay") {
            return Ok(Status::failed_precondition(uri.path()).into_http());
        }
        Ok(match uri.path().rsplit('/').next().unwrap_or_default() {
            // On the wire, a stream of one message is the same as a unary response.
            "Commands" => self.unary(request, commands).await,
            "Probe" => self.unary(request, probe).await,
            "Describe" => {
                self.unary(request, |fleet, pod, asked| describe(fleet, pod, *asked))
                    .await
            }
            "ListLogs" => {
                self.unary(request, |fleet, pod, &()| {
                    fleet.pods[pod].list_logs(&fleet.groups)
                })
                .await
            }
            "Loads" => self.unary(request, loads).await,
            "Sizes" => self.unary(request, sizes).await,
            "Facts" => self.unary(request, facts).await,
            "HighWatermark" => self.unary(request, high_watermark).await,
            "ChangeReplicas" => self.unary(request, change_replicas).await,
            "TransferLeadership" => self.unary(request, transfer_leadership).await,
            "Destroy" => self.unary(request, destroy).await,
            // A pod without a bucket responds with an empty message.
            "DescribeBucket" | "DescribeArchive" | "ListArchives" => {
                self.unary(request, |_, _, &()| ()).await
            }
            method => {
                let calls = &mut self.fleet.lock().observations.unimplemented_calls;
                *calls.entry(method.to_owned()).or_default() += 1;
                Status::unimplemented(method).into_http()
            }
        })
    }

    async fn unary<In, Out>(
        self,
        request: Request,
        handler: fn(&mut Fleet, &str, &In) -> Out,
    ) -> Response
    where
        In: Message + Default + 'static,
        Out: Message + 'static,
    {
        let method = tower::service_fn(move |call: tonic::Request<In>| {
            let message = handler(&mut self.fleet.lock(), &self.pod, call.get_ref());
            ready(Ok::<_, Status>(tonic::Response::new(message)))
        });
        let mut grpc = Grpc::new(ProstCodec::<Out, In>::default());
        grpc.unary(method, request).await
    }
}

fn commands(fleet: &mut Fleet, pod: &str, request: &pb::CommandsRequest) -> pb::CommandsResponse {
    let results = request.commands.iter().zip(0..).map(|(command, index)| {
        match fleet.execute(pod, command) {
            Ok(result) => pb::CommandResult { index, ..result },
            Err(refused) => pb::CommandResult {
                index,
                refused: Some(refused),
                ..pb::CommandResult::default()
            },
        }
    });
    pb::CommandsResponse {
        results: results.collect(),
    }
}

fn probe(_: &mut Fleet, _: &str, request: &pb::ProbeMessage) -> pb::ProbeMessage {
    request.clone()
}

fn describe(fleet: &mut Fleet, pod: &str, request: pb::DescribeRequest) -> pb::DescribeResponse {
    let mut response = fleet.pods[pod].describe(&fleet.groups, request);
    response.silent_peers = fleet.silent_peers(pod);
    response
}

/// No simulated log has records.
fn sizes(_: &mut Fleet, _: &str, request: &pb::SizesRequest) -> pb::SizesResponse {
    let sizes = request.uids.iter().map(|uid| pb::ReplicaSize {
        uid: uid.clone(),
        first_ordinal: Some(0),
        bucket_bytes: Some(0),
        ..pb::ReplicaSize::default()
    });
    pb::SizesResponse {
        sizes: sizes.collect(),
    }
}

fn loads(fleet: &mut Fleet, pod: &str, request: &pb::LoadsRequest) -> pb::LoadsResponse {
    fleet.pods[pod].loads(&fleet.groups, request)
}

fn facts(fleet: &mut Fleet, pod: &str, request: &pb::FactsRequest) -> pb::FactsResponse {
    use pb::facts_response::Outcome;
    let group = fleet.group_on(pod, request.shard.as_ref());
    let outcome = group.map_or_else(Outcome::Refused, |group| Outcome::Facts(group.facts()));
    pb::FactsResponse {
        outcome: Some(outcome),
    }
}

fn high_watermark(
    fleet: &mut Fleet,
    pod: &str,
    request: &pb::HighWatermarkRequest,
) -> pb::HighWatermarkResponse {
    use pb::high_watermark_response::Outcome;
    let outcome = match fleet.group_led_by(pod, request.shard.as_ref()) {
        Ok(group) => Outcome::HighWatermark(group.high_watermark()),
        Err(refused) => Outcome::Refused(refused),
    };
    pb::HighWatermarkResponse {
        outcome: Some(outcome),
    }
}

fn change_replicas(
    fleet: &mut Fleet,
    pod: &str,
    request: &pb::ChangeReplicasRequest,
) -> pb::ChangeReplicasResponse {
    let result = fleet.change_replicas(pod, request);
    pb::ChangeReplicasResponse {
        is_done: result == Ok(true),
        refused: result.err(),
    }
}

fn transfer_leadership(
    fleet: &mut Fleet,
    pod: &str,
    request: &pb::TransferLeadershipRequest,
) -> pb::ControlResponse {
    let refused = fleet.transfer_leadership(pod, request).err();
    pb::ControlResponse { refused }
}

fn destroy(fleet: &mut Fleet, pod: &str, request: &pb::DestroyRequest) -> pb::DestroyResponse {
    let refused = fleet.destroy(pod, request).err();
    pb::DestroyResponse { refused }
}
