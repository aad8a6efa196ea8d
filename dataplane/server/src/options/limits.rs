//! Changes to the AWS service limits. Each limit is a number or `off`, and a limit that is not set keeps the AWS value.

use anabranch_domain::quota::Limits;
use anabranch_gateway::CallRates;
use clap::Args;
use clap::builder::BoolishValueParser;

use super::values::{LimitSetting, parse_count_limit, parse_record_kib, parse_size_limit};

#[derive(Debug, Clone, Default, Args)]
#[command(next_help_heading = "AWS limits (default: the AWS value; `off` removes the limit)")]
pub struct LimitOptions {
    /// Remove all AWS rate limits and quotas, but not the limits on the size of one request, which clients rely on
    #[arg(
        long, value_name = "true|false", env = "ANABRANCH_NO_LIMITS", default_value = "false",
        default_missing_value = "true", num_args = 0..=1, require_equals = true, hide_possible_values = true,
        value_parser = BoolishValueParser::new()
    )]
    pub no_limits: bool,

    /// Also enforce the AWS rate limits for control-plane calls (5 CreateStream calls per second, 10 DescribeStream,
    /// ...); off by default, because test suites often exceed them
    #[arg(
        long, value_name = "true|false", env = "ANABRANCH_CONTROL_PLANE_LIMITS", default_value = "false",
        default_missing_value = "true", num_args = 0..=1, require_equals = true, hide_possible_values = true,
        value_parser = BoolishValueParser::new()
    )]
    pub control_plane_limits: bool,

    /// Bytes written to one shard per second [AWS: 1MiB]
    #[arg(long, value_name = "SIZE|off", env = "ANABRANCH_SHARD_WRITE_BYTES_PER_SECOND", value_parser = parse_size_limit)]
    pub shard_write_bytes_per_second: Option<LimitSetting<u64>>,

    /// Records written to one shard per second [AWS: 1000]
    #[arg(long, value_name = "COUNT|off", env = "ANABRANCH_SHARD_WRITE_RECORDS_PER_SECOND", value_parser = parse_count_limit::<u64>)]
    pub shard_write_records_per_second: Option<LimitSetting<u64>>,

    /// Bytes read from one shard per second by all GetRecords consumers together [AWS: 2MiB]
    #[arg(long, value_name = "SIZE|off", env = "ANABRANCH_SHARD_READ_BYTES_PER_SECOND", value_parser = parse_size_limit)]
    pub shard_read_bytes_per_second: Option<LimitSetting<u64>>,

    /// GetRecords calls per second and shard [AWS: 5]
    #[arg(long, value_name = "COUNT|off", env = "ANABRANCH_SHARD_READ_CALLS_PER_SECOND", value_parser = parse_count_limit::<u64>)]
    pub shard_read_calls_per_second: Option<LimitSetting<u64>>,

    /// GetShardIterator calls per second and shard [AWS: 5]
    #[arg(long, value_name = "COUNT|off", env = "ANABRANCH_SHARD_ITERATOR_CALLS_PER_SECOND", value_parser = parse_count_limit::<u64>)]
    pub shard_iterator_calls_per_second: Option<LimitSetting<u64>>,

    /// Bytes pushed from one shard to each enhanced fan-out consumer per second [AWS: 2MiB]
    #[arg(long, value_name = "SIZE|off", env = "ANABRANCH_SHARD_FAN_OUT_BYTES_PER_SECOND", value_parser = parse_size_limit)]
    pub shard_fan_out_bytes_per_second: Option<LimitSetting<u64>>,

    /// Open shards in the account [AWS: 20000]
    #[arg(long, value_name = "COUNT|off", env = "ANABRANCH_SHARDS_PER_ACCOUNT", value_parser = parse_count_limit::<u32>)]
    pub shards_per_account: Option<LimitSetting<u32>>,

    /// Maximum shards per stream, for UpdateShardCount and the autoscaler [AWS: 10000]
    #[arg(long, value_name = "COUNT|off", env = "ANABRANCH_SHARDS_PER_STREAM", value_parser = parse_count_limit::<u32>)]
    pub shards_per_stream: Option<LimitSetting<u32>>,

    /// On-demand streams in the account [AWS: 50]
    #[arg(long, value_name = "COUNT|off", env = "ANABRANCH_ON_DEMAND_STREAMS_PER_ACCOUNT", value_parser = parse_count_limit::<u32>)]
    pub on_demand_streams_per_account: Option<LimitSetting<u32>>,

    /// Streams in the CREATING state at the same time [AWS: 5]
    #[arg(long, value_name = "COUNT|off", env = "ANABRANCH_CREATING_STREAMS", value_parser = parse_count_limit::<u32>)]
    pub creating_streams: Option<LimitSetting<u32>>,

    /// UpdateShardCount calls per stream in 24 hours [AWS: 10]
    #[arg(long, value_name = "COUNT|off", env = "ANABRANCH_SHARD_COUNT_UPDATES_PER_DAY", value_parser = parse_count_limit::<u32>)]
    pub shard_count_updates_per_day: Option<LimitSetting<u32>>,

    /// Maximum factor by which one UpdateShardCount call scales up or down [AWS: 2]
    #[arg(long, value_name = "COUNT|off", env = "ANABRANCH_SHARD_COUNT_UPDATE_FACTOR", value_parser = parse_count_limit::<u32>)]
    pub shard_count_update_factor: Option<LimitSetting<u32>>,

    /// Switches between provisioned and on-demand mode per stream in 24 hours [AWS: 2]
    #[arg(long, value_name = "COUNT|off", env = "ANABRANCH_MODE_SWITCHES_PER_DAY", value_parser = parse_count_limit::<u32>)]
    pub mode_switches_per_day: Option<LimitSetting<u32>>,

    /// StartStreamEncryption calls per stream in 24 hours, and as many StopStreamEncryption calls [AWS: 25]
    #[arg(long, value_name = "COUNT|off", env = "ANABRANCH_ENCRYPTION_CHANGES_PER_DAY", value_parser = parse_count_limit::<u32>)]
    pub encryption_changes_per_day: Option<LimitSetting<u32>>,

    /// Maximum warm throughput per stream, in MiB/s [AWS: 10240]
    #[arg(long, value_name = "COUNT|off", env = "ANABRANCH_WARM_THROUGHPUT_MIBPS", value_parser = parse_count_limit::<u32>)]
    pub warm_throughput_mibps: Option<LimitSetting<u32>>,

    /// Enhanced fan-out consumers per stream [AWS: 20]
    #[arg(long, value_name = "COUNT|off", env = "ANABRANCH_CONSUMERS_PER_STREAM", value_parser = parse_count_limit::<u32>)]
    pub consumers_per_stream: Option<LimitSetting<u32>>,

    /// Enhanced fan-out consumers per on-demand stream, in an account with a billing commitment [AWS: 50]
    #[arg(long, value_name = "COUNT|off", env = "ANABRANCH_CONSUMERS_PER_ADVANTAGE_STREAM", value_parser = parse_count_limit::<u32>)]
    pub consumers_per_advantage_stream: Option<LimitSetting<u32>>,

    /// Consumers per stream in the CREATING state at the same time [AWS: 5]
    #[arg(long, value_name = "COUNT|off", env = "ANABRANCH_CREATING_CONSUMERS", value_parser = parse_count_limit::<u32>)]
    pub creating_consumers: Option<LimitSetting<u32>>,

    /// Records in one PutRecords call [AWS: 500]
    #[arg(long, value_name = "COUNT|off", env = "ANABRANCH_PUT_RECORDS_COUNT", value_parser = parse_count_limit::<u32>)]
    pub put_records_count: Option<LimitSetting<u32>>,

    /// Data in one PutRecords call; the encoded request body is always limited to 16MiB [AWS: 10MiB]
    #[arg(long, value_name = "SIZE|off", env = "ANABRANCH_PUT_RECORDS_BYTES", value_parser = parse_size_limit)]
    pub put_records_bytes: Option<LimitSetting<u64>>,

    /// Records in one GetRecords response [AWS: 10000]
    #[arg(long, value_name = "COUNT|off", env = "ANABRANCH_GET_RECORDS_COUNT", value_parser = parse_count_limit::<u32>)]
    pub get_records_count: Option<LimitSetting<u32>>,

    /// Data in one GetRecords response, at most 64MiB [AWS: 10MiB]
    #[arg(long, value_name = "SIZE|off", env = "ANABRANCH_GET_RECORDS_BYTES", value_parser = parse_size_limit)]
    pub get_records_bytes: Option<LimitSetting<u64>>,

    /// Maximum record size for streams created without MaxRecordSizeInKiB, 1024 to 10240 [AWS: 1024]
    #[arg(long, value_name = "KIB|off", env = "ANABRANCH_NEW_STREAM_RECORD_KIB", value_parser = parse_record_kib)]
    pub new_stream_record_kib: Option<LimitSetting<u32>>,

    /// The least DataFreshnessInSeconds of a channel, 1 to 300 [AWS: 300]
    #[arg(long, value_name = "SECONDS", env = "ANABRANCH_CHANNEL_FRESHNESS_MIN", value_parser = clap::value_parser!(i32).range(1..=300))]
    pub channel_freshness_min: Option<i32>,
}

