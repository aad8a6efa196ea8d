//! Interprets the responses of shard pods, and missing responses.

use std::time::Duration;

use anabranch_domain::{PodName, Timestamp};
use tokio::time::timeout;
use tonic::{Code, ConnectError, Response, Status};

use crate::interface::results::Appended;
use crate::proto::refused::Reason;
use crate::proto::{
    self as pb, append_response, facts_response, high_watermark_response, locate_response,
    read_response, unread_response,
};
use crate::{AppendError, AppendResult, messages};

/// The response to `call`, or `DeadlineExceeded` after `limit`.
pub(crate) async fn within<T>(
    limit: Duration,
    call: impl Future<Output = Result<Response<T>, Status>>,
) -> Result<T, Status> {
    let late = |_| Status::deadline_exceeded(format!("no response within {limit:?}"));
    let response = timeout(limit, call).await.map_err(late)?;
    response.map(Response::into_inner)
}

/// The replica does not lead the shard.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Redirect {
    /// The current leader, if the replica knows it.
    pub leader: Option<PodName>,
}

/// A response that may be a refusal.
pub(crate) trait ShardResponse {
    fn refused(&self) -> Option<&pb::Refused>;

    /// Set if the request must go to another replica: only the leader may respond, and this replica does not lead or
    /// cannot confirm that it does.
    fn redirect(&self) -> Option<Redirect> {
        let refused = self.refused()?;
        let leader = || refused.leader.parse().ok();
        (refused.reason() == Reason::NotLeader).then(|| Redirect { leader: leader() })
    }

    /// Whether to try the next replica: this one has no log for the shard, or its log or disk may have failed. Another
    /// replica may have all entries and lead. It is safe to repeat a put there, because its token prevents a second
    /// write.
    fn needs_next_replica(&self) -> bool {
        let reason = self.refused().map(pb::Refused::reason);
        reason.is_some_and(|reason| {
            matches!(
                reason,
                Reason::NoReplica | Reason::OutcomeUnknown | Reason::Failed
            )
        })
    }
}

/// Implements [`ShardResponse`] for responses whose `outcome` may be a refusal.
macro_rules! outcomes {
    ($($response:ident => $module:ident),* $(,)?) => {$(
        impl ShardResponse for pb::$response {
            fn refused(&self) -> Option<&pb::Refused> {
                match &self.outcome {
                    Some($module::Outcome::Refused(refused)) => Some(refused),
                    _ => None,
                }
            }
        }
    )*};
}

outcomes! {
    AppendResponse => append_response,
    ReadResponse => read_response,
    LocateResponse => locate_response,
    HighWatermarkResponse => high_watermark_response,
    UnreadResponse => unread_response,
    FactsResponse => facts_response,
}

/// Implements [`ShardResponse`] for commands, which only the leader executes. Most of their refusals concern the
/// shard's state, so another replica would refuse as well.
macro_rules! commands {
    ($($response:ident),*) => {$(
        impl ShardResponse for pb::$response {
            fn refused(&self) -> Option<&pb::Refused> {
                self.refused.as_ref()
            }

            fn needs_next_replica(&self) -> bool {
                let reason = self.refused().map(pb::Refused::reason);
                reason == Some(Reason::NoReplica)
            }
        }
    )*};
}

commands!(ControlResponse, ChangeReplicasResponse, CommandResult);

impl ShardResponse for pb::FoundRuns {
    fn refused(&self) -> Option<&pb::Refused> {
        self.refused.as_ref()
    }
}

impl ShardResponse for pb::AdmitIteratorResponse {
    fn refused(&self) -> Option<&pb::Refused> {
        None
    }
}

/// Converts the response to an append of `count` records, and checks that the throttled indexes are valid.
pub(crate) fn append_result(response: pb::AppendResponse, count: usize) -> AppendResult {
    let throttled: Vec<_> = response
        .throttled
        .iter()
        .map(|&index| index as usize)
        .collect();
    let is_valid = throttled.is_sorted_by(|one, next| one < next)
        && throttled.last().is_none_or(|&last| last < count);
    let all_throttled = throttled.len() == count;
    let outcome = match response.outcome {
        Some(append_response::Outcome::Appended(appended)) => Some(Ok(Appended {
            first_ordinal: appended.first_ordinal,
            arrival: Timestamp::from_millis(appended.arrival_ms),
            leadership: appended.leadership,
        })),
        Some(append_response::Outcome::Refused(refused)) => {
            Some(Err(messages::append_error_from(refused)))
        }
        None if !throttled.is_empty() => None,
        None => Some(Err(AppendError::OutcomeUnknown(
            "the pod's response has no outcome".to_owned(),
        ))),
    };
    if is_valid && !(all_throttled && outcome.is_some()) {
        AppendResult { throttled, outcome }
    } else {
        outcome_unknown("the pod's response has invalid record indexes".to_owned())
    }
}

