//! `DecreaseStreamRetentionPeriod`: shortens the retention of records.

use crate::schema::kinesis::{RETENTION_PERIOD_HOURS, STREAM_ARN, STREAM_ID, STREAM_NAME};
use crate::structure::structure;

structure! {
    DecreaseStreamRetentionPeriodInput {
        retention_period_hours: i32 = "RetentionPeriodHours": RETENTION_PERIOD_HOURS,
        stream_name: Option<String> = "StreamName": STREAM_NAME,
        stream_arn: Option<String> = "StreamARN": STREAM_ARN,
        stream_id: Option<String> = "StreamId": STREAM_ID,
    }
}
