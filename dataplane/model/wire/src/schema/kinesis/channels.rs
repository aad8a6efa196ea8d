//! The shapes that only the operations of channels use. AWS's order of enum values was not recorded for them.

use crate::schema::{Length, Pattern, Range, Shape};

pub(crate) static BUCKET_ARN: Shape = Shape::matching(
    Length::between(1, 2048),
    Pattern::new(r"arn:aws[-a-z0-9]*:s3:::[a-z0-9._-]{3,63}"),
);
pub(crate) static CHANNEL_ARN: Shape = Shape::matching(
    Length::between(1, 2048),
    Pattern::new(r"arn:aws.*:kinesis:.*:\d{12}:channel/\S+"),
);
pub(crate) static CHANNEL_DESTINATION_TYPE: Shape = Shape::one_of(&["S3", "S3_TABLES"]);
pub(crate) static CHANNEL_ENCRYPTION_TYPE: Shape = Shape::one_of(&["KMS"]);
pub(crate) static CHANNEL_ID: Shape = Shape::text(1, 64);
pub(crate) static CHANNEL_NAME: Shape =
    Shape::matching(Length::between(1, 128), Pattern::new(r"[a-zA-Z0-9_.-]+"));
pub(crate) static CHANNEL_STATUS: Shape =
    Shape::one_of(&["CREATING", "ACTIVE", "UPDATING", "DELETING", "FAILED"]);
pub(crate) static CHANNEL_STATUS_REASON: Shape = Shape::text(1, 2048);
pub(crate) static CLOUD_WATCH_LOG_GROUP_NAME: Shape = Shape::matching(
    Length::between(1, 512),
    Pattern::new(r"[\.\-_/#A-Za-z0-9]+"),
);
pub(crate) static CLOUD_WATCH_LOG_STREAM_NAME: Shape =
    Shape::matching(Length::between(1, 512), Pattern::new(r"[^:*]*"));
pub(crate) static EXPECTED_BUCKET_OWNER: Shape =
    Shape::matching(Length::between(12, 12), Pattern::new(r"\d{12}"));
pub(crate) static GSR_SCHEMA_ARN: Shape = Shape::matching(
    Length::between(1, 512),
    Pattern::new(
        r"arn:aws[-a-z0-9]*:glue:[-a-z0-9]+:\d{12}:schema/[-a-zA-Z0-9_$#.]+/[-a-zA-Z0-9_$#.]+",
    ),
);
pub(crate) static PARTITION_SOURCE_NAME: Shape =
    Shape::matching(Length::between(1, 255), Pattern::new(r"[a-zA-Z0-9\.\_]+"));
pub(crate) static PARTITION_TRANSFORM: Shape = Shape::one_of(&["TIME_HOUR"]);
pub(crate) static RECORD_FORMAT_TYPE: Shape =
    Shape::one_of(&["GSR_JSON", "JSON", "STRING", "BYTE_ARRAY"]);
pub(crate) static ROLE_ARN: Shape = Shape::matching(
    Length::between(1, 512),
    Pattern::new(r"arn:aws[-a-z0-9]*:iam::\d{12}:role/[a-zA-Z_0-9+=,.@\-_/]+"),
);
pub(crate) static S3_COMPRESSION_TYPE: Shape = Shape::one_of(&["NONE", "GZIP", "ZSTD"]);
pub(crate) static S3_ERROR_OUTPUT_PREFIX: Shape = Shape::matching(
    Length::between(1, 512),
    Pattern::new(r"[0-9A-Za-z!\-_'.*()\/]+"),
);
pub(crate) static S3_OUTPUT_KEY_TEMPLATE: Shape = Shape::matching(
    Length::between(1, 1024),
    Pattern::new(r"[0-9A-Za-z!\-_'.*()\/=:{}]+"),
);
pub(crate) static S3_STORAGE_CLASS: Shape =
    Shape::one_of(&["STANDARD", "INTELLIGENT_TIERING", "GLACIER_IR"]);
pub(crate) static S3_TABLES_COMPRESSION_TYPE: Shape = Shape::one_of(&["NONE", "ZSTD", "SNAPPY"]);
pub(crate) static S3_TABLES_NAMESPACE: Shape =
    Shape::matching(Length::between(1, 255), Pattern::new(r"[0-9a-z_]+"));
pub(crate) static S3_TABLES_TABLE_NAME: Shape =
    Shape::matching(Length::between(1, 255), Pattern::new(r"[0-9a-z_]+"));
pub(crate) static TABLE_BUCKET_ARN: Shape = Shape::matching(
    Length::between(1, 2048),
    Pattern::new(r"arn:aws[-a-z0-9]*:s3tables:[-a-z0-9]+:\d{12}:bucket/[a-z0-9_-]{3,63}"),
);

pub(crate) static DATA_FRESHNESS_IN_SECONDS: Shape = Shape::Integer(Range {
    min: None,
    max: None,
});
pub(crate) static LIST_CHANNELS_INPUT_LIMIT: Shape = Shape::integer(1, 10_000);
