//! `UpdateChannel`: changes the data freshness or the logging of a channel.

use super::ChannelDescription;
use crate::schema::kinesis::{
    BOOLEAN_OBJECT, CHANNEL_ARN, CLOUD_WATCH_LOG_GROUP_NAME, CLOUD_WATCH_LOG_STREAM_NAME,
    DATA_FRESHNESS_IN_SECONDS,
};
use crate::schema::{Shape, Structured as _};
use crate::shapes::channel_description::CHANNEL_DESCRIPTION;
use crate::structure::structure;

structure! {
    UpdateChannelInput {
        channel_arn: String = "ChannelARN": CHANNEL_ARN,
        s3_destination_configuration: Option<S3DestinationUpdateInput> = "S3DestinationConfiguration": S3_DESTINATION_UPDATE_INPUT,
        s3_tables_destination_configuration: Option<S3TablesDestinationUpdateInput> = "S3TablesDestinationConfiguration": S3_TABLES_DESTINATION_UPDATE_INPUT,
        logging_configuration: Option<ChannelLoggingUpdateInput> = "LoggingConfiguration": CHANNEL_LOGGING_UPDATE_INPUT,
    }
}

structure! {
    S3DestinationUpdateInput {
        data_freshness_in_seconds: i32 = "DataFreshnessInSeconds": DATA_FRESHNESS_IN_SECONDS,
    }
}

structure! {
    S3TablesDestinationUpdateInput {
        data_freshness_in_seconds: i32 = "DataFreshnessInSeconds": DATA_FRESHNESS_IN_SECONDS,
    }
}

structure! {
    ChannelLoggingUpdateInput {
        cloud_watch_logs: CloudWatchLogsUpdateInput = "CloudWatchLogs": CLOUD_WATCH_LOGS_UPDATE_INPUT,
    }
}

structure! {
    CloudWatchLogsUpdateInput {
        enabled: bool = "Enabled": BOOLEAN_OBJECT,
        log_group_name: Option<String> = "LogGroupName": CLOUD_WATCH_LOG_GROUP_NAME,
        log_stream_name: Option<String> = "LogStreamName": CLOUD_WATCH_LOG_STREAM_NAME,
    }
}

structure! {
    UpdateChannelOutput {
        channel_description: ChannelDescription = "ChannelDescription": CHANNEL_DESCRIPTION,
    }
}

static CHANNEL_LOGGING_UPDATE_INPUT: Shape = Shape::Structure(ChannelLoggingUpdateInput::structure);
static CLOUD_WATCH_LOGS_UPDATE_INPUT: Shape =
    Shape::Structure(CloudWatchLogsUpdateInput::structure);
static S3_DESTINATION_UPDATE_INPUT: Shape = Shape::Structure(S3DestinationUpdateInput::structure);
static S3_TABLES_DESTINATION_UPDATE_INPUT: Shape =
    Shape::Structure(S3TablesDestinationUpdateInput::structure);
