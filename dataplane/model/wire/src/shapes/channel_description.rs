//! The description of a channel, and the parts that requests share with it.

use crate::schema::kinesis::{
    BOOLEAN_OBJECT, BUCKET_ARN, CHANNEL_ARN, CHANNEL_ENCRYPTION_TYPE, CHANNEL_ID, CHANNEL_NAME,
    CHANNEL_STATUS, CHANNEL_STATUS_REASON, CLOUD_WATCH_LOG_GROUP_NAME, CLOUD_WATCH_LOG_STREAM_NAME,
    DATA_FRESHNESS_IN_SECONDS, EXPECTED_BUCKET_OWNER, GSR_SCHEMA_ARN, KEY_ID,
    PARTITION_SOURCE_NAME, PARTITION_TRANSFORM, RECORD_FORMAT_TYPE, ROLE_ARN, S3_COMPRESSION_TYPE,
    S3_ERROR_OUTPUT_PREFIX, S3_OUTPUT_KEY_TEMPLATE, S3_STORAGE_CLASS, S3_TABLES_COMPRESSION_TYPE,
    S3_TABLES_NAMESPACE, S3_TABLES_TABLE_NAME, STREAM_ARN, TABLE_BUCKET_ARN, TIMESTAMP,
};
use crate::schema::{Length, Shape, Structured as _};
use crate::structure::structure;
use crate::timestamp::Timestamp;

structure! {
    RecordConfiguration {
        record_format_type: String = "RecordFormatType": RECORD_FORMAT_TYPE,
        gsr_schema_arn: Option<String> = "GSRSchemaARN": GSR_SCHEMA_ARN,
    }
}

structure! {
    DeadLetterQueueS3Configuration {
        bucket_arn: String = "BucketARN": BUCKET_ARN,
        expected_bucket_owner: String = "ExpectedBucketOwner": EXPECTED_BUCKET_OWNER,
        error_output_prefix: Option<String> = "ErrorOutputPrefix": S3_ERROR_OUTPUT_PREFIX,
    }
}

structure! {
    S3StorageConfiguration {
        bucket_arn: String = "BucketARN": BUCKET_ARN,
        expected_bucket_owner: String = "ExpectedBucketOwner": EXPECTED_BUCKET_OWNER,
        output_key_template: Option<String> = "OutputKeyTemplate": S3_OUTPUT_KEY_TEMPLATE,
        storage_class: Option<String> = "StorageClass": S3_STORAGE_CLASS,
        compression_type: String = "CompressionType": S3_COMPRESSION_TYPE,
    }
}

structure! {
    S3TablesConfiguration {
        table_bucket_arn: String = "TableBucketARN": TABLE_BUCKET_ARN,
        namespace: String = "Namespace": S3_TABLES_NAMESPACE,
        table_name: String = "TableName": S3_TABLES_TABLE_NAME,
        compression_type: String = "CompressionType": S3_TABLES_COMPRESSION_TYPE,
        partition_spec: Option<PartitionSpec> = "PartitionSpec": PARTITION_SPEC,
    }
}

structure! {
    PartitionSpec {
        partition_fields: Vec<PartitionField> = "PartitionFields": PARTITION_FIELD_LIST,
    }
}

structure! {
    PartitionField {
        transform: String = "Transform": PARTITION_TRANSFORM,
        source_name: String = "SourceName": PARTITION_SOURCE_NAME,
    }
}

structure! {
    ChannelEncryptionConfiguration {
        encryption_type: String = "EncryptionType": CHANNEL_ENCRYPTION_TYPE,
        key_id: String = "KeyId": KEY_ID,
    }
}

structure! {
    ChannelLoggingConfiguration {
        cloud_watch_logs: CloudWatchLogs = "CloudWatchLogs": CLOUD_WATCH_LOGS,
    }
}

structure! {
    CloudWatchLogs {
        enabled: bool = "Enabled": BOOLEAN_OBJECT,
        log_group_name: Option<String> = "LogGroupName": CLOUD_WATCH_LOG_GROUP_NAME,
        log_stream_name: Option<String> = "LogStreamName": CLOUD_WATCH_LOG_STREAM_NAME,
    }
}

