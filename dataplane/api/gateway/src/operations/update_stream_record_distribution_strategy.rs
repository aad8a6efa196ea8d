//! `UpdateStreamRecordDistributionStrategy`: sets how the shard of a record is chosen.

use anabranch_access::Caller;
use anabranch_domain::catalog::UpdateStreamRecordDistribution;
use anabranch_wire::ApiError;
use anabranch_wire::shapes::UpdateStreamRecordDistributionStrategyInput;

use crate::request::addressing::StreamAddress;
use crate::request::{addressing, change, parse};
use crate::services::Services;

pub(crate) async fn execute(
    services: &Services,
    _: &Caller,
    input: UpdateStreamRecordDistributionStrategyInput,
) -> Result<(), ApiError> {
    let distribution = parse::record_distribution(&input.record_distribution_strategy)?;
    let address = StreamAddress::of_arn(&input.stream_arn);
    let stream = addressing::stream(&services.snapshot(), address)?;
    let change = UpdateStreamRecordDistribution {
        stream: stream.name.clone(),
        distribution,
    };
    change::commit(services, change.into(), stream.name.as_str()).await?;
    Ok(())
}
