//! Serves appends from gateways, as unary calls or as a stream of calls.

use std::sync::Arc;
use std::time::Duration;

use anabranch_domain::ShardUid;
use anabranch_net::rpc_stream::respond_to;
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

use crate::local::shards::{IfThrottled, ServedShards, SlotAppend};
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
        }
    }

    /// One response for each append.
    async fn append_all(
        &self,
        received: Vec<ReceivedAppend>,
        key_id: &str,
        deadline: Instant,
    ) -> Vec<pb::AppendResponse> {
        let key = encryption_key(&self.keys, key_id);
        let slots = self.slots_of(received.iter().map(|it| it.shard));
        let mut refusals = Vec::with_capacity(received.len());
        let mut appends = Vec::with_capacity(received.len());
        for (
            ReceivedAppend {
                shard,
                mut append,
                attempt,
            },
            slot,
        ) in received.into_iter().zip(slots)
        {
            refusals.push(match (slot, &key) {
                (None, _) => Some(RequestError::NoReplica(shard)),
                (_, Err(unknown_key)) => Some(unknown_key.clone()),
                (Some(slot), Ok(key)) => {
                    append.encryption_key.clone_from(key);
                    appends.push(SlotAppend {
                        slot,
                        append,
                        attempt,
                    });
                    None
                }
            });
        }
        let mut results = self
            .served
            .append_all(appends, IfThrottled::AppendNothing, Some(deadline))
            .await
            .into_iter();
        let responses = refusals.into_iter().map(|refusal| match refusal {
            Some(error) => pb::AppendResponse {
                throttled: Vec::new(),
                outcome: Some(Outcome::Refused(refusal_of(error))),
            },
            None => response_of(results.next().expect("one result for each append")),
        });
        responses.collect()
    }

    /// `None` for a shard that is not in the manifest.
    fn slots_of(&self, uids: impl Iterator<Item = ShardUid> + Clone) -> Vec<Option<Arc<Slot>>> {
        let mut slots = self.served.slots.get_each(uids.clone());
        let listed = self.manifest.has_each(uids.clone());
        for ((slot, uid), is_listed) in slots.iter_mut().zip(uids).zip(listed) {
            if !is_listed {
                *slot = None;
            } else if slot.is_none() {
                let shard = messages::shard_from(self.manifest.get(uid).as_ref());
                *slot = shard
                    .ok()
                    .map(|shard| self.served.slots.of(shard.borrowed()));
            }
        }
        slots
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
        for (slot, uid) in self.slots_of(uids.iter().copied()).into_iter().zip(uids) {
            let handle = slot.map(|slot| slot.handle(&self.served.registry));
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

fn refusal_of(error: RequestError) -> pb::Refused {
    let refusal = error.into_refused();
    refusal.unwrap_or_else(|status| refused(Reason::Failed, status.message()))
}
