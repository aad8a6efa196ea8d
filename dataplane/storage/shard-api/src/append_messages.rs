//! Converts the parts of a put to protobuf messages and back. Pure.

use std::time::Duration;

use anabranch_domain::ShardUid;
use anabranch_domain::shard_state::AppendToken;
use anabranch_store::entry::{self, PackedRecords};
use bytes::{Bytes, BytesMut};

use crate::{Attempt, Malformed, PackedAppend, Put, PutPart, calls, messages, proto as pb};

/// One append of a request, without the encryption key.
#[derive(Debug)]
pub struct ReceivedAppend {
    pub shard: ShardUid,
    pub append: PackedAppend,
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

/// The request for all `parts`.
pub(crate) fn many_to<'a>(
    put: Put<'_>,
    parts: impl Iterator<Item = &'a PutPart> + Clone,
    time_limit: Duration,
) -> pb::AppendManyRequest {
    let appends = parts
        .clone()
        .map(|part| {
            let uid = part.shard.uid.to_bits();
            let token = part.token.to_bits();
            pb::ShardAppend {
                uid_high: high_half(uid),
                uid_low: low_half(uid),
                token_high: high_half(token),
                token_low: low_half(token),
                record_count: part.record_count(),
                is_admitted: part.attempt == Attempt::Repeated,
            }
        })
        .collect();
    let packed_records = put.pack(parts.clone());
    let indexes = parts.flat_map(|part| &part.indexes);
    pb::AppendManyRequest {
        id: 0,
        time_limit_ms: millis(time_limit),
        key_id: key_id(put),
        appends,
        packed_records,
        records: Vec::new(),
        call: put.call.map(|call| calls::part_to(call, indexes)),
        throttled_records: 0,
    }
}

/// Like [`many_to`], for a pod of the previous release.
pub(crate) fn many_to_unpacked<'a>(
    put: Put<'_>,
    parts: impl Iterator<Item = &'a PutPart> + Clone,
    time_limit: Duration,
) -> pb::AppendManyRequest {
    let records = parts.clone().flat_map(|part| put.records_of(part));
    pb::AppendManyRequest {
        records: records.cloned().map(messages::record_to).collect(),
        packed_records: Bytes::new(),
        ..many_to(put, parts, time_limit)
    }
}

/// Packs the records from a gateway of the previous release.
fn pack(records: Vec<pb::Record>) -> Result<Bytes, Malformed> {
    let mut buffer = BytesMut::new();
    for record in records {
        let record = messages::record_from(record)?;
        entry::pack((&record).into(), &mut buffer).map_err(|_| Malformed("record"))?;
    }
    Ok(buffer.freeze())
}

/// Fails if any append is malformed. The appends share the bytes of the request.
pub fn many_from(request: pb::AppendManyRequest) -> Result<Vec<ReceivedAppend>, Malformed> {
    let total: usize = (request.appends.iter())
        .map(|append| append.record_count as usize)
        .sum();
    let call = request.call.as_ref();
    if call.is_some_and(|call| call.indexes.len() != total) {
        return Err(Malformed("indexes"));
    }
    let mut rest = if request.records.is_empty() {
        request.packed_records
    } else {
        pack(request.records)?
    };
    let mut received = Vec::with_capacity(request.appends.len());
    let mut first = 0;
    for append in &request.appends {
        let records = PackedRecords::split_from(&mut rest, append.record_count);
        let records = records.filter(|records| records.count() > 0);
        let records = records.ok_or(Malformed("record_count"))?;
        let end = first + append.record_count as usize;
        let call = call.map(|call| calls::part_with(call, &call.indexes[first..end]));
        first = end;
        let token = AppendToken::from_bits(whole(append.token_high, append.token_low));
        received.push(ReceivedAppend {
            shard: ShardUid::from_bits(whole(append.uid_high, append.uid_low)),
            append: PackedAppend {
                records,
                token: Some(token),
                call: call.transpose()?,
                encryption_key: None,
            },
            attempt: Attempt::of_message(append.is_admitted),
        });
    }
    if !rest.is_empty() {
        return Err(Malformed("record_count"));
    }
    Ok(received)
}
