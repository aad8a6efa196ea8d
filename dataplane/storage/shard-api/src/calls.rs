//! Tells shards which API call an append belongs to, and asks them what earlier attempts of a call have stored.

use anabranch_domain::catalog::Shard;
use anabranch_domain::shard_state::{AppendNumbers, CallId, CallRun, StoredRun};
use anabranch_domain::{PodName, Timestamp};
use futures_util::future::join_all;
use tonic::Code;

use crate::append_messages::millis;
use crate::appends::RESPONSE_MARGIN;
use crate::proto::refused::Reason;
use crate::redirects::{Hop, LeaderError, REDIRECTS_MAX};
use crate::remote::RemoteShards;
use crate::remote_client::append_timeout;
use crate::responses::{ShardResponse, describe, within};
use crate::{AppendError, Malformed, messages, proto as pb};

/// One HTTP request of an SDK for a call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CallAttempt {
    pub call: CallId,
    /// Counted from 1.
    pub number: u32,
}

/// The part of a call that one append has.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CallPart {
    pub attempt: CallAttempt,
    /// For each record of the append, its index as in a [`CallRun`]. Ascending.
    pub indexes: Vec<u16>,
    /// When the attempt reached the gateway.
    pub received: Timestamp,
}

/// Removes the items with the ascending `indexes`.
pub fn remove_at<T>(items: &mut Vec<T>, indexes: &[usize]) {
    let mut all = 0..;
    items.retain(|_| {
        all.next()
            .is_some_and(|index| indexes.binary_search(&index).is_err())
    });
}

fn attempt_to(attempt: CallAttempt) -> pb::CallAttempt {
    pb::CallAttempt {
        call: attempt.call.0.to_vec().into(),
        number: attempt.number,
    }
}

pub fn attempt_from(attempt: Option<&pb::CallAttempt>) -> Result<CallAttempt, Malformed> {
    let attempt = attempt.ok_or(Malformed("attempt"))?;
    let call = attempt.call[..].try_into().map_err(|_| Malformed("call"))?;
    Ok(CallAttempt {
        call: CallId(call),
        number: attempt.number,
    })
}

pub(crate) fn part_to<'a>(
    (attempt, received): (CallAttempt, Timestamp),
    indexes: impl IntoIterator<Item = &'a u16>,
) -> pb::CallPart {
    pb::CallPart {
        attempt: Some(attempt_to(attempt)),
        indexes: indexes.into_iter().map(|&index| index.into()).collect(),
        received_ms: received.as_millis(),
    }
}

/// Decodes the part of an append that has `record_count` records.
pub(crate) fn part_from(part: &pb::CallPart, record_count: usize) -> Result<CallPart, Malformed> {
    if part.indexes.len() != record_count {
        return Err(Malformed("indexes"));
    }
    part_with(part, &part.indexes)
}

/// Decodes `part` with only some of its `indexes`.
pub(crate) fn part_with(part: &pb::CallPart, indexes: &[u32]) -> Result<CallPart, Malformed> {
    let valid = |&index: &u32| {
        u16::try_from(index)
            .ok()
            .filter(|index| *index <= CallRun::INDEX_MAX)
    };
    let indexes: Option<Vec<u16>> = indexes.iter().map(valid).collect();
    let indexes = indexes
        .filter(|indexes| indexes.is_sorted_by(|one, next| one < next))
        .ok_or(Malformed("indexes"))?;
    Ok(CallPart {
        attempt: attempt_from(part.attempt.as_ref())?,
        indexes,
        received: Timestamp::from_millis(part.received_ms),
    })
}

pub fn run_to(stored: StoredRun) -> pb::StoredRun {
    pb::StoredRun {
        first_index: stored.run.first_index.into(),
        count: stored.run.count.into(),
        first_ordinal: stored.numbers.first_ordinal,
        arrival_ms: stored.numbers.arrival.as_millis(),
    }
}

fn run_from(stored: &pb::StoredRun) -> Option<StoredRun> {
    Some(StoredRun {
        run: CallRun {
            first_index: stored.first_index.try_into().ok()?,
            count: stored.count.try_into().ok()?,
        },
        numbers: AppendNumbers {
            first_ordinal: stored.first_ordinal,
            arrival: Timestamp::from_millis(stored.arrival_ms),
        },
    })
}

impl ShardResponse for pb::FoundRuns {
    fn refused(&self) -> Option<&pb::Refused> {
        self.refused.as_ref()
    }
}

impl RemoteShards {
    /// Asks the leaders of `shards`, with one call to each pod. Follows redirects, and leaves other retries to the caller.
    pub(crate) async fn find_call_at_leaders(
        &self,
        shards: &[&Shard],
        attempt: CallAttempt,
    ) -> Vec<Result<Vec<StoredRun>, AppendError>> {
        let no_leader = AppendError::Unavailable(LeaderError::NoLeader.to_string());
        let mut results = vec![Err(no_leader); shards.len()];
        let mut pending: Vec<_> = shards.iter().copied().enumerate().collect();
        for _ in 0..REDIRECTS_MAX {
            let mut calls = Vec::new();
            for (pod, asked) in self.by_leader(pending.drain(..), |(_, shard)| shard) {
                calls.extend(pod.map(|pod| self.find_call_at(pod, asked, attempt)));
            }
            for (pod, asked, responses) in join_all(calls).await {
                for ((index, shard), found) in asked.into_iter().zip(responses) {
                    match (self.note_response(shard, &pod, &found), found.refused) {
                        (Hop::Redirected, _) => pending.push((index, shard)),
                        (Hop::NoLeader, _) => {}
                        (Hop::Answered, Some(refused)) => {
                            results[index] = Err(messages::append_error_from(refused));
                        }
                        (Hop::Answered, None) => {
                            results[index] = Ok(found.runs.iter().filter_map(run_from).collect());
                        }
                    }
                }
            }
        }
        results
    }

    /// Returns its arguments, and one response for each shard.
    async fn find_call_at<'a>(
        &self,
        pod: PodName,
        asked: Vec<(usize, &'a Shard)>,
        attempt: CallAttempt,
    ) -> (PodName, Vec<(usize, &'a Shard)>, Vec<pb::FoundRuns>) {
        let limits = asked.iter().map(|(_, shard)| append_timeout(shard));
        let time_limit = limits.min().unwrap_or_default();
        let uids = asked
            .iter()
            .map(|(_, shard)| shard.uid.to_bytes().to_vec().into());
        let request = pb::FindCallRequest {
            uids: uids.collect(),
            attempt: Some(attempt_to(attempt)),
            time_limit_ms: millis(time_limit.saturating_sub(RESPONSE_MARGIN)),
        };
        let call = async { self.client(&pod)?.find_call(request).await };
        let failure = match within(time_limit, call).await {
            Ok(it) if it.results.len() == asked.len() => return (pod, asked, it.results),
            Ok(_) => Some("the number of results is not that of the shards".to_owned()),
            // A pod of an earlier release knows no calls.
            Err(status) if status.code() == Code::Unimplemented => None,
            Err(status) => Some(describe(&status)),
        };
        let found = pb::FoundRuns {
            refused: failure.map(|text| messages::refused(Reason::OutcomeUnknown, text)),
            runs: Vec::new(),
        };
        let responses = vec![found; asked.len()];
        (pod, asked, responses)
    }
}
