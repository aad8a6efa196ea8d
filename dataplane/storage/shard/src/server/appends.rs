//! Serves appends from gateways, as unary calls or as a stream of calls.

use std::sync::Arc;
use std::time::Duration;

use anabranch_domain::ShardUid;
use anabranch_net::rpc_stream::respond_to;
use anabranch_raft::{IfThrottled, ShardAppend};
use anabranch_shard_api::append_messages::{self, ReceivedAppend};
use anabranch_shard_api::proto::append_response::Outcome;
use anabranch_shard_api::proto::refused::Reason;
use anabranch_shard_api::{
    AppendResult, KeyFile, Malformed, calls, messages, proto as pb, refused,
};
use futures_util::future::join_all;
use futures_util::{Stream, StreamExt as _, TryStreamExt as _};
use tokio::time::{Instant, timeout_at};
use tokio_util::sync::CancellationToken;
use tonic::{Status, Streaming};

use crate::local::shards::ServedShards;
use crate::local::slots::Slot;
use crate::server::refusals::{RequestError, encryption_key};
use crate::volume::shard_manifest::ShardManifest;

pub(super) struct AppendService {
    pub served: Arc<ServedShards>,
    pub manifest: Arc<ShardManifest>,
    pub keys: Arc<KeyFile>,
    pub shutdown: CancellationToken,
}

impl AppendService {
    /// Appends the records that are within the write limits of their shards.
    pub(super) async fn append_many(
        &self,
        mut request: pb::AppendManyRequest,
    ) -> pb::AppendManyResponse {
        let deadline = Instant::now() + Duration::from_millis(request.time_limit_ms.into());
        if request.throttled_records > 0 {
            let budget = self.served.registry.budget();
            budget.note_throttled_by_gateway(request.throttled_records);
        }
        let id = request.id;
        let key_id = std::mem::take(&mut request.key_id);
        let (results, malformed) = match append_messages::many_from(request) {
            Ok(appends) => {
                let results = self.append_all(appends, &key_id, deadline);
                (results.await, String::new())
            }
            Err(malformed) => (Vec::new(), malformed.to_string()),
        };
        pb::AppendManyResponse {
            id,
            results,
            malformed,
            knows_packed_records: true,
        }
    }

    /// One response for each append.
    async fn append_all(
        &self,
        received: Vec<ReceivedAppend>,
        key_id: &str,
        deadline: Instant,
    ) -> Vec<pb::AppendResponse> {
        let key = match encryption_key(&self.keys, key_id) {
            Ok(key) => key,
            Err(unknown_key) => return vec![refusing(unknown_key); received.len()],
        };
        let uids: Vec<_> = received.iter().map(|it| it.shard).collect();
        let appends = received.into_iter().map(|mut received| {
            received.append.encryption_key.clone_from(&key);
            ShardAppend {
                shard: received.shard,
                append: received.append,
                attempt: received.attempt,
            }
        });
        let slot_of = |uid| self.slot_of(uid);
        let results = (self.served).append_all(
            appends.collect(),
            IfThrottled::AppendNothing,
            Some(deadline),
            slot_of,
        );
        let responses = results.await.into_iter().zip(uids).map(|(result, uid)| {
            result.map_or_else(|| refusing(RequestError::NoReplica(uid)), response_of)
        });
        responses.collect()
    }

    /// `None` for a shard that is not in the manifest.
    fn slot_of(&self, uid: ShardUid) -> Option<Arc<Slot>> {
        let known = self.served.slots.get(uid);
        known.filter(|_| self.manifest.has(uid)).or_else(|| {
            let shard = messages::shard_from(self.manifest.get(uid).as_ref()).ok()?;
            Some(self.served.slots.of(shard.borrowed()))
        })
    }

    /// Returns what earlier attempts of a call have stored. Fails if the request is malformed.
    pub(super) async fn find_call(
        &self,
        request: &pb::FindCallRequest,
    ) -> Result<pb::FindCallResponse, Malformed> {
        let deadline = Instant::now() + Duration::from_millis(request.time_limit_ms.into());
        let attempt = calls::attempt_from(request.attempt.as_ref())?;
        let uids: Vec<_> = request
            .uids
            .iter()
            .map(|uid| messages::uid_from(uid))
            .collect::<Result<_, _>>()?;
        let mut lookups = Vec::with_capacity(uids.len());
        for uid in uids {
            let handle = (self.slot_of(uid)).map(|slot| self.served.handle(slot.shard.borrowed()));
            lookups.push(async move {
                let handle = handle.ok_or_else(|| refusal_of(RequestError::NoReplica(uid)))?;
                let late = |_| {
                    refused(
                        Reason::OutcomeUnknown,
                        "the lookup did not complete in time",
                    )
                };
                let found = timeout_at(deadline, handle.find_call(attempt)).await;
                found
                    .map_err(late)?
                    .map_err(|error| messages::append_error_to(&error))
            });
        }
        let results = join_all(lookups)
            .await
            .into_iter()
            .map(|found| pb::FoundRuns {
                runs: found.iter().flatten().copied().map(calls::run_to).collect(),
                refused: found.err(),
            });
        Ok(pb::FindCallResponse {
            results: results.collect(),
        })
    }

    /// Serves the stream of one gateway until shutdown. Each response is sent as soon as its appends are complete.
    pub(super) fn stream_of_many(
        self,
        requests: Streaming<pb::AppendManyRequests>,
    ) -> impl Stream<Item = Result<pb::AppendManyResponses, Status>> + Send {
        let shutdown = self.shutdown.clone().cancelled_owned();
        let requests = requests.map_ok(|batch| batch.requests);
        let service = Arc::new(self);
        let responses = respond_to(Box::pin(requests.take_until(shutdown)), move |request| {
            let service = Arc::clone(&service);
            async move { service.append_many(request).await }
        });
        responses.map_ok(|responses| pb::AppendManyResponses { responses })
    }
}

fn response_of(result: AppendResult) -> pb::AppendResponse {
    let outcome = result.outcome.map(|outcome| match outcome {
        Ok(appended) => Outcome::Appended(pb::Appended {
            first_ordinal: appended.first_ordinal,
            arrival_ms: appended.arrival.as_millis(),
            leadership: appended.leadership,
        }),
        Err(refusal) => Outcome::Refused(messages::append_error_to(&refusal)),
    });
    let throttled = result
        .throttled
        .into_iter()
        .map(u32::try_from)
        .map_while(Result::ok);
    pb::AppendResponse {
        throttled: throttled.collect(),
        outcome,
    }
}

fn refusing(error: RequestError) -> pb::AppendResponse {
    pb::AppendResponse {
        throttled: Vec::new(),
        outcome: Some(Outcome::Refused(refusal_of(error))),
    }
}

fn refusal_of(error: RequestError) -> pb::Refused {
    let refusal = error.into_refused();
    refusal.unwrap_or_else(|status| refused(Reason::Failed, status.message()))
}
