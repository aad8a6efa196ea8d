//! The rules of `CreateChannel` and `UpdateChannel` that the service model does not have, and the defaults. Pure.
//!
//! AWS's messages were not recorded.

use std::ops::RangeInclusive;

use anabranch_crds::pipe::KeyTemplate;
use anabranch_wire::ApiError;
use anabranch_wire::shapes::{
    CloudWatchLogs, CreateChannelInput, DeadLetterQueueS3Configuration, RecordConfiguration,
    S3DestinationConfiguration, S3TablesDestinationConfiguration, UpdateChannelInput,
};

use crate::{Channel, Destination, Settings, invalid_argument, validation};

/// `DataFreshnessInSeconds` on AWS. The default is the start.
pub(crate) const FRESHNESS_SECS: RangeInclusive<i32> = 300..=900;
const DEFAULT_KEY_TEMPLATE: &str = "kinesis-channel/!{channel-name}/!{channel-id}/!{yyyy}/!{MM}/!{dd}/!{HH}/\
                                    !{channel-name}-!{channel-id}-!{yyyy}-!{MM}-!{dd}-!{HH}-!{mm}!{extension}";
const DEFAULT_ERROR_PREFIX: &str = "kinesis-channel-errors/";

/// The settings, without their times, and the data freshness in seconds.
pub(crate) fn settings(
    input: CreateChannelInput,
    id: &str,
    freshness_min: i32,
) -> Result<(Settings, i32), ApiError> {
    let [stream] = input.stream_configuration_list.as_slice() else {
        let message = "StreamConfigurationList must contain exactly one stream.";
        return Err(validation(message));
    };
    let records = &stream.record_configuration;
    let role = input.service_execution_role_arn;
    let (destination, mut dead_letters, seconds) = match (
        input.s3_destination_configuration,
        input.s3_tables_destination_configuration,
    ) {
        (Some(given), None) => bucket(given, records)?,
        (None, Some(given)) => table(given, records, &role)?,
        _ => {
            return Err(invalid_argument(
                "Exactly one of S3DestinationConfiguration and S3TablesDestinationConfiguration must be specified.",
            ));
        }
    };
    let prefix = &mut dead_letters.error_output_prefix;
    let prefix = prefix.get_or_insert_with(|| DEFAULT_ERROR_PREFIX.to_owned());
    if KeyTemplate::parse(prefix).is_err() {
        return Err(validation(
            "ErrorOutputPrefix must not start with /, and must not have //, or . or .. as a folder.",
        ));
    }
    if let Some(encryption) = &input.encryption_configuration {
        check_key(&encryption.key_id)?;
    }
    let name = input.channel_name;
    let logging = input.logging_configuration.map(|it| it.cloud_watch_logs);
    let mut logging = logging.unwrap_or_default();
    (logging.log_group_name).get_or_insert_with(|| format!("/aws/kinesis/{name}/{id}"));
    (logging.log_stream_name).get_or_insert_with(|| "DestinationDelivery".to_owned());
    let settings = Settings {
        name,
        created_at: 0,
        stream_created_at: 0,
        role,
        records: records.clone(),
        destination,
        dead_letters,
        encryption: input.encryption_configuration,
        logging,
        tags: input.tags.unwrap_or_default(),
    };
    let seconds = seconds.unwrap_or(*FRESHNESS_SECS.start());
    Ok((settings, freshness(seconds, freshness_min)?))
}

type Parts = (Destination, DeadLetterQueueS3Configuration, Option<i32>);

fn bucket(
    given: S3DestinationConfiguration,
    records: &RecordConfiguration,
) -> Result<Parts, ApiError> {
    if records.record_format_type == "GSR_JSON" {
        return Err(validation(
            "RecordFormatType GSR_JSON requires S3TablesDestinationConfiguration.",
        ));
    }
    let mut storage = given.storage_configuration;
    (storage.storage_class).get_or_insert_with(|| "STANDARD".to_owned());
    (storage.output_key_template).get_or_insert_with(|| DEFAULT_KEY_TEMPLATE.to_owned());
    let beside_records = || DeadLetterQueueS3Configuration {
        bucket_arn: storage.bucket_arn.clone(),
        expected_bucket_owner: storage.expected_bucket_owner.clone(),
        error_output_prefix: None,
    };
    let dead_letters = given.dead_letter_queue_s3_configuration;
    let dead_letters = dead_letters.unwrap_or_else(beside_records);
    let seconds = given.data_freshness_in_seconds;
    Ok((Destination::Bucket(storage), dead_letters, seconds))
}

