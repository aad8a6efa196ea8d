//! The shard limits of a stream, from its spec and the defaults of the server.

use anabranch_crds::data_stream::ShardLimits as RequestedLimits;
use anabranch_crds::quantity::Rate;
use anabranch_domain::quota::ShardLimits;

/// Returns the limits of a shard. A requested limit that equals AWS's limit is the default of the spec, so `default`
/// applies instead.
pub fn effective_limits(requested: RequestedLimits, default: ShardLimits) -> ShardLimits {
    let aws = RequestedLimits::default();
    let choose = |requested: Rate, aws: Rate, default| {
        if requested == aws {
            default
        } else {
            requested.per_second()
        }
    };
    ShardLimits {
        write_bytes_per_sec: choose(
            requested.write_bytes_per_second,
            aws.write_bytes_per_second,
            default.write_bytes_per_sec,
        ),
        write_records_per_sec: choose(
            requested.write_records_per_second,
            aws.write_records_per_second,
            default.write_records_per_sec,
        ),
        read_bytes_per_sec: choose(
            requested.read_bytes_per_second,
            aws.read_bytes_per_second,
            default.read_bytes_per_sec,
        ),
        read_calls_per_sec: choose(
            requested.read_calls_per_second,
            aws.read_calls_per_second,
            default.read_calls_per_sec,
        ),
        ..default
    }
}

#[cfg(test)]
mod tests {
    use anabranch_domain::quota::Limits;

    use super::*;

    #[test]
    fn a_spec_changes_only_the_limits_that_it_sets() {
        let requested = RequestedLimits {
            write_bytes_per_second: Rate::PerSecond(5 << 20),
            read_calls_per_second: Rate::Unlimited,
            ..RequestedLimits::default()
        };
        let default = Limits::aws().shard;
        let own = effective_limits(requested, default);
        assert_eq!(own.write_bytes_per_sec, Some(5 << 20));
        assert_eq!(own.read_calls_per_sec, None);
        assert_eq!(own.write_records_per_sec, default.write_records_per_sec);
        assert_eq!(own.iterator_calls_per_sec, default.iterator_calls_per_sec);
    }
}