structure! {
    ChannelDescription {
        channel_name: String = "ChannelName": CHANNEL_NAME,
        channel_arn: String = "ChannelARN": CHANNEL_ARN,
        channel_id: String = "ChannelId": CHANNEL_ID,
        channel_status: String = "ChannelStatus": CHANNEL_STATUS,
        channel_status_reason: Option<String> = "ChannelStatusReason": CHANNEL_STATUS_REASON,
        channel_creation_timestamp: Timestamp = "ChannelCreationTimestamp": TIMESTAMP,
        service_execution_role_arn: String = "ServiceExecutionRoleARN": ROLE_ARN,
        stream_configuration_list: Vec<ChannelStreamDescription> = "StreamConfigurationList": CHANNEL_STREAM_DESCRIPTION_LIST,
        s3_destination_configuration: Option<S3DestinationDescription> = "S3DestinationConfiguration": S3_DESTINATION_DESCRIPTION,
        s3_tables_destination_configuration: Option<S3TablesDestinationDescription> = "S3TablesDestinationConfiguration": S3_TABLES_DESTINATION_DESCRIPTION,
        encryption_configuration: Option<ChannelEncryptionConfiguration> = "EncryptionConfiguration": CHANNEL_ENCRYPTION_CONFIGURATION,
        logging_configuration: ChannelLoggingConfiguration = "LoggingConfiguration": CHANNEL_LOGGING_CONFIGURATION,
    }
}

structure! {
    ChannelStreamDescription {
        stream_arn: String = "StreamARN": STREAM_ARN,
        stream_creation_timestamp: Timestamp = "StreamCreationTimestamp": TIMESTAMP,
        record_configuration: RecordConfiguration = "RecordConfiguration": RECORD_CONFIGURATION,
    }
}

structure! {
    S3DestinationDescription {
        data_freshness_in_seconds: i32 = "DataFreshnessInSeconds": DATA_FRESHNESS_IN_SECONDS,
        dead_letter_queue_s3_configuration: DeadLetterQueueS3Configuration = "DeadLetterQueueS3Configuration": DEAD_LETTER_QUEUE_S3_CONFIGURATION,
        storage_configuration: S3StorageConfiguration = "StorageConfiguration": S3_STORAGE_CONFIGURATION,
    }
}

structure! {
    S3TablesDestinationDescription {
        data_freshness_in_seconds: i32 = "DataFreshnessInSeconds": DATA_FRESHNESS_IN_SECONDS,
        dead_letter_queue_s3_configuration: DeadLetterQueueS3Configuration = "DeadLetterQueueS3Configuration": DEAD_LETTER_QUEUE_S3_CONFIGURATION,
        s3_tables_configuration_list: Vec<S3TablesConfiguration> = "S3TablesConfigurationList": S3_TABLES_CONFIGURATION_LIST,
    }
}

pub(super) static CHANNEL_DESCRIPTION: Shape = Shape::Structure(ChannelDescription::structure);
pub(super) static CHANNEL_ENCRYPTION_CONFIGURATION: Shape =
    Shape::Structure(ChannelEncryptionConfiguration::structure);
pub(super) static CHANNEL_LOGGING_CONFIGURATION: Shape =
    Shape::Structure(ChannelLoggingConfiguration::structure);
static CHANNEL_STREAM_DESCRIPTION: Shape = Shape::Structure(ChannelStreamDescription::structure);
static CLOUD_WATCH_LOGS: Shape = Shape::Structure(CloudWatchLogs::structure);
pub(super) static DEAD_LETTER_QUEUE_S3_CONFIGURATION: Shape =
    Shape::Structure(DeadLetterQueueS3Configuration::structure);
static PARTITION_FIELD: Shape = Shape::Structure(PartitionField::structure);
static PARTITION_SPEC: Shape = Shape::Structure(PartitionSpec::structure);
pub(super) static RECORD_CONFIGURATION: Shape = Shape::Structure(RecordConfiguration::structure);
static S3_DESTINATION_DESCRIPTION: Shape = Shape::Structure(S3DestinationDescription::structure);
pub(super) static S3_STORAGE_CONFIGURATION: Shape =
    Shape::Structure(S3StorageConfiguration::structure);
static S3_TABLES_CONFIGURATION: Shape = Shape::Structure(S3TablesConfiguration::structure);
static S3_TABLES_DESTINATION_DESCRIPTION: Shape =
    Shape::Structure(S3TablesDestinationDescription::structure);
static CHANNEL_STREAM_DESCRIPTION_LIST: Shape =
    Shape::list(Length::between(1, 10_000), &CHANNEL_STREAM_DESCRIPTION);
static PARTITION_FIELD_LIST: Shape = Shape::list(Length::between(1, 10), &PARTITION_FIELD);
pub(super) static S3_TABLES_CONFIGURATION_LIST: Shape =
    Shape::list(Length::between(1, 10_000), &S3_TABLES_CONFIGURATION);
