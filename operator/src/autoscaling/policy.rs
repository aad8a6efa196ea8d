//! Reads the autoscaling settings of a `DataStream` object. It does no I/O.

use anabranch_autoscale::WriteLimits;
use anabranch_catalog::autoscaler::ScalingSettings;
use anabranch_crds::DataStream;
use anabranch_crds::condition::{ConditionType, holds};
use anabranch_crds::quantity::Rate;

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

/// Whether the stream has lost records. It must then not be resharded: the children of a shard whose volumes were
/// rolled back would accept records, and a restore from the bucket would lose them.
pub(super) fn has_lost_data(object: &DataStream) -> bool {
    let status = object.status.as_ref();
    status.is_some_and(|status| holds(&status.conditions, ConditionType::DataLost))
}

pub(super) fn settings(object: &DataStream) -> ScalingSettings<'_> {
    ScalingSettings {
        autoscaling: object.spec.autoscaling.as_ref(),
        is_paused: object.is_autoscaling_paused(),
        warm_throughput_mibps: object.spec.warm_throughput_mibps,
    }
}

#[cfg(test)]
mod tests {
    use anabranch_crds::condition::{ConditionUpdate, Reason, record};
    use anabranch_crds::{DataStreamSpec, Time};

    use super::*;

    #[test]
    fn the_condition_data_lost_stops_the_autoscaler() {
        let mut object = DataStream::new("clicks", DataStreamSpec::default());
        assert!(!has_lost_data(&object));
        let lost = ConditionUpdate::holds(ConditionType::DataLost, Reason::DiskLost, "");
        let conditions = &mut object.status.get_or_insert_default().conditions;
        record(
            conditions,
            lost,
            None,
            Time::from_millis(1).expect("a time"),
        );
        assert!(has_lost_data(&object));
    }
}
