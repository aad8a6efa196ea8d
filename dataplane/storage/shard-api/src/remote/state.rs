//! Requests to replicated state on shard pods, over gRPC.

use std::sync::Arc;
use std::time::Duration;

use anabranch_domain::catalog::{Shard, Stream};

use crate::interface::state::{StateClient, StateError, StateRequest, StateResponse};
use crate::messages;
use crate::pods::ShardPods;
use crate::pods::leaders::LeaderError;
use crate::pods::responses::{ShardResponse, was_not_sent};
use crate::proto as pb;
use crate::proto::execute_response::Outcome;
use crate::proto::refused::Reason;

/// Timeout of one request. A new leader first reads the state from its log.
const TIMEOUT: Duration = Duration::from_secs(5);

/// Sends requests for replicated state to the leaders of internal shards.
#[derive(Clone, Debug)]
pub struct RemoteState {
    pods: Arc<ShardPods>,
}

impl RemoteState {
    pub fn new(pods: Arc<ShardPods>) -> Self {
        Self { pods }
    }
}

#[tonic::async_trait]
impl StateClient for RemoteState {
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
        let call = self.pods.ask_leader(shard, TIMEOUT, |mut client| {
            let request = request.clone();
            async move { client.execute(request).await }
        });
        let response = call.await.map_err(|error| match &error {
            // Until an election ends, the followers name the dead leader.
            LeaderError::NoResponse(status) if !was_not_sent(status) => {
                StateError::OutcomeUnknown(error.to_string())
            }
            _ => StateError::Unavailable(error.to_string()),
        })?;
        match response.outcome {
            Some(Outcome::Response(pb::StateResponse { is_ok, body })) => {
                Ok(StateResponse { is_ok, body })
            }
            Some(Outcome::Refused(refused)) => Err(match refused.reason() {
                Reason::OutcomeUnknown => StateError::OutcomeUnknown(refused.text),
                Reason::Failed => StateError::Failed(refused.text),
                Reason::RetryLater
                | Reason::StaleEpoch
                | Reason::Closed
                | Reason::NotLeader
                | Reason::NoReplica => StateError::Unavailable(refused.text),
            }),
            None => {
                let text = "the pod's response has no outcome".to_owned();
                Err(StateError::OutcomeUnknown(text))
            }
        }
    }
}

impl ShardResponse for pb::ExecuteResponse {
    fn refused(&self) -> Option<&pb::Refused> {
        match &self.outcome {
            Some(Outcome::Refused(refused)) => Some(refused),
            _ => None,
        }
    }

    /// Other refusals come from the leader.
    fn needs_next_replica(&self) -> bool {
        self.refused().map(pb::Refused::reason) == Some(Reason::NoReplica)
    }
}