impl LimitOptions {
    /// The limits of accounts, shards and requests.
    pub(crate) fn limits(&self) -> Limits {
        let mut limits = if self.no_limits {
            Limits::unlimited()
        } else {
            self.account_and_shard_limits()
        };

        let request = &mut limits.request;
        set(self.put_records_count, &mut request.put_records_count);
        set(self.put_records_bytes, &mut request.put_records_bytes);
        set(self.get_records_count, &mut request.get_records_count);
        set(self.get_records_bytes, &mut request.get_records_bytes);
        set(
            self.new_stream_record_kib,
            &mut request.new_stream_record_kib,
        );
        limits
    }

    fn account_and_shard_limits(&self) -> Limits {
        let mut limits = Limits::aws();
        set(self.shards_per_account, &mut limits.shards_per_account);
        set(self.shards_per_stream, &mut limits.shards_per_stream);
        set(
            self.on_demand_streams_per_account,
            &mut limits.on_demand_streams_per_account,
        );
        set(self.creating_streams, &mut limits.creating_streams);
        set(
            self.shard_count_updates_per_day,
            &mut limits.shard_count_updates_per_day,
        );
        set(
            self.shard_count_update_factor,
            &mut limits.shard_count_update_factor,
        );
        set(
            self.mode_switches_per_day,
            &mut limits.mode_switches_per_day,
        );
        set(
            self.encryption_changes_per_day,
            &mut limits.encryption_changes_per_day,
        );
        set(
            self.warm_throughput_mibps,
            &mut limits.warm_throughput_mibps,
        );
        set(self.consumers_per_stream, &mut limits.consumers_per_stream);
        set(
            self.consumers_per_advantage_stream,
            &mut limits.consumers_per_advantage_stream,
        );
        set(self.creating_consumers, &mut limits.creating_consumers);

        let shard = &mut limits.shard;
        set(
            self.shard_write_bytes_per_second,
            &mut shard.write_bytes_per_sec,
        );
        set(
            self.shard_write_records_per_second,
            &mut shard.write_records_per_sec,
        );
        set(
            self.shard_read_bytes_per_second,
            &mut shard.read_bytes_per_sec,
        );
        set(
            self.shard_read_calls_per_second,
            &mut shard.read_calls_per_sec,
        );
        set(
            self.shard_iterator_calls_per_second,
            &mut shard.iterator_calls_per_sec,
        );
        set(
            self.shard_fan_out_bytes_per_second,
            &mut shard.fan_out_bytes_per_sec,
        );
        limits
    }

