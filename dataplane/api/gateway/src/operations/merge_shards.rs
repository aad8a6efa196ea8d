//! `MergeShards`: merges two adjacent shards.

use anabranch_access::Caller;
use anabranch_domain::catalog::MergeShards;
use anabranch_wire::ApiError;
use anabranch_wire::shapes::MergeShardsInput;

use crate::request::addressing::StreamAddress;
use crate::request::{addressing, change, parse};
use crate::services::Services;

pub(crate) async fn execute(
    services: &Services,
    caller: &Caller,
    input: MergeShardsInput,
) -> Result<(), ApiError> {
    let address = StreamAddress::new(input.stream_name.as_ref(), input.stream_arn.as_ref());
    let account = services.snapshot().account.id;
    let shard_id = |text: &str| parse::shard_id(text, address.name(), account.as_str());
    let shard = shard_id(&input.shard_to_merge)?;
    let adjacent = shard_id(&input.adjacent_shard_to_merge)?;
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
