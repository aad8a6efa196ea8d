//! Sends the parts of a put to the leaders of their shards: one message to each pod, and further ones for the parts that a
//! pod has redirected or partly throttled. No pod waits for another.
//!
//! If a response is lost, the outcome is unknown, and the caller retries with the same token.

use std::borrow::Cow;

use anabranch_domain::PodName;
use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;

use super::{RemoteShards, append_timeout};
use crate::pods::leaders::{Hop, LeaderError, REDIRECTS_MAX};
use crate::pods::responses::{append_result, name_pod, unavailable};
use crate::{AppendResult, Attempt, Put, PutPart, proto as pb};

/// A part without a result.
struct Pending<'a> {
    /// Its index among the parts.
    index: usize,
    /// Without the `throttled` records.
    part: Cow<'a, PutPart>,
    throttled: Vec<usize>,
    redirects: usize,
}

/// The parts of one message to a pod, and what came back.
struct Exchange<'a> {
    /// `None` for shards without assigned pods.
    pod: Option<PodName>,
    parts: Vec<Pending<'a>>,
    /// One response for each part, or why the pod was not called.
    responses: Result<Vec<pb::AppendResponse>, LeaderError>,
}

impl RemoteShards {
    /// Returns one result for each part.
    pub(super) async fn append_at_leaders(
        &self,
        put: Put<'_>,
        parts: &[PutPart],
    ) -> Vec<AppendResult> {
        let mut results: Vec<Option<AppendResult>> = parts.iter().map(|_| None).collect();
        let mut unsent: Vec<_> = parts
            .iter()
            .enumerate()
            .map(|(index, part)| Pending {
                index,
                part: Cow::Borrowed(part),
                throttled: Vec::new(),
                redirects: 0,
            })
            .collect();

        let mut messages = FuturesUnordered::new();
        loop {
            for group in self
                .pods
                .by_leader(unsent.drain(..), |pending| &pending.part.shard)
            {
                messages.push(self.send(put, group.pod, group.items));
            }
            let Some(exchange) = messages.next().await else {
                break;
            };

            let mut responses = exchange.responses.map(Vec::into_iter);
            for mut pending in exchange.parts {
                let mut result = match (&exchange.pod, &mut responses) {
                    (Some(pod), Ok(responses)) => {
                        let response = responses.next().expect("one for each part");
                        self.result_of(&mut pending, pod, response)
                    }
                    (_, Err(error)) => Some(unavailable(&error.to_string())),
                    (None, Ok(_)) => unreachable!("only a pod responds"),
                };
                if let Some(pod) = &exchange.pod
                    && let Some(result) = &mut result
                    && let Some(Err(error)) = &mut result.outcome
                {
                    name_pod(error, pod);
                }
                match result {
                    Some(result) if pending.throttled.is_empty() => {
                        results[pending.index] = Some(result);
                    }
                    Some(AppendResult { outcome, .. }) => {
                        let throttled = pending.throttled;
                        results[pending.index] = Some(AppendResult { throttled, outcome });
                    }
                    None => unsent.push(pending),
                }
            }
        }
        let results = results
            .into_iter()
            .map(|result| result.expect("no part is pending"));
        results.collect()
    }

    async fn send<'a>(
        &self,
        put: Put<'_>,
        pod: Option<PodName>,
        parts: Vec<Pending<'a>>,
    ) -> Exchange<'a> {
        let Some(name) = &pod else {
            return Exchange {
                pod,
                parts,
                responses: Err(LeaderError::Unassigned),
            };
        };
        let call = self
            .pods
            .begin_call(name, &parts, |pending| &pending.part.shard);
        let responses = match self.pods.connection(name) {
            Ok(connection) => {
                let limits = parts
                    .iter()
                    .map(|pending| append_timeout(&pending.part.shard));
                let time_limit = limits.min().unwrap_or_default();
                let sent = parts.iter().map(Pending::part);
                connection.appends.append(put, sent, time_limit).await
            }
            Err(no_address) => Err(LeaderError::NoAddress(no_address)),
        };
        call.finish();
        // The pod may be down for long while other replicas lead.
        if responses.is_err() {
            for pending in &parts {
                self.pods.note_leader(&pending.part.shard, name, None);
            }
        }
        Exchange {
            pod,
            parts,
            responses,
        }
    }

    /// `None` if the part must be sent again at once.
    fn result_of(
        &self,
        pending: &mut Pending<'_>,
        pod: &PodName,
        response: pb::AppendResponse,
    ) -> Option<AppendResult> {
        let hop = self.pods.note_response(&pending.part.shard, pod, &response);
        pending.redirects += usize::from(hop == Hop::Redirected);
        match hop {
            Hop::Redirected if pending.redirects < REDIRECTS_MAX => return None,
            Hop::Redirected | Hop::NoLeader => {
                return Some(unavailable(&LeaderError::NoLeader.to_string()));
            }
            Hop::Answered => {}
        }
        let count = pending.part.places.len();
        let result = append_result(response, count);
        let is_partly_throttled = result.outcome.is_none() && result.throttled.len() < count;
        if !is_partly_throttled || !pending.throttled.is_empty() {
            return Some(result);
        }
        // The pod has written nothing, so the token will stand for the admitted records only.
        let part = pending.part.to_mut();
        part.remove(&result.throttled);
        part.attempt = Attempt::Repeated;
        pending.throttled = result.throttled;
        pending.redirects = 0;
        None
    }
}

impl Pending<'_> {
    fn part(&self) -> &PutPart {
        &self.part
    }
}