    /// The rate limits of control-plane calls.
    pub(crate) fn call_rates(&self) -> CallRates {
        if self.control_plane_limits && !self.no_limits {
            CallRates::enforced()
        } else {
            CallRates::unlimited()
        }
    }
}

/// Overrides `limit` if its flag is set.
fn set<T>(setting: Option<LimitSetting<T>>, limit: &mut Option<T>) {
    match setting {
        Some(LimitSetting::At(value)) => *limit = Some(value),
        Some(LimitSetting::Off) => *limit = None,
        None => {}
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn limits_are_changed_one_by_one_or_removed_together() {
        assert_eq!(LimitOptions::default().limits(), Limits::aws());
        let some = LimitOptions {
            shard_read_calls_per_second: Some(LimitSetting::At(50)),
            shard_write_bytes_per_second: Some(LimitSetting::Off),
            creating_streams: Some(LimitSetting::Off),
            ..LimitOptions::default()
        };
        let mut expected = Limits::aws();
        expected.shard.read_calls_per_sec = Some(50);
        expected.shard.write_bytes_per_sec = None;
        expected.creating_streams = None;
        assert_eq!(some.limits(), expected);
        let all = LimitOptions {
            no_limits: true,
            ..some
        };
        assert_eq!(all.limits(), Limits::unlimited());
    }

    #[test]
    fn request_limits_stay_when_all_other_limits_are_removed() {
        let options = LimitOptions {
            no_limits: true,
            put_records_count: Some(LimitSetting::Off),
            get_records_count: Some(LimitSetting::At(10)),
            ..LimitOptions::default()
        };
        let request = options.limits().request;
        assert_eq!(request.put_records_count, None);
        assert_eq!(request.get_records_count, Some(10));
        assert_eq!(request.put_records_bytes, Some(10 << 20));
    }

    #[test]
    fn call_rates_are_enforced_only_on_request() {
        let enforced = |control_plane_limits, no_limits| {
            let options = LimitOptions {
                no_limits,
                control_plane_limits,
                ..LimitOptions::default()
            };
            options.call_rates().are_enforced()
        };
        assert!(!enforced(false, false));
        assert!(enforced(true, false));
        assert!(!enforced(true, true));
    }
}
