//! The rules of `CreateChannel` and `UpdateChannel` that the service model does not have, and the defaults. Pure.
//!
//! The error messages are those of AWS where a recording has them.

use anabranch_crds::pipe::{Compression, KeyTemplate};
use anabranch_wire::ApiError;
use anabranch_wire::shapes::{
    CloudWatchLogs, CreateChannelInput, DeadLetterQueueS3Configuration, RecordConfiguration,
    S3DestinationConfiguration, S3TablesDestinationConfiguration, UpdateChannelInput,
};

use crate::channel::FRESHNESS_SECS;
use crate::{Channel, Destination, Settings, invalid_argument, validation};

const DEFAULT_KEY_TEMPLATE: &str = "kinesis-channel/!{channel-name}/!{channel-id}/!{yyyy}/!{MM}/!{dd}/!{HH}/\
                                    !{channel-name}-!{channel-id}-!{yyyy}-!{MM}-!{dd}-!{HH}-!{mm}!{extension}";
const DEFAULT_ERROR_PREFIX: &str = "kinesis-channel-errors/";

/// A valid `CreateChannel` request, with the defaults filled in.
pub(crate) struct ValidRequest {
    /// The creation times are not set yet.
    pub settings: Settings,
    pub freshness_secs: i32,
}

/// What the configurations of a bucket and of a table have in common.
struct Delivery {
    destination: Destination,
    dead_letters: DeadLetterQueueS3Configuration,
    freshness_secs: Option<i32>,
}

/// The values of the variables in `OutputKeyTemplate` that do not change between files.
pub(crate) struct TemplateNames<'a> {
    pub channel: &'a str,
    pub channel_id: &'a str,
    pub stream: &'a str,
}

/// Validates a `CreateChannel` request for the channel `id`.
pub(crate) fn validate(
    input: CreateChannelInput,
    id: &str,
    freshness_min: i32,
) -> Result<ValidRequest, ApiError> {
    let [stream] = input.stream_configuration_list.as_slice() else {
        let message = "StreamConfigurationList should contain exactly 1 stream.";
        return Err(validation(message));
    };
    let records = &stream.record_configuration;
    let role = input.service_execution_role_arn;
    let Delivery {
        destination,
        mut dead_letters,
        freshness_secs,
    } = match (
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
    let prefix = dead_letters
        .error_output_prefix
        .get_or_insert_with(|| DEFAULT_ERROR_PREFIX.to_owned());
    if KeyTemplate::parse(prefix).is_err() {
        return Err(validation(
            "ErrorOutputPrefix must not start with /, and must not have //, or . or .. as a folder.",
        ));
    }
    if let Some(encryption) = &input.encryption_configuration {
        check_key(&encryption.key_id)?;
    }
    let name = input.channel_name;
    let mut logging = input
        .logging_configuration
        .map(|it| it.cloud_watch_logs)
        .unwrap_or_default();
    logging
        .log_group_name
        .get_or_insert_with(|| format!("/aws/kinesis/{name}/{id}"));
    logging
        .log_stream_name
        .get_or_insert_with(|| "DestinationDelivery".to_owned());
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
    let requested_secs = freshness_secs.unwrap_or(*FRESHNESS_SECS.start());
    Ok(ValidRequest {
        settings,
        freshness_secs: freshness(requested_secs, freshness_min)?,
    })
}

fn bucket(
    given: S3DestinationConfiguration,
    records: &RecordConfiguration,
) -> Result<Delivery, ApiError> {
    if records.record_format_type == "GSR_JSON" {
        return Err(validation(
            "RecordFormatType GSR_JSON requires S3TablesDestinationConfiguration.",
        ));
    }
    let mut storage = given.storage_configuration;
    storage
        .storage_class
        .get_or_insert_with(|| "STANDARD".to_owned());
    storage
        .output_key_template
        .get_or_insert_with(|| DEFAULT_KEY_TEMPLATE.to_owned());
    let beside_records = || DeadLetterQueueS3Configuration {
        bucket_arn: storage.bucket_arn.clone(),
        expected_bucket_owner: storage.expected_bucket_owner.clone(),
        error_output_prefix: None,
    };
    let dead_letters = given
        .dead_letter_queue_s3_configuration
        .unwrap_or_else(beside_records);
    Ok(Delivery {
        destination: Destination::Bucket(storage),
        dead_letters,
        freshness_secs: given.data_freshness_in_seconds,
    })
}

fn table(
    given: S3TablesDestinationConfiguration,
    records: &RecordConfiguration,
    role: &str,
) -> Result<Delivery, ApiError> {
    let require = |holds: bool, message: &str| holds.then_some(()).ok_or(validation(message));
    require(
        matches!(records.record_format_type.as_str(), "JSON" | "GSR_JSON"),
        "A table requires the RecordFormatType JSON or GSR_JSON.",
    )?;
    let has_schema = records.gsr_schema_arn.is_some();
    require(has_schema, "A table requires GSRSchemaARN.")?;
    let [table] = given.s3_tables_configuration_list.as_slice() else {
        let message = "S3TablesConfigurationList should contain exactly 1 table configuration.";
        return Err(validation(message));
    };
    let partitions = table.partition_spec.as_ref();
    require(
        partitions.is_some_and(|spec| spec.partition_fields.len() == 1),
        "A table requires a PartitionSpec with exactly one field.",
    )?;
    require(
        table.table_bucket_arn.split(':').nth(4) == role.split(':').nth(4),
        "The table bucket must be in the account of ServiceExecutionRoleARN.",
    )?;
    Ok(Delivery {
        destination: Destination::Table(table.clone()),
        dead_letters: given.dead_letter_queue_s3_configuration,
        freshness_secs: given.data_freshness_in_seconds,
    })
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
        "DataFreshnessInSeconds must be between {min} and {max}."
    )))
}

/// `OutputKeyTemplate` with the names filled in, which leaves the variables of a pipe.
pub(crate) fn key_template(
    template: &str,
    names: &TemplateNames<'_>,
    compression: Compression,
) -> Result<String, ApiError> {
    let invalid = |reason| validation(format!("OutputKeyTemplate is not valid: {reason}."));
    let filled = template
        .replace("!{channel-name}", names.channel)
        .replace("!{channel-id}", names.channel_id)
        .replace("!{stream-name}", names.stream);
    if let Some(fault) = recorded_fault(template) {
        return Err(validation(format!("OutputKeyTemplate {fault}")));
    }
    let has_extension = KeyTemplate::parse(&filled)
        .map_err(invalid)?
        .has_extension();
    if compression != Compression::None && !has_extension {
        return Err(invalid("with compression, it must end with !{extension}"));
    }
    Ok(filled)
}

/// The faults of a template for which the words of AWS are known.
fn recorded_fault(template: &str) -> Option<String> {
    if template.contains("..")
        || template.starts_with('/')
        || template.split('/').any(|it| it == ".")
    {
        return Some(
            "must not contain consecutive periods, period-only path segments, or start with /"
                .to_owned(),
        );
    }
    if template.contains("//") {
        return Some("must not contain consecutive slashes (//)".to_owned());
    }
    template.split("!{").skip(1).find_map(|piece| {
        let Some((name, _)) = piece.split_once('}') else {
            return Some("contains an unclosed variable placeholder".to_owned());
        };
        let variable = format!("!{{{name}}}");
        let is_valid = matches!(name, "channel-name" | "channel-id" | "stream-name")
            || KeyTemplate::parse(&variable).is_ok();
        (!is_valid).then(|| format!("contains invalid variable: {variable}"))
    })
}

/// Applies an `UpdateChannel` request to `channel`.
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
