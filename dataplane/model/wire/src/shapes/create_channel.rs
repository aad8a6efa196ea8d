//! `CreateChannel`: creates a channel to a bucket or a table.

use std::collections::BTreeMap;

use super::{
    ChannelDescription, ChannelEncryptionConfiguration, ChannelLoggingConfiguration,
    DeadLetterQueueS3Configuration, RecordConfiguration, S3StorageConfiguration,
    S3TablesConfiguration,
};
use crate::schema::kinesis::{
    CHANNEL_NAME, DATA_FRESHNESS_IN_SECONDS, ROLE_ARN, STREAM_ARN, TAG_MAP,
};
use crate::schema::{Length, Shape, Structured as _};
use crate::shapes::channel_description::{
    CHANNEL_DESCRIPTION, CHANNEL_ENCRYPTION_CONFIGURATION, CHANNEL_LOGGING_CONFIGURATION,
    DEAD_LETTER_QUEUE_S3_CONFIGURATION, RECORD_CONFIGURATION, S3_STORAGE_CONFIGURATION,
    S3_TABLES_CONFIGURATION_LIST,
};
use crate::structure::structure;

structure! {
    CreateChannelInput {
        channel_name: String = "ChannelName": CHANNEL_NAME,
        service_execution_role_arn: String = "ServiceExecutionRoleARN": ROLE_ARN,
        stream_configuration_list: Vec<ChannelStreamConfiguration> = "StreamConfigurationList": CHANNEL_STREAM_CONFIGURATION_LIST,
        s3_destination_configuration: Option<S3DestinationConfiguration> = "S3DestinationConfiguration": S3_DESTINATION_CONFIGURATION,
        s3_tables_destination_configuration: Option<S3TablesDestinationConfiguration> = "S3TablesDestinationConfiguration": S3_TABLES_DESTINATION_CONFIGURATION,
        encryption_configuration: Option<ChannelEncryptionConfiguration> = "EncryptionConfiguration": CHANNEL_ENCRYPTION_CONFIGURATION,
        tags: Option<BTreeMap<String, String>> = "Tags": TAG_MAP,
        logging_configuration: Option<ChannelLoggingConfiguration> = "LoggingConfiguration": CHANNEL_LOGGING_CONFIGURATION,
    }
}

structure! {
    ChannelStreamConfiguration {
        stream_arn: String = "StreamARN": STREAM_ARN,
        record_configuration: RecordConfiguration = "RecordConfiguration": RECORD_CONFIGURATION,
    }
}

structure! {
    S3DestinationConfiguration {
        data_freshness_in_seconds: Option<i32> = "DataFreshnessInSeconds": DATA_FRESHNESS_IN_SECONDS,
        dead_letter_queue_s3_configuration: Option<DeadLetterQueueS3Configuration> = "DeadLetterQueueS3Configuration": DEAD_LETTER_QUEUE_S3_CONFIGURATION,
        storage_configuration: S3StorageConfiguration = "StorageConfiguration": S3_STORAGE_CONFIGURATION,
    }
}

structure! {
    S3TablesDestinationConfiguration {
        data_freshness_in_seconds: Option<i32> = "DataFreshnessInSeconds": DATA_FRESHNESS_IN_SECONDS,
        dead_letter_queue_s3_configuration: DeadLetterQueueS3Configuration = "DeadLetterQueueS3Configuration": DEAD_LETTER_QUEUE_S3_CONFIGURATION,
        s3_tables_configuration_list: Vec<S3TablesConfiguration> = "S3TablesConfigurationList": S3_TABLES_CONFIGURATION_LIST,
    }
}

structure! {
    CreateChannelOutput {
        channel_description: ChannelDescription = "ChannelDescription": CHANNEL_DESCRIPTION,
    }
}

static CHANNEL_STREAM_CONFIGURATION: Shape =
    Shape::Structure(ChannelStreamConfiguration::structure);
static S3_DESTINATION_CONFIGURATION: Shape =
    Shape::Structure(S3DestinationConfiguration::structure);
static S3_TABLES_DESTINATION_CONFIGURATION: Shape =
    Shape::Structure(S3TablesDestinationConfiguration::structure);
static CHANNEL_STREAM_CONFIGURATION_LIST: Shape =
    Shape::list(Length::between(1, 10_000), &CHANNEL_STREAM_CONFIGURATION);
