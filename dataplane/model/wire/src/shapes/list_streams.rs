//! `ListStreams`: lists the streams.

use crate::schema::kinesis::{
    BOOLEAN_OBJECT, LIST_STREAMS_INPUT_LIMIT, NEXT_TOKEN, STREAM_ARN, STREAM_NAME,
    STREAM_NAME_LIST, STREAM_STATUS, TIMESTAMP,
};
use crate::schema::{Length, Shape, Structured as _};
use crate::shapes::StreamModeDetails;
use crate::shapes::stream_mode_details::STREAM_MODE_DETAILS;
use crate::structure::structure;
use crate::timestamp::Timestamp;

structure! {
    ListStreamsInput {
        /// Maximum number of results.
        limit: Option<i32> = "Limit": LIST_STREAMS_INPUT_LIMIT,
        /// Results start after this stream.
        exclusive_start_stream_name: Option<String> = "ExclusiveStartStreamName": STREAM_NAME,
        next_token: Option<String> = "NextToken": NEXT_TOKEN,
    }
}

structure! {
    ListStreamsOutput {
        stream_names: Vec<String> = "StreamNames": STREAM_NAME_LIST,
        has_more_streams: bool = "HasMoreStreams": BOOLEAN_OBJECT,
        next_token: Option<String> = "NextToken": NEXT_TOKEN,
        stream_summaries: Option<Vec<StreamSummary>> = "StreamSummaries": STREAM_SUMMARY_LIST,
    }
}

structure! {
    StreamSummary {
        stream_name: String = "StreamName": STREAM_NAME,
        stream_arn: String = "StreamARN": STREAM_ARN,
        /// `CREATING`, `ACTIVE`, `UPDATING` or `DELETING`.
        stream_status: String = "StreamStatus": STREAM_STATUS,
        stream_mode_details: Option<StreamModeDetails> = "StreamModeDetails": STREAM_MODE_DETAILS,
        stream_creation_timestamp: Option<Timestamp> = "StreamCreationTimestamp": TIMESTAMP,
    }
}

static STREAM_SUMMARY: Shape = Shape::Structure(StreamSummary::structure);
static STREAM_SUMMARY_LIST: Shape = Shape::list(Length::ANY, &STREAM_SUMMARY);
