//! `ListStreams`: lists the streams.

use crate::shapes::StreamModeDetails;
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
