//! Flags for the AWS limits. Each limit is a number or `off`, and `--no-limits` removes all of them.

use clap::Args;
use clap::builder::BoolishValueParser;

use crate::cli::server_units::{parse_count_limit, parse_record_kib, parse_size_limit};
use crate::standalone::options::{LimitOptions, LimitSetting};

#[derive(Debug, Args)]
#[command(next_help_heading = "AWS limits (default: the AWS value; `off` removes the limit)")]
pub(super) struct LimitArgs {
    /// Remove all AWS rate limits and quotas, but not the limits on the size of one request, which clients rely on
    #[arg(
        long, value_name = "true|false", env = "ANABRANCH_NO_LIMITS", default_value = "false",
        default_missing_value = "true", num_args = 0..=1, require_equals = true, hide_possible_values = true,
        value_parser = BoolishValueParser::new()
    )]
    no_limits: bool,

    /// Also enforce the AWS rate limits for control-plane calls (5 CreateStream calls per second, 10 DescribeStream,
    /// ...); off by default, because test suites often exceed them
    #[arg(
        long, value_name = "true|false", env = "ANABRANCH_CONTROL_PLANE_LIMITS", default_value = "false",
        default_missing_value = "true", num_args = 0..=1, require_equals = true, hide_possible_values = true,
        value_parser = BoolishValueParser::new()
    )]
    control_plane_limits: bool,

    /// Bytes written to one shard per second [AWS: 1MiB]
    #[arg(long, value_name = "SIZE|off", env = "ANABRANCH_SHARD_WRITE_BYTES_PER_SECOND", value_parser = parse_size_limit)]
    shard_write_bytes_per_second: Option<LimitSetting<u64>>,

    /// Records written to one shard per second [AWS: 1000]
    #[arg(long, value_name = "COUNT|off", env = "ANABRANCH_SHARD_WRITE_RECORDS_PER_SECOND", value_parser = parse_count_limit::<u64>)]
    shard_write_records_per_second: Option<LimitSetting<u64>>,

    /// Bytes read from one shard per second by all GetRecords consumers together [AWS: 2MiB]
    #[arg(long, value_name = "SIZE|off", env = "ANABRANCH_SHARD_READ_BYTES_PER_SECOND", value_parser = parse_size_limit)]
    shard_read_bytes_per_second: Option<LimitSetting<u64>>,

    /// GetRecords calls per second and shard [AWS: 5]
    #[arg(long, value_name = "COUNT|off", env = "ANABRANCH_SHARD_READ_CALLS_PER_SECOND", value_parser = parse_count_limit::<u64>)]
    shard_read_calls_per_second: Option<LimitSetting<u64>>,

    /// GetShardIterator calls per second and shard [AWS: 5]
    #[arg(long, value_name = "COUNT|off", env = "ANABRANCH_SHARD_ITERATOR_CALLS_PER_SECOND", value_parser = parse_count_limit::<u64>)]
    shard_iterator_calls_per_second: Option<LimitSetting<u64>>,

    /// Bytes pushed from one shard to each enhanced fan-out consumer per second [AWS: 2MiB]
    #[arg(long, value_name = "SIZE|off", env = "ANABRANCH_SHARD_FAN_OUT_BYTES_PER_SECOND", value_parser = parse_size_limit)]
    shard_fan_out_bytes_per_second: Option<LimitSetting<u64>>,

    /// Open shards in the account [AWS: 20000]
    #[arg(long, value_name = "COUNT|off", env = "ANABRANCH_SHARDS_PER_ACCOUNT", value_parser = parse_count_limit::<u32>)]
    shards_per_account: Option<LimitSetting<u32>>,

    /// Maximum shards per stream, for UpdateShardCount and the autoscaler [AWS: 10000]
    #[arg(long, value_name = "COUNT|off", env = "ANABRANCH_SHARDS_PER_STREAM", value_parser = parse_count_limit::<u32>)]
    shards_per_stream: Option<LimitSetting<u32>>,

    /// On-demand streams in the account [AWS: 50]
    #[arg(long, value_name = "COUNT|off", env = "ANABRANCH_ON_DEMAND_STREAMS_PER_ACCOUNT", value_parser = parse_count_limit::<u32>)]
    on_demand_streams_per_account: Option<LimitSetting<u32>>,

    /// Streams in the CREATING state at the same time [AWS: 5]
    #[arg(long, value_name = "COUNT|off", env = "ANABRANCH_CREATING_STREAMS", value_parser = parse_count_limit::<u32>)]
    creating_streams: Option<LimitSetting<u32>>,

    /// UpdateShardCount calls per stream in 24 hours [AWS: 10]
    #[arg(long, value_name = "COUNT|off", env = "ANABRANCH_SHARD_COUNT_UPDATES_PER_DAY", value_parser = parse_count_limit::<u32>)]
    shard_count_updates_per_day: Option<LimitSetting<u32>>,

    /// Maximum factor by which one UpdateShardCount call scales up or down [AWS: 2]
    #[arg(long, value_name = "COUNT|off", env = "ANABRANCH_SHARD_COUNT_UPDATE_FACTOR", value_parser = parse_count_limit::<u32>)]
    shard_count_update_factor: Option<LimitSetting<u32>>,

    /// Switches between provisioned and on-demand mode per stream in 24 hours [AWS: 2]
    #[arg(long, value_name = "COUNT|off", env = "ANABRANCH_MODE_SWITCHES_PER_DAY", value_parser = parse_count_limit::<u32>)]
    mode_switches_per_day: Option<LimitSetting<u32>>,

    /// StartStreamEncryption calls per stream in 24 hours, and as many StopStreamEncryption calls [AWS: 25]
    #[arg(long, value_name = "COUNT|off", env = "ANABRANCH_ENCRYPTION_CHANGES_PER_DAY", value_parser = parse_count_limit::<u32>)]
    encryption_changes_per_day: Option<LimitSetting<u32>>,

    /// Maximum warm throughput per stream, in MiB/s [AWS: 10240]
    #[arg(long, value_name = "COUNT|off", env = "ANABRANCH_WARM_THROUGHPUT_MIBPS", value_parser = parse_count_limit::<u32>)]
    warm_throughput_mibps: Option<LimitSetting<u32>>,

    /// Enhanced fan-out consumers per stream [AWS: 20]
    #[arg(long, value_name = "COUNT|off", env = "ANABRANCH_CONSUMERS_PER_STREAM", value_parser = parse_count_limit::<u32>)]
    consumers_per_stream: Option<LimitSetting<u32>>,

    /// Enhanced fan-out consumers per on-demand stream, in an account with a billing commitment [AWS: 50]
    #[arg(long, value_name = "COUNT|off", env = "ANABRANCH_CONSUMERS_PER_ADVANTAGE_STREAM", value_parser = parse_count_limit::<u32>)]
    consumers_per_advantage_stream: Option<LimitSetting<u32>>,

    /// Consumers per stream in the CREATING state at the same time [AWS: 5]
    #[arg(long, value_name = "COUNT|off", env = "ANABRANCH_CREATING_CONSUMERS", value_parser = parse_count_limit::<u32>)]
    creating_consumers: Option<LimitSetting<u32>>,

    /// Records in one PutRecords call [AWS: 500]
    #[arg(long, value_name = "COUNT|off", env = "ANABRANCH_PUT_RECORDS_COUNT", value_parser = parse_count_limit::<u32>)]
    put_records_count: Option<LimitSetting<u32>>,

    /// Data in one PutRecords call; the encoded request body is always limited to 16MiB [AWS: 10MiB]
    #[arg(long, value_name = "SIZE|off", env = "ANABRANCH_PUT_RECORDS_BYTES", value_parser = parse_size_limit)]
    put_records_bytes: Option<LimitSetting<u64>>,

    /// Records in one GetRecords response [AWS: 10000]
    #[arg(long, value_name = "COUNT|off", env = "ANABRANCH_GET_RECORDS_COUNT", value_parser = parse_count_limit::<u32>)]
    get_records_count: Option<LimitSetting<u32>>,

    /// Data in one GetRecords response, at most 64MiB [AWS: 10MiB]
    #[arg(long, value_name = "SIZE|off", env = "ANABRANCH_GET_RECORDS_BYTES", value_parser = parse_size_limit)]
    get_records_bytes: Option<LimitSetting<u64>>,

    /// Maximum record size for streams created without MaxRecordSizeInKiB, 1024 to 10240 [AWS: 1024]
    #[arg(long, value_name = "KIB|off", env = "ANABRANCH_NEW_STREAM_RECORD_KIB", value_parser = parse_record_kib)]
    new_stream_record_kib: Option<LimitSetting<u32>>,

    /// The least DataFreshnessInSeconds of a channel, 1 to 300 [AWS: 300]
    #[arg(long, value_name = "SECONDS", env = "ANABRANCH_CHANNEL_FRESHNESS_MIN", value_parser = clap::value_parser!(i32).range(1..=300))]
    channel_freshness_min: Option<i32>,
}

