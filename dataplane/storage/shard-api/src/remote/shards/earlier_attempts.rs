//! Asks the leaders of shards which records the earlier attempts of an API call have stored.

use std::sync::Arc;

use anabranch_domain::PodName;
use anabranch_domain::catalog::Shard;
use anabranch_domain::shard_state::StoredRun;

use super::{RemoteShards, append_timeout};
use crate::append_messages::millis;
use crate::calls::{attempt_to, run_from};
use crate::pods::Connection;
use crate::pods::appender::RESPONSE_MARGIN;
use crate::pods::leader_calls::{LeaderCall, Routed};
use crate::pods::leaders::LeaderError;
use crate::pods::responses::{describe, name_pod, within};
use crate::proto::refused::Reason;
use crate::{AppendError, CallAttempt, messages, proto as pb};

/// A shard without a result.
pub(crate) struct Pending {
    /// Its index among the shards of the request.
    index: usize,
    shard: Shard,
}

impl RemoteShards {
    /// Returns one result for each of `shards`.
    pub(super) async fn find_call_at_leaders(
        &self,
        shards: &[&Shard],
        attempt: CallAttempt,
    ) -> Vec<Result<Vec<StoredRun>, AppendError>> {
        let no_leader = AppendError::Unavailable(LeaderError::NoLeader.to_string());
        let mut results = vec![Err(no_leader); shards.len()];
        let pending = shards.iter().enumerate().map(|(index, &shard)| Pending {
            index,
            shard: shard.clone(),
        });
        let settle =
            |pending: Pending, pod: Option<&PodName>, found: Result<pb::FoundRuns, LeaderError>| {
                let mut result = match found {
                    Ok(pb::FoundRuns {
                        refused: Some(refused),
                        ..
                    }) => Err(messages::append_error_from(refused)),
                    Ok(found) => Ok(found.runs.iter().filter_map(run_from).collect()),
                    Err(error) => Err(AppendError::Unavailable(error.to_string())),
                };
                if let (Some(pod), Err(error)) = (pod, &mut result) {
                    name_pod(error, pod);
                }
                results[pending.index] = result;
                None
            };
        let pending: Vec<_> = pending.collect();
        self.pods.call_leaders(&attempt, pending, settle).await;
        results
    }
}

impl LeaderCall for CallAttempt {
    type Item = Pending;
    type Response = pb::FoundRuns;

    fn shard(pending: &Pending) -> &Shard {
        &pending.shard
    }

    async fn send(
        &self,
        connection: &Arc<Connection>,
        asked: &[Routed<Pending>],
    ) -> Result<Vec<pb::FoundRuns>, LeaderError> {
        let limits = asked.iter().map(|it| append_timeout(&it.item.shard));
        let time_limit = limits.min().unwrap_or_default();
        let uids = asked
            .iter()
            .map(|it| it.item.shard.uid.to_bytes().to_vec().into());
        let request = pb::FindCallRequest {
            uids: uids.collect(),
            attempt: Some(attempt_to(*self)),
            time_limit_ms: millis(time_limit.saturating_sub(RESPONSE_MARGIN)),
        };

        let unknown = |text: String| pb::FoundRuns {
            refused: Some(messages::refused(Reason::OutcomeUnknown, text)),
            runs: Vec::new(),
        };
        let count = asked.len();
        let mut client = connection.client();
        let result = within(time_limit, client.find_call(request)).await;
        Ok(match result {
            Ok(response) if response.results.len() == count => response.results,
            Ok(_) => {
                let text = "the number of results is not that of the shards";
                vec![unknown(text.to_owned()); count]
            }
            Err(status) => vec![unknown(describe(&status)); count],
        })
    }
}
