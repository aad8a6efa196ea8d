//! `DescribeLimits`: returns the limits of the account and their usage.

use anabranch_access::Caller;
use anabranch_channels::CHANNELS_PER_STREAM;
use anabranch_wire::ApiError;
use anabranch_wire::shapes::{DescribeLimitsInput, DescribeLimitsOutput};

use crate::request::render;
use crate::services::Services;

/// The highest value in the service model. It also stands for "no limit".
const LIMIT_MAX: u32 = 1_000_000;

#[allow(
    clippy::unnecessary_wraps,
    reason = "all operations have this signature"
)]
pub(crate) fn execute(
    services: &Services,
    _: &Caller,
    _: &DescribeLimitsInput,
) -> Result<DescribeLimitsOutput, ApiError> {
    let snapshot = services.snapshot();
    let totals = snapshot.totals();
    let limit = |limit: Option<u32>| render::number(limit.unwrap_or(LIMIT_MAX).min(LIMIT_MAX));
    let streams_max = snapshot.limits.on_demand_streams_per_account;
    let channels_max = match services.channels {
        Some(_) => streams_max.map(|it| it.saturating_mul(CHANNELS_PER_STREAM)),
        None => Some(0),
    };
    Ok(DescribeLimitsOutput {
        shard_limit: limit(snapshot.limits.shards_per_account),
        open_shard_count: i32::try_from(totals.open_shards).unwrap_or(i32::MAX),
        on_demand_stream_count: render::number(totals.on_demand_streams),
        on_demand_stream_count_limit: limit(streams_max),
        channel_count: Some(render::count(super::channels::count(services, None))),
        channel_count_limit: Some(limit(channels_max)),
    })
}
