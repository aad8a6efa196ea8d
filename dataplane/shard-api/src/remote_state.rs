//! Requests to replicated state on shard pods, over gRPC.

use std::time::Duration;

use anabranch_domain::catalog::{Shard, Stream};
use tokio::time::timeout;

use crate::messages;
use crate::proto as pb;
use crate::proto::execute_response::Outcome;
use crate::proto::refused::Reason;
use crate::remote::RemoteShards;
use crate::responses::{describe, was_not_sent};
use crate::state::{StateClient, StateError, StateRequest, StateResponse};

/// Timeout of one request. A new leader first reads the state from its log.
const TIMEOUT: Duration = Duration::from_secs(5);
/// Redirects to a named leader in one attempt.
const REDIRECTS_MAX: usize = 3;

#[tonic::async_trait]
impl StateClient for RemoteShards {
    async fn execute(
        &self,
        stream: &Stream,
        shard: &Shard,
        request: StateRequest,
    ) -> Result<StateResponse, StateError> {
        let key_id = stream.encryption.as_ref().map(|id| id.as_str().to_owned());
        let request = pb::ExecuteRequest {
            shard: Some(messages::shard_to(&stream.name, shard)),
            operation: request.operation,
            body: request.body,
            key_id: key_id.unwrap_or_default(),
        };
        for _ in 0..REDIRECTS_MAX {
            let pod = self.leader_of(shard);
            let pod = pod.ok_or_else(|| unavailable("the shard is not assigned to pods yet"))?;
            let mut client = self.client(&pod).map_err(|no_address| {
                // The pod may be down for long while another replica leads.
                self.note_leader(shard, &pod, None);
                unavailable(no_address.message())
            })?;
            let outcome = match timeout(TIMEOUT, client.execute(request.clone())).await {
                Ok(Ok(response)) => response.into_inner().outcome,
                Ok(Err(status)) => {
                    self.note_leader(shard, &pod, None);
                    // Until an election ends, the followers name the dead leader.
                    if was_not_sent(&status) {
                        return Err(StateError::Unavailable(describe(&status)));
                    }
                    return Err(StateError::OutcomeUnknown(describe(&status)));
                }
                Err(_) => {
                    self.note_leader(shard, &pod, None);
                    let text = format!("no response within {TIMEOUT:?}");
                    return Err(StateError::OutcomeUnknown(text));
                }
            };
            let refused = match outcome {
                Some(Outcome::Response(pb::StateResponse { is_ok, body })) => {
                    return Ok(StateResponse { is_ok, body });
                }
                Some(Outcome::Refused(refused)) => refused,
                None => {
                    let text = "the pod's response has no outcome".to_owned();
                    return Err(StateError::OutcomeUnknown(text));
                }
            };
            match refused.reason() {
                Reason::NotLeader => {
                    let leader = refused.leader.parse().ok();
                    let is_named = leader.is_some();
                    self.note_leader(shard, &pod, leader);
                    if !is_named {
                        break;
                    }
                }
                Reason::NoReplica => self.note_leader(shard, &pod, None),
                Reason::OutcomeUnknown => return Err(StateError::OutcomeUnknown(refused.text)),
                Reason::Failed => return Err(StateError::Failed(refused.text)),
                Reason::RetryLater | Reason::StaleEpoch | Reason::Closed => {
                    return Err(StateError::Unavailable(refused.text));
                }
            }
        }
        Err(unavailable("the shard has no leader yet"))
    }
}

fn unavailable(text: &str) -> StateError {
    StateError::Unavailable(text.to_owned())
}