fn table(
    given: S3TablesDestinationConfiguration,
    records: &RecordConfiguration,
    role: &str,
) -> Result<Parts, ApiError> {
    let require = |holds: bool, message: &str| holds.then_some(()).ok_or(validation(message));
    require(
        matches!(records.record_format_type.as_str(), "JSON" | "GSR_JSON"),
        "A table requires the RecordFormatType JSON or GSR_JSON.",
    )?;
    let has_schema = records.gsr_schema_arn.is_some();
    require(has_schema, "A table requires GSRSchemaARN.")?;
    let [table] = given.s3_tables_configuration_list.as_slice() else {
        let message = "S3TablesConfigurationList must contain exactly one table.";
        return Err(validation(message));
    };
    let partitions = table.partition_spec.as_ref();
    require(
        partitions.is_some_and(|it| it.partition_fields.len() == 1),
        "A table requires a PartitionSpec with exactly one field.",
    )?;
    require(
        table.table_bucket_arn.split(':').nth(4) == role.split(':').nth(4),
        "The table bucket must be in the account of ServiceExecutionRoleARN.",
    )?;
    Ok((
        Destination::Table(table.clone()),
        given.dead_letter_queue_s3_configuration,
        given.data_freshness_in_seconds,
    ))
}

fn check_key(key: &str) -> Result<(), ApiError> {
    let is_arn = key.starts_with("arn:") && key.split(':').nth(2) == Some("kms");
    if is_arn && !key.contains(":alias/") && key.bytes().all(|it| it.is_ascii_graphic()) {
        return Ok(());
    }
    Err(validation(
        "KeyId must be the ARN of a customer managed key, and not an alias.",
    ))
}

fn freshness(seconds: i32, min: i32) -> Result<i32, ApiError> {
    let max = *FRESHNESS_SECS.end();
    if (min..=max).contains(&seconds) {
        return Ok(seconds);
    }
    Err(validation(format!(
        "DataFreshnessInSeconds must be between {min} and {max}, but is {seconds}."
    )))
}

/// `OutputKeyTemplate` with the names filled in, which leaves the variables of a pipe.
pub(crate) fn key_template(
    template: &str,
    [name, id, stream]: [&str; 3],
    is_compressed: bool,
) -> Result<String, ApiError> {
    let invalid = |reason| validation(format!("OutputKeyTemplate is not valid: {reason}."));
    if template.contains("..") {
        return Err(invalid("it must not have two periods in a row"));
    }
    let filled = template
        .replace("!{channel-name}", name)
        .replace("!{channel-id}", id)
        .replace("!{stream-name}", stream);
    if !KeyTemplate::parse(&filled)
        .map_err(invalid)?
        .has_extension()
        && is_compressed
    {
        return Err(invalid("with compression, it must end with !{extension}"));
    }
    Ok(filled)
}

pub(crate) fn update(
    channel: &mut Channel,
    input: &UpdateChannelInput,
    freshness_min: i32,
) -> Result<(), ApiError> {
    let of_bucket = input.s3_destination_configuration.as_ref();
    let of_table = input.s3_tables_destination_configuration.as_ref();
    let seconds = match (&channel.settings.destination, of_bucket, of_table) {
        (_, None, None) => None,
        (Destination::Bucket(_), Some(given), None) => Some(given.data_freshness_in_seconds),
        (Destination::Table(_), None, Some(given)) => Some(given.data_freshness_in_seconds),
        (destination, ..) => {
            let kind = destination.kind();
            let message = format!("The destination of the channel is {kind}, and cannot change.");
            return Err(invalid_argument(message));
        }
    };
    if let Some(seconds) = seconds {
        let seconds = freshness(seconds, freshness_min)?;
        // A new revision restarts the pipe, and with it the wait for its batch.
        if seconds != channel.freshness() {
            channel.set_freshness(seconds);
            channel.revise();
        }
    }
    if let Some(given) = input.logging_configuration.clone() {
        let given = given.cloud_watch_logs;
        let before = channel.settings.logging.clone();
        channel.settings.logging = CloudWatchLogs {
            enabled: given.enabled,
            log_group_name: given.log_group_name.or(before.log_group_name),
            log_stream_name: given.log_stream_name.or(before.log_stream_name),
        };
    }
    Ok(())
}