/// The records may have been written.
pub(crate) fn outcome_unknown(text: String) -> AppendResult {
    AppendResult {
        throttled: Vec::new(),
        outcome: Some(Err(AppendError::OutcomeUnknown(text))),
    }
}

/// Nothing was written.
pub(crate) fn unavailable(text: &str) -> AppendResult {
    AppendResult {
        throttled: Vec::new(),
        outcome: Some(Err(AppendError::Unavailable(text.to_owned()))),
    }
}

/// Adds `pod` to an error that the caller retries, and logs if it is the last one.
pub(crate) fn name_pod(error: &mut AppendError, pod: &PodName) {
    if let AppendError::Unavailable(text) | AppendError::OutcomeUnknown(text) = error {
        *text = format!("pod {pod}: {text}");
    }
}

/// Formats a status with its sources in one line. tonic's own message for a lost connection names no cause.
pub(crate) fn describe(status: &Status) -> String {
    let mut text = match status.code() {
        // The description of this code is longer than the message, and adds nothing.
        Code::DeadlineExceeded => status.message().to_owned(),
        code => format!("{code}: {}", status.message()),
    };
    let mut source = std::error::Error::source(status);
    while let Some(error) = source {
        // Several layers repeat the text of their cause.
        let cause = error.to_string();
        if !text.contains(&cause) {
            text = format!("{text}: {cause}");
        }
        source = error.source();
    }
    text
}

/// Whether the call failed while connecting, so that the pod has seen nothing of it.
pub(crate) fn was_not_sent(status: &Status) -> bool {
    std::iter::successors(std::error::Error::source(status), |error| error.source())
        .any(<dyn std::error::Error>::is::<ConnectError>)
}

#[cfg(test)]
mod tests {
    use tokio::io::AsyncReadExt;
    use tokio::net::{TcpListener, TcpSocket};

    use super::*;
    use crate::proto::shard_service_client::ShardServiceClient;

    async fn failure_of_call_to(address: std::net::SocketAddr) -> Status {
        let endpoint = anabranch_net::grpc::endpoint(format!("http://{address}")).unwrap();
        let mut client = ShardServiceClient::new(endpoint.connect_lazy());
        let response = client.execute(pb::ExecuteRequest::default()).await;
        response.unwrap_err()
    }

    #[tokio::test]
    async fn a_refused_connection_has_sent_nothing_and_a_broken_one_may_have() {
        let not_listening = TcpSocket::new_v4().unwrap();
        not_listening.bind(([127, 0, 0, 1], 0).into()).unwrap();
        let refused = failure_of_call_to(not_listening.local_addr().unwrap()).await;
        assert!(was_not_sent(&refused), "{refused:?}");

        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        tokio::spawn(async move {
            let (mut connection, _) = listener.accept().await.unwrap();
            connection.read_exact(&mut [0; 40]).await.unwrap();
        });
        let broken = failure_of_call_to(address).await;
        assert!(!was_not_sent(&broken), "{broken:?}");
    }

    #[tokio::test]
    async fn an_error_names_its_cause_once() {
        let not_listening = TcpSocket::new_v4().unwrap();
        not_listening.bind(([127, 0, 0, 1], 0).into()).unwrap();
        let text = describe(&failure_of_call_to(not_listening.local_addr().unwrap()).await);
        for part in ["tcp connect error", "Connection refused"] {
            assert_eq!(text.matches(part).count(), 1, "{text}");
        }
    }

    #[test]
    fn failures_of_one_replica_are_retried_on_the_next() {
        let needs_next_replica = |reason| {
            let refused = messages::refused(reason, "no");
            let outcome = Some(facts_response::Outcome::Refused(refused));
            pb::FactsResponse { outcome }.needs_next_replica()
        };
        for reason in [Reason::NoReplica, Reason::OutcomeUnknown, Reason::Failed] {
            assert!(needs_next_replica(reason), "{reason:?}");
        }
        // All replicas would respond the same, or the response names the leader.
        for reason in [
            Reason::RetryLater,
            Reason::StaleEpoch,
            Reason::Closed,
            Reason::NotLeader,
        ] {
            assert!(!needs_next_replica(reason), "{reason:?}");
        }
        assert!(!pb::FactsResponse { outcome: None }.needs_next_replica());
        // Only the leader executes commands.
        let refused = Some(messages::refused(Reason::Failed, "not now"));
        assert!(!pb::ControlResponse { refused }.needs_next_replica());
    }
}
