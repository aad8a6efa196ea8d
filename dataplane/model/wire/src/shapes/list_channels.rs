//! `ListChannels`: lists the channels of the account or of some streams.

use crate::schema::kinesis::{
    CHANNEL_ARN, CHANNEL_DESTINATION_TYPE, CHANNEL_ID, CHANNEL_NAME, CHANNEL_STATUS,
    CHANNEL_STATUS_REASON, LIST_CHANNELS_INPUT_LIMIT, NEXT_TOKEN, STREAM_ARN, TIMESTAMP,
};
use crate::schema::{Length, Shape, Structured as _};
use crate::structure::structure;
use crate::timestamp::Timestamp;

structure! {
    ListChannelsInput {
        stream_filter: Option<Vec<StreamFilter>> = "StreamFilter": STREAM_FILTER_LIST,
        max_results: Option<i32> = "MaxResults": LIST_CHANNELS_INPUT_LIMIT,
        next_token: Option<String> = "NextToken": NEXT_TOKEN,
    }
}

structure! {
    StreamFilter {
        stream_arn: String = "StreamARN": STREAM_ARN,
        stream_creation_timestamp: Option<Timestamp> = "StreamCreationTimestamp": TIMESTAMP,
    }
}

structure! {
    ListChannelsOutput {
        channel_summaries: Vec<ChannelSummary> = "ChannelSummaries": CHANNEL_SUMMARY_LIST,
        next_token: Option<String> = "NextToken": NEXT_TOKEN,
    }
}

structure! {
    ChannelSummary {
        channel_name: String = "ChannelName": CHANNEL_NAME,
        channel_arn: String = "ChannelARN": CHANNEL_ARN,
        channel_id: String = "ChannelId": CHANNEL_ID,
        channel_status: String = "ChannelStatus": CHANNEL_STATUS,
        channel_status_reason: Option<String> = "ChannelStatusReason": CHANNEL_STATUS_REASON,
        channel_creation_timestamp: Timestamp = "ChannelCreationTimestamp": TIMESTAMP,
        channel_destination_type: String = "ChannelDestinationType": CHANNEL_DESTINATION_TYPE,
        streams: Vec<ChannelStreamIdentifier> = "Streams": CHANNEL_STREAM_IDENTIFIER_LIST,
    }
}

structure! {
    ChannelStreamIdentifier {
        stream_arn: String = "StreamARN": STREAM_ARN,
        stream_creation_timestamp: Timestamp = "StreamCreationTimestamp": TIMESTAMP,
    }
}

static CHANNEL_STREAM_IDENTIFIER: Shape = Shape::Structure(ChannelStreamIdentifier::structure);
static CHANNEL_SUMMARY: Shape = Shape::Structure(ChannelSummary::structure);
static STREAM_FILTER: Shape = Shape::Structure(StreamFilter::structure);
static CHANNEL_STREAM_IDENTIFIER_LIST: Shape =
    Shape::list(Length::between(1, 10_000), &CHANNEL_STREAM_IDENTIFIER);
static CHANNEL_SUMMARY_LIST: Shape = Shape::list(Length::ANY, &CHANNEL_SUMMARY);
static STREAM_FILTER_LIST: Shape = Shape::list(Length::between(1, 10_000), &STREAM_FILTER);
