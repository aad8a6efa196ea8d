//! Sends the parts of a put to the leaders of their shards, and sends again what a pod has admitted of a partly throttled part.
//!
//! If a response is lost, the outcome is unknown, and the caller retries with the same token.

use std::borrow::Cow;
use std::sync::Arc;

use anabranch_domain::PodName;
use anabranch_domain::catalog::Shard;

use super::{RemoteShards, append_timeout};
use crate::pods::Connection;
use crate::pods::leader_calls::{LeaderCall, Routed};
use crate::pods::leaders::LeaderError;
use crate::pods::responses::{append_result, name_pod, unavailable};
use crate::{AppendResult, Attempt, Put, PutPart, proto as pb};

/// A part without a result.
pub(crate) struct Pending<'a> {
    /// Its index among the parts.
    index: usize,
    /// Without the `throttled` records.
    part: Cow<'a, PutPart>,
    throttled: Vec<usize>,
}

impl<'a> LeaderCall for Put<'a> {
    type Item = Pending<'a>;
    type Response = pb::AppendResponse;

    fn shard(pending: &Self::Item) -> &Shard {
        &pending.part.shard
    }

    async fn send(
        &self,
        connection: &Arc<Connection>,
        items: &[Routed<Pending<'a>>],
    ) -> Result<Vec<pb::AppendResponse>, LeaderError> {
        let parts = items.iter().map(part_of);
        let limits = parts.clone().map(|part| append_timeout(&part.shard));
        let time_limit = limits.min().unwrap_or_default();
        connection.appends.append(*self, parts, time_limit).await
    }
}

fn part_of<'a>(routed: &'a Routed<Pending<'_>>) -> &'a PutPart {
    &routed.item.part
}

impl RemoteShards {
    /// Returns one result for each part.
    pub(super) async fn append_at_leaders<'a>(
        &self,
        put: Put<'a>,
        parts: &'a [PutPart],
    ) -> Vec<AppendResult> {
        let mut results: Vec<Option<AppendResult>> = parts.iter().map(|_| None).collect();
        let pending = parts.iter().enumerate().map(|(index, part)| Pending {
            index,
            part: Cow::Borrowed(part),
            throttled: Vec::new(),
        });
        let settle = |mut pending: Pending<'a>,
                      pod: Option<&PodName>,
                      response: Result<pb::AppendResponse, LeaderError>| {
            let count = pending.part.places.len();
            let mut result = match response {
                Ok(response) => append_result(response, count),
                Err(error) => unavailable(&error.to_string()),
            };
            let is_partly_throttled = result.outcome.is_none() && result.throttled.len() < count;
            if !pending.throttled.is_empty() {
                result.throttled = pending.throttled;
            } else if is_partly_throttled {
                // The pod has written nothing, so the token will stand for the admitted records only.
                let part = pending.part.to_mut();
                part.remove(&result.throttled);
                part.attempt = Attempt::Repeated;
                pending.throttled = result.throttled;
                return Some(pending.into());
            }
            if let (Some(pod), Some(Err(error))) = (pod, &mut result.outcome) {
                name_pod(error, pod);
            }
            results[pending.index] = Some(result);
            None
        };
        let pending: Vec<_> = pending.collect();
        self.pods.call_leaders(&put, pending, settle).await;
        let results = results
            .into_iter()
            .map(|result| result.expect("no part is pending"));
        results.collect()
    }
}
