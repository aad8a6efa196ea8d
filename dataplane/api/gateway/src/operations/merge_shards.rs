//! `MergeShards`: merges two adjacent shards.

use anabranch_access::Caller;
use anabranch_domain::ShardId;
use anabranch_domain::catalog::MergeShards;
use anabranch_wire::ApiError;
use anabranch_wire::shapes::MergeShardsInput;

use crate::request::addressing::StreamAddress;
use crate::request::{addressing, change, parse};
use crate::services::Services;

fn validate(
    input: &MergeShardsInput,
    stream: &str,
    account: &str,
) -> Result<(ShardId, ShardId), ApiError> {
    let shard = parse::shard_id(&input.shard_to_merge, stream, account)?;
    let adjacent = parse::shard_id(&input.adjacent_shard_to_merge, stream, account)?;
    Ok((shard, adjacent))
}

pub(crate) async fn execute(
    services: &Services,
    caller: &Caller,
    input: MergeShardsInput,
) -> Result<(), ApiError> {
    let address = StreamAddress::new(input.stream_name.as_ref(), input.stream_arn.as_ref());
    let (shard, adjacent) = validate(
        &input,
        address.name(),
        services.snapshot().account.id.as_str(),
    )?;
    let stream = addressing::stream(&services.snapshot(), address)?;
    let reason = change::reason(caller, "MergeShards");
    let change = MergeShards {
        stream: stream.name.clone(),
        shard,
        adjacent,
        reason,
    };
    change::commit(services, change.into(), stream.name.as_str()).await?;
    change::wait_until_active(services, &stream.name, stream.uid).await;
    Ok(())
}
