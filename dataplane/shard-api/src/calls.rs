//! Tells shards which API call an append belongs to, and asks them what earlier attempts of a call have stored.

use anabranch_domain::Timestamp;
use anabranch_domain::catalog::{Shard, Stream};
use anabranch_domain::shard_state::{AppendNumbers, CallId, CallRun, StoredRun};
use tonic::Code;

use crate::remote::RemoteShards;
use crate::remote_client::{REDIRECTS_MAX, append_timeout};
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

pub(crate) fn part_to(part: &CallPart) -> pb::CallPart {
    pb::CallPart {
        attempt: Some(attempt_to(part.attempt)),
        indexes: part.indexes.iter().map(|&index| index.into()).collect(),
        received_ms: part.received.as_millis(),
    }
}

/// Decodes the part of an append that has `record_count` records.
pub fn part_from(part: &pb::CallPart, record_count: usize) -> Result<CallPart, Malformed> {
    let valid = |&index: &u32| {
        u16::try_from(index)
            .ok()
            .filter(|it| *it <= CallRun::INDEX_MAX)
    };
    let indexes: Option<Vec<u16>> = part.indexes.iter().map(valid).collect();
    let indexes = indexes
        .filter(|it| it.len() == record_count && it.is_sorted_by(|one, next| one < next))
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

impl ShardResponse for pb::FindCallResponse {
    fn refused(&self) -> Option<&pb::Refused> {
        self.refused.as_ref()
    }
}

impl RemoteShards {
    /// Asks the shard's leader. Follows redirects, and leaves other retries to the caller.
    pub(crate) async fn find_call_at_leader(
        &self,
        stream: &Stream,
        shard: &Shard,
        attempt: CallAttempt,
    ) -> Result<Vec<StoredRun>, AppendError> {
        let request = pb::FindCallRequest {
            shard: Some(messages::shard_to(&stream.name, shard)),
            attempt: Some(attempt_to(attempt)),
        };
        for _ in 0..REDIRECTS_MAX {
            let Some(pod) = self.leader_of(shard) else {
                break;
            };
            let call = async { self.client(&pod)?.find_call(request.clone()).await };
            let response = match within(append_timeout(shard), call).await {
                Ok(response) => response,
                // A pod of an earlier release knows no calls.
                Err(status) if status.code() == Code::Unimplemented => return Ok(Vec::new()),
                Err(status) => {
                    self.note_leader(shard, &pod, None);
                    return Err(AppendError::Unavailable(describe(&status)));
                }
            };
            if response.needs_next_replica() {
                self.note_leader(shard, &pod, None);
            }
            match response.refused.map(messages::append_error_from) {
                None => return Ok(response.runs.iter().filter_map(run_from).collect()),
                Some(AppendError::NotLeader { leader }) => {
                    self.note_leader(shard, &pod, leader.clone());
                    if leader.is_none() {
                        break;
                    }
                }
                Some(error) => return Err(error),
            }
        }
        Err(AppendError::Unavailable(
            "the shard has no leader yet".to_owned(),
        ))
    }
}
