//! Asks the leaders of shards which records the earlier attempts of an API call have stored.

use anabranch_domain::PodName;
use anabranch_domain::catalog::Shard;
use anabranch_domain::shard_state::StoredRun;
use futures_util::future::join_all;
use tonic::Code;

use super::{RemoteShards, append_timeout};
use crate::append_messages::millis;
use crate::calls::{attempt_to, run_from};
use crate::pods::appender::RESPONSE_MARGIN;
use crate::pods::leaders::{Hop, LeaderError, REDIRECTS_MAX};
use crate::pods::responses::{describe, name_pod, within};
use crate::proto::refused::Reason;
use crate::{AppendError, CallAttempt, messages, proto as pb};

/// A shard without a result.
struct Pending<'a> {
    /// Its index among the shards of the request.
    index: usize,
    shard: &'a Shard,
}

/// The shards of one message to a pod, and one response for each.
struct Exchange<'a> {
    pod: PodName,
    asked: Vec<Pending<'a>>,
    responses: Vec<pb::FoundRuns>,
}

impl RemoteShards {
    /// Asks the leaders of `shards`, with one call to each pod. Follows redirects, and leaves other retries to the caller.
    pub(super) async fn find_call_at_leaders(
        &self,
        shards: &[&Shard],
        attempt: CallAttempt,
    ) -> Vec<Result<Vec<StoredRun>, AppendError>> {
        let no_leader = AppendError::Unavailable(LeaderError::NoLeader.to_string());
        let mut results = vec![Err(no_leader); shards.len()];
        let mut unsent: Vec<_> = shards
            .iter()
            .enumerate()
            .map(|(index, &shard)| Pending { index, shard })
            .collect();

        for _ in 0..REDIRECTS_MAX {
            let mut calls = Vec::new();
            for group in self
                .pods
                .by_leader(unsent.drain(..), |pending| pending.shard)
            {
                if let Some(pod) = group.pod {
                    calls.push(self.find_call_at(pod, group.items, attempt));
                }
            }
            for exchange in join_all(calls).await {
                for (pending, found) in exchange.asked.into_iter().zip(exchange.responses) {
                    let hop = self
                        .pods
                        .note_response(pending.shard, &exchange.pod, &found);
                    match (hop, found.refused) {
                        (Hop::Redirected, _) => unsent.push(pending),
                        (Hop::NoLeader, _) => {}
                        (Hop::Answered, Some(refused)) => {
                            let mut error = messages::append_error_from(refused);
                            name_pod(&mut error, &exchange.pod);
                            results[pending.index] = Err(error);
                        }
                        (Hop::Answered, None) => {
                            results[pending.index] =
                                Ok(found.runs.iter().filter_map(run_from).collect());
                        }
                    }
                }
            }
        }
        results
    }

    async fn find_call_at<'a>(
        &self,
        pod: PodName,
        asked: Vec<Pending<'a>>,
        attempt: CallAttempt,
    ) -> Exchange<'a> {
        let limits = asked.iter().map(|pending| append_timeout(pending.shard));
        let time_limit = limits.min().unwrap_or_default();
        let uids = asked
            .iter()
            .map(|pending| pending.shard.uid.to_bytes().to_vec().into());
        let request = pb::FindCallRequest {
            uids: uids.collect(),
            attempt: Some(attempt_to(attempt)),
            time_limit_ms: millis(time_limit.saturating_sub(RESPONSE_MARGIN)),
        };

        let call = async { self.pods.client(&pod)?.find_call(request).await };
        let unknown = |text: String| pb::FoundRuns {
            refused: Some(messages::refused(Reason::OutcomeUnknown, text)),
            runs: Vec::new(),
        };
        let count = asked.len();
        let pending = self.pods.begin_call(&pod, &asked, |asked| asked.shard);
        let result = within(time_limit, call).await;
        pending.finish();
        let responses = match result {
            Ok(response) if response.results.len() == count => response.results,
            Ok(_) => {
                let text = "the number of results is not that of the shards";
                vec![unknown(text.to_owned()); count]
            }
            // A pod of an earlier release knows no calls.
            Err(status) if status.code() == Code::Unimplemented => {
                vec![pb::FoundRuns::default(); count]
            }
            Err(status) => vec![unknown(describe(&status)); count],
        };
        Exchange {
            pod,
            asked,
            responses,
        }
    }
}
