//! `PutRecords` from the Kinesis Producer Library (KPL): makes it send all members of a misrouted aggregate again.
//!
//! Readers discard such an aggregate as a whole. But since 0.15.12, a KPL that has meanwhile learnt of the shard resends only the
//! members of other shards, so the rest would be lost. It resends all of them if the result names a shard that it does not know
//! (`succeed_if_correct_shard` in `retrier.cc`). An error would not do, because the KPL then keeps its outdated list of shards.

use anabranch_domain::ShardId;
use anabranch_status::misrouted::{PutEntry, is_misrouted};
use anabranch_wire::shapes::{PutRecordsInput, PutRecordsOutput};
use anabranch_wire::{ApiError, Text};

use super::put_records;
use crate::request::addressing;
use crate::routing::Sender;
use crate::services::Services;

/// No stream has this shard.
const UNKNOWN_SHARD: &str = "shardId-999999999999";

pub(crate) async fn execute(
    services: &Services,
    sender: Option<Sender<'_>>,
    input: PutRecordsInput,
) -> Result<PutRecordsOutput, ApiError> {
    let mut output = put_records::execute(services, sender, input.clone()).await?;
    // The shards may be newer than the start of the call.
    let snapshot = services.snapshot();
    let found = addressing::serving_stream(
        &snapshot,
        input.stream_name.as_deref(),
        input.stream_arn.as_deref(),
    );
    let Ok(stream) = found else {
        return Ok(output);
    };
    for (request, result) in input.records.into_iter().zip(&mut output.records) {
        let id = result.shard_id.as_deref();
        let shard = id.and_then(|id| stream.shards.get(&id.parse::<ShardId>().ok()?));
        let entry = PutEntry {
            partition_key: request.partition_key.as_deref(),
            explicit_hash_key: request.explicit_hash_key.and_then(|it| it.parse().ok()),
            data: request.data,
        };
        if shard.is_some_and(|shard| is_misrouted(&stream, shard, &entry)) {
            result.shard_id = Some(Text::from_static(UNKNOWN_SHARD));
        }
    }
    Ok(output)
}
