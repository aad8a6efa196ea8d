//! Converts the identity of an API call, and what its earlier attempts have stored, to protobuf messages and back.

use anabranch_domain::Timestamp;
use anabranch_domain::shard_state::{AppendNumbers, CallId, CallRun, StoredRun};
use smallvec::SmallVec;

use crate::{CallAttempt, CallPart, Malformed, ReceivedAttempt, proto as pb};

pub(crate) fn attempt_to(attempt: CallAttempt) -> pb::CallAttempt {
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
    call: ReceivedAttempt,
    indexes: impl IntoIterator<Item = &'a u16>,
) -> pb::CallPart {
    pb::CallPart {
        attempt: Some(attempt_to(call.attempt)),
        indexes: indexes.into_iter().map(|&index| index.into()).collect(),
        received_ms: call.received.as_millis(),
    }
}

/// Decodes `part` with only some of its `indexes`.
pub(crate) fn part_with(part: &pb::CallPart, indexes: &[u32]) -> Result<CallPart, Malformed> {
    let valid = |&index: &u32| {
        u16::try_from(index)
            .ok()
            .filter(|index| *index <= CallRun::INDEX_MAX)
    };
    let indexes = indexes
        .iter()
        .map(valid)
        .collect::<Option<SmallVec<_>>>()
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

pub(crate) fn run_from(stored: &pb::StoredRun) -> Option<StoredRun> {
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
