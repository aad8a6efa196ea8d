//! `DisableEnhancedMonitoring`: disables shard-level metrics.

use anabranch_access::Caller;
use anabranch_domain::catalog::DisableEnhancedMonitoring;
use anabranch_wire::ApiError;
use anabranch_wire::shapes::{DisableEnhancedMonitoringInput, EnhancedMonitoringOutput};

use crate::request::addressing::StreamAddress;
use crate::request::{addressing, change, parse, render};
use crate::services::Services;

pub(crate) async fn execute(
    services: &Services,
    _: &Caller,
    input: DisableEnhancedMonitoringInput,
) -> Result<EnhancedMonitoringOutput, ApiError> {
    let metrics = parse::shard_level_metrics(&input.shard_level_metrics)?;
    let address = StreamAddress::new(input.stream_name.as_ref(), input.stream_arn.as_ref());
    let before = addressing::stream(&services.snapshot(), address)?;
    let change = DisableEnhancedMonitoring {
        stream: before.name.clone(),
        metrics,
    };
    let after = change::commit(services, change.into(), before.name.as_str()).await?;
    Ok(render::monitoring_change(&before, &after))
}
