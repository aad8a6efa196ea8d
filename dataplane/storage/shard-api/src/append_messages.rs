//! Converts the parts of a put to protobuf messages and back. Pure.

use std::time::Duration;

use anabranch_domain::ShardUid;
use anabranch_domain::shard_state::AppendToken;

use crate::{Append, Attempt, Malformed, Put, PutPart, calls, messages, proto as pb};

/// One append of a request, without the encryption key.
#[derive(Debug)]
pub struct ReceivedAppend {
    pub shard: ShardUid,
    pub append: Append,
    pub attempt: Attempt,
}

pub(crate) fn millis(time_limit: Duration) -> u32 {
    u32::try_from(time_limit.as_millis()).unwrap_or(u32::MAX)
}

fn key_id(put: Put<'_>) -> String {
    let id = put.stream.encryption.as_ref();
    id.map(|id| id.as_str().to_owned()).unwrap_or_default()
}

fn high_half(bits: u128) -> u64 {
    low_half(bits >> 64)
}

fn low_half(bits: u128) -> u64 {
    u64::try_from(bits & u128::from(u64::MAX)).expect("64 bits are left")
}

fn whole(high: u64, low: u64) -> u128 {
    (u128::from(high) << 64) | u128::from(low)
}

/// The request for all `parts`. It shares the data of the records.
pub(crate) fn many_to<'a>(
    put: Put<'_>,
    parts: impl Iterator<Item = &'a PutPart> + Clone,
    time_limit: Duration,
) -> pb::AppendManyRequest {
    let mut records = Vec::with_capacity(parts.clone().map(|it| it.places.len()).sum());
    let appends = parts
        .clone()
        .map(|part| {
            records.extend(put.records_of(part).cloned().map(messages::record_to));
            let uid = part.shard.uid.to_bits();
            let token = part.token.to_bits();
            pb::ShardAppend {
                uid_high: high_half(uid),
                uid_low: low_half(uid),
                token_high: high_half(token),
                token_low: low_half(token),
                record_count: u32::try_from(part.places.len())
                    .expect("a request has fewer records"),
                is_admitted: part.attempt == Attempt::Repeated,
            }
        })
        .collect();
    let indexes = parts.flat_map(|part| &part.indexes);
    pb::AppendManyRequest {
        id: 0,
        time_limit_ms: millis(time_limit),
        key_id: key_id(put),
        appends,
        records,
        call: put.call.map(|call| calls::part_to(call, indexes)),
        throttled_records: 0,
    }
}

/// Fails if any append is malformed.
pub fn many_from(request: pb::AppendManyRequest) -> Result<Vec<ReceivedAppend>, Malformed> {
    let total = request.records.len();
    if request
        .call
        .as_ref()
        .is_some_and(|call| call.indexes.len() != total)
    {
        return Err(Malformed("indexes"));
    }
    let mut rest = request.records.into_iter();
    let mut received = Vec::with_capacity(request.appends.len());
    for append in &request.appends {
        let first = total - rest.len();
        let count = append.record_count as usize;
        if count == 0 || count > rest.len() {
            return Err(Malformed("record_count"));
        }
        let mut records = Vec::with_capacity(count);
        for record in rest.by_ref().take(count) {
            records.push(messages::record_from(record)?);
        }
        let call = request
            .call
            .as_ref()
            .map(|call| calls::part_with(call, &call.indexes[first..first + count]));
        let token = AppendToken::from_bits(whole(append.token_high, append.token_low));
        received.push(ReceivedAppend {
            shard: ShardUid::from_bits(whole(append.uid_high, append.uid_low)),
            append: Append {
                records,
                token: Some(token),
                call: call.transpose()?,
                encryption_key: None,
            },
            attempt: Attempt::of_message(append.is_admitted),
        });
    }
    if rest.len() > 0 {
        return Err(Malformed("record_count"));
    }
    Ok(received)
}
