//! The autoscaling settings of a `DataStream` object. Pure.

use anabranch_catalog::autoscaler::ScalingSettings;
use anabranch_crds::DataStream;
use anabranch_crds::quantity::Rate;
use anabranch_domain::autoscale::WriteLimits;

/// The write limits of one shard.
pub(super) fn limits(object: &DataStream) -> WriteLimits {
    let limit = |rate: Rate| match rate {
        Rate::PerSecond(limit) => Some(limit),
        Rate::Unlimited => None,
    };
    WriteLimits {
        bytes_per_sec: limit(object.spec.shard_limits.write_bytes_per_second),
        records_per_sec: limit(object.spec.shard_limits.write_records_per_second),
    }
}

pub(super) fn settings(object: &DataStream) -> ScalingSettings<'_> {
    ScalingSettings {
        autoscaling: object.spec.autoscaling.as_ref(),
        is_paused: object.is_autoscaling_paused(),
        warm_throughput_mibps: object.spec.warm_throughput_mibps,
    }
}
