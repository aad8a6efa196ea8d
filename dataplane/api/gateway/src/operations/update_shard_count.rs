//! `UpdateShardCount`: scales a stream to a number of equally sized shards.

use anabranch_access::Caller;
use anabranch_domain::catalog::UpdateShardCount;
use anabranch_wire::ApiError;
use anabranch_wire::shapes::{UpdateShardCountInput, UpdateShardCountOutput};

use crate::request::addressing::StreamAddress;
use crate::request::{addressing, change, parse, render};
use crate::services::Services;

pub(crate) async fn execute(
    services: &Services,
    caller: &Caller,
    input: UpdateShardCountInput,
) -> Result<UpdateShardCountOutput, ApiError> {
    let target = parse::count(input.target_shard_count)?;
    let address = StreamAddress::new(input.stream_name.as_ref(), input.stream_arn.as_ref());
    let before = addressing::stream(&services.snapshot(), address)?;
    let reason = change::reason(caller, "UpdateShardCount");
    let change = UpdateShardCount {
        stream: before.name.clone(),
        target,
        reason,
    };
    let after = change::commit(services, change.into(), before.name.as_str()).await?;
    change::wait_until_active(services, &before.name, before.uid).await;
    Ok(UpdateShardCountOutput {
        stream_name: Some(before.name.to_string()),
        current_shard_count: Some(render::number(before.open_shard_count())),
        target_shard_count: Some(input.target_shard_count),
        stream_arn: Some(after.account.stream_arn(&before.name).to_string()),
    })
}
