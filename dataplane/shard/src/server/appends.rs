//! Serves appends from gateways, as unary calls or as a stream of calls.

use std::sync::Arc;
use std::time::Duration;

use anabranch_net::rpc_stream::respond_to;
use anabranch_shard_api::proto::append_call_result::Outcome as CallOutcome;
use anabranch_shard_api::proto::append_response::Outcome;
use anabranch_shard_api::proto::refused::Reason;
use anabranch_shard_api::{
    Append, Attempt, KeyFile, Malformed, calls, messages, proto as pb, refused,
};
use futures_util::{Stream, StreamExt as _, TryStreamExt as _};
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;
use tonic::{Status, Streaming};

use crate::local_shards::ServedShards;
use crate::server::refusals::{RequestError, encryption_key, shard_ref};
use crate::shard_manifest::ShardManifest;

#[derive(Clone)]
pub(super) struct AppendService {
    pub served: Arc<ServedShards>,
    pub manifest: Arc<ShardManifest>,
    pub keys: Arc<KeyFile>,
    pub shutdown: CancellationToken,
}

impl AppendService {
    /// Appends the records that are within the shard's write limit. Fails if the request is malformed.
    pub(super) async fn append(
        &self,
        request: pb::AppendRequest,
    ) -> Result<pb::AppendResponse, Status> {
        let attempt = if request.is_admitted {
            Attempt::Repeated
        } else {
            Attempt::First
        };
        let is_all_or_nothing = request.is_all_or_nothing;
        let shard_ref = shard_ref(&self.manifest, request.shard.as_ref());
        let decoded = shard_ref.and_then(|shard_ref| Ok((shard_ref, self.decode_append(request)?)));
        let (shard_ref, mut append) = match decoded {
            Ok(decoded) => decoded,
            Err(request_error) => return Ok(refusal(request_error.into_refused()?)),
        };
        let (served, shard_ref) = (&self.served, shard_ref.borrowed());
        let throttled = served.throttle(shard_ref, &mut append, attempt);
        let outcome = if append.records.is_empty() || (is_all_or_nothing && !throttled.is_empty()) {
            None
        } else {
            Some(served.append_admitted(shard_ref, append, attempt).await)
        };
        let outcome = outcome.map(|outcome| match outcome {
            Ok(appended) => Outcome::Appended(pb::Appended {
                first_ordinal: appended.first_ordinal,
                arrival_ms: appended.arrival.as_millis(),
            }),
            Err(refusal) => Outcome::Refused(messages::append_error_to(&refusal)),
        });
        let throttled = throttled.into_iter();
        let throttled = throttled.map(u32::try_from).map_while(Result::ok);
        Ok(pb::AppendResponse {
            throttled: throttled.collect(),
            outcome,
        })
    }

    /// Returns what earlier attempts of a call have stored. Fails if the request is malformed.
    pub(super) async fn find_call(
        &self,
        request: &pb::FindCallRequest,
    ) -> Result<pb::FindCallResponse, Status> {
        let decoded = shard_ref(&self.manifest, request.shard.as_ref())
            .and_then(|it| Ok((it, calls::attempt_from(request.attempt.as_ref())?)));
        let found = match decoded {
            Ok((shard_ref, attempt)) => {
                let handle = self.served.handle(shard_ref.borrowed());
                let found = handle.find_call(attempt).await;
                found.map_err(|error| messages::append_error_to(&error))
            }
            Err(request_error) => Err(request_error.into_refused()?),
        };
        Ok(pb::FindCallResponse {
            runs: found.iter().flatten().copied().map(calls::run_to).collect(),
            refused: found.err(),
        })
    }

    fn decode_append(&self, request: pb::AppendRequest) -> Result<Append, RequestError> {
        let encryption_key = encryption_key(&self.keys, &request.key_id)?;
        let records = request.records.into_iter().map(messages::record_from);
        let records: Vec<_> = records.collect::<Result<_, _>>()?;
        if records.is_empty() {
            return Err(Malformed("records").into());
        }
        let call = request.call.map(|it| calls::part_from(&it, records.len()));
        Ok(Append {
            records,
            call: call.transpose()?,
            token: Some(messages::token_from(&request.token)?),
            encryption_key,
        })
    }

    /// Serves the append stream of one gateway until shutdown. Each result is sent as soon as the append completes.
    pub(super) fn stream(
        self,
        calls: Streaming<pb::AppendCalls>,
    ) -> impl Stream<Item = Result<pb::AppendCallResults, Status>> + Send {
        let shutdown = self.shutdown.clone().cancelled_owned();
        let calls = calls.map_ok(|batch| batch.calls);
        let results = respond_to(
            Box::pin(calls.take_until(shutdown)),
            move |call: pb::AppendCall| {
                let service = self.clone();
                async move { service.handle_call(call).await }
            },
        );
        results.map_ok(|results| pb::AppendCallResults { results })
    }

    async fn handle_call(&self, call: pb::AppendCall) -> pb::AppendCallResult {
        let time_limit = Duration::from_millis(call.time_limit_ms.into());
        let request = call.request.unwrap_or_default();
        let outcome = match timeout(time_limit, self.append(request)).await {
            Ok(Ok(response)) => CallOutcome::Response(response),
            Ok(Err(status)) => CallOutcome::Malformed(status.message().to_owned()),
            Err(_) => {
                let text = "the append did not complete within the caller's time limit";
                CallOutcome::Response(refusal(refused(Reason::OutcomeUnknown, text)))
            }
        };
        pb::AppendCallResult {
            id: call.id,
            outcome: Some(outcome),
        }
    }
}

fn refusal(refused: pb::Refused) -> pb::AppendResponse {
    pb::AppendResponse {
        throttled: Vec::new(),
        outcome: Some(Outcome::Refused(refused)),
    }
}