impl LimitArgs {
    pub(super) fn into_options(self) -> LimitOptions {
        LimitOptions {
            unlimited: self.no_limits,
            control_plane: self.control_plane_limits,
            shard_write_bytes_per_second: self.shard_write_bytes_per_second,
            shard_write_records_per_second: self.shard_write_records_per_second,
            shard_read_bytes_per_second: self.shard_read_bytes_per_second,
            shard_read_calls_per_second: self.shard_read_calls_per_second,
            shard_iterator_calls_per_second: self.shard_iterator_calls_per_second,
            shard_fan_out_bytes_per_second: self.shard_fan_out_bytes_per_second,
            shards_per_account: self.shards_per_account,
            shards_per_stream: self.shards_per_stream,
            on_demand_streams_per_account: self.on_demand_streams_per_account,
            creating_streams: self.creating_streams,
            shard_count_updates_per_day: self.shard_count_updates_per_day,
            shard_count_update_factor: self.shard_count_update_factor,
            mode_switches_per_day: self.mode_switches_per_day,
            encryption_changes_per_day: self.encryption_changes_per_day,
            warm_throughput_mibps: self.warm_throughput_mibps,
            consumers_per_stream: self.consumers_per_stream,
            consumers_per_advantage_stream: self.consumers_per_advantage_stream,
            creating_consumers: self.creating_consumers,
            put_records_count: self.put_records_count,
            put_records_bytes: self.put_records_bytes,
            get_records_count: self.get_records_count,
            get_records_bytes: self.get_records_bytes,
            new_stream_record_kib: self.new_stream_record_kib,
            channel_freshness_min: self.channel_freshness_min,
        }
    }
}
