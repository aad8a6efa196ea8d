//! `UpdateStreamMode`: switches a stream between provisioned and on-demand mode.

use anabranch_access::Caller;
use anabranch_domain::catalog::{StreamMode, UpdateStreamMode};
use anabranch_wire::ApiError;
use anabranch_wire::shapes::UpdateStreamModeInput;

use crate::request::addressing::StreamAddress;
use crate::request::{addressing, change, parse};
use crate::services::Services;

pub(crate) async fn execute(
    services: &Services,
    _: &Caller,
    input: UpdateStreamModeInput,
) -> Result<(), ApiError> {
    let mode = parse::stream_mode(&input.stream_mode_details.stream_mode)?;
    let warm_throughput_mibps = input.warm_throughput_mibps.map(parse::count).transpose()?;
    let address = StreamAddress::of_arn(&input.stream_arn);
    let stream = addressing::stream(&services.snapshot(), address)?;
    if stream.mode == StreamMode::OnDemand && mode == StreamMode::Provisioned {
        super::channels::check_none(services, &stream).await?;
    }
    let change = UpdateStreamMode {
        stream: stream.name.clone(),
        mode,
        warm_throughput_mibps,
    };
    change::commit(services, change.into(), stream.name.as_str()).await?;
    change::wait_until_active(services, &stream.name, stream.uid).await;
    Ok(())
}
