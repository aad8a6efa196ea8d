//! `DescribeStreamSummary`: describes a stream without its shards.

use anabranch_access::Caller;
use anabranch_domain::catalog::{Account, Stream};
use anabranch_domain::copy_mark::OriginId;
use anabranch_wire::ApiError;
use anabranch_wire::shapes::{
    DescribeStreamSummaryInput, DescribeStreamSummaryOutput, StreamDescriptionSummary,
};

use crate::request::addressing::StreamAddress;
use crate::request::{addressing, render};
use crate::services::Services;

pub(crate) fn execute(
    services: &Services,
    _: &Caller,
    input: &DescribeStreamSummaryInput,
) -> Result<DescribeStreamSummaryOutput, ApiError> {
    let snapshot = services.snapshot();
    let address = StreamAddress::new(input.stream_name.as_ref(), input.stream_arn.as_ref());
    let stream = addressing::stream(&snapshot, address)?;
    let channels = super::channels::count(services, Some(&stream));
    let mut summary = summarize(&snapshot.account, &stream, channels);
    if input.wants_origin_id == Some(true) {
        summary.origin_id = Some(OriginId::of(&stream).to_number());
    }
    Ok(DescribeStreamSummaryOutput {
        stream_description_summary: summary,
    })
}

fn summarize(account: &Account, stream: &Stream, channels: usize) -> StreamDescriptionSummary {
    StreamDescriptionSummary {
        stream_name: stream.name.to_string(),
        stream_arn: account.stream_arn(&stream.name).to_string(),
        stream_id: None,
        stream_status: stream.status.to_string(),
        stream_mode_details: Some(render::stream_mode(stream.mode)),
        retention_period_hours: render::number(stream.retention_hours),
        stream_creation_timestamp: render::timestamp(stream.created),
        enhanced_monitoring: render::enhanced_monitoring(stream),
        encryption_type: Some(render::encryption_type(stream)),
        key_id: stream.encryption.as_ref().map(ToString::to_string),
        open_shard_count: render::number(stream.open_shard_count()),
        consumer_count: Some(render::count(stream.consumers.len())),
        warm_throughput: stream.warm_throughput_mibps.map(render::warm_throughput),
        max_record_size_in_kib: Some(render::number(stream.max_record_size_kib)),
        channel_count: Some(render::count(channels)),
        record_distribution_strategy: Some(stream.record_distribution.as_ref().to_owned()),
        queue_count: Some(render::count(stream.queues.len())),
        origin_id: None,
    }
}
