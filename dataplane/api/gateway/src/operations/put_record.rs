//! `PutRecord`: writes one record.
//!
//! Source: <https://docs.aws.amazon.com/kinesis/latest/APIReference/API_PutRecord.html>

use anabranch_domain::AccountId;
use anabranch_domain::catalog::Stream;
use anabranch_domain::sequence_number::ClientSequenceNumber;
use anabranch_wire::shapes::{PutRecordInput, PutRecordOutput};
use anabranch_wire::{Action, ApiError, ErrorKind, Text};

use crate::request::put::RecordPlace;
use crate::request::{addressing, put};
use crate::routing::misrouted::Producer;
use crate::routing::{KeyedRecord, Outcome, Sender};
use crate::services::Services;

pub(crate) async fn execute(
    services: &Services,
    sender: Option<Sender<'_>>,
    input: PutRecordInput,
) -> Result<PutRecordOutput, ApiError> {
    let snapshot = services.snapshot();
    let account = snapshot.account.id;
    let name = input.stream_name.as_deref();
    let arn = input.stream_arn.as_deref();
    let stream = addressing::serving_stream(&snapshot, name, arn)?;
    let dry_run = input.dry_run;
    put::check_encryption(&stream, input.requires_encryption)?;
    let record = validate(services, account, &stream, input)?;
    let encryption_key = put::key_for_records(services, &stream, 1, dry_run)?;
    put::refuse_dry_run(Action::PutRecord, dry_run)?;
    let mut outcomes = put::store(
        services,
        sender,
        Producer::Other,
        &stream,
        encryption_key,
        vec![record],
    )
    .await?;
    let outcome = outcomes.pop().expect("one record, one outcome");
    create_output(account, &stream, &outcome)
}

fn validate(
    services: &Services,
    account: AccountId,
    stream: &Stream,
    input: PutRecordInput,
) -> Result<KeyedRecord, ApiError> {
    put::check_sizes(stream, std::iter::once((RecordPlace::Alone, &input.data)))?;
    let record = put::parse_record(
        services,
        stream,
        input.partition_key,
        input.explicit_hash_key,
        input.data,
        RecordPlace::Alone,
    )?;
    if let Some(number) = &input.sequence_number_for_ordering {
        // New records always get a higher sequence number than all earlier ones of the shard, so validating is enough.
        let is_valid = number
            .parse::<ClientSequenceNumber>()
            .is_ok_and(|number| !number.is_implausible(services.now()));
        if !is_valid {
            return Err(ApiError::new(
                ErrorKind::InvalidArgumentException,
                format!(
                    "ExclusiveMinimumSequenceNumber {number} used in PutRecord on stream {} under account {account} is invalid.",
                    stream.name
                ),
            ));
        }
    }
    Ok(record)
}

fn create_output(
    account: AccountId,
    stream: &Stream,
    outcome: &Outcome,
) -> Result<PutRecordOutput, ApiError> {
    let throttled =
        |text: String| ApiError::new(ErrorKind::ProvisionedThroughputExceededException, text);
    match *outcome {
        Outcome::Stored { shard, number, .. } => Ok(PutRecordOutput {
            shard_id: Text::from(shard.to_string()),
            sequence_number: Text::from(number.text().as_str()),
            encryption_type: put::encryption_type(stream),
        }),
        Outcome::Throttled { shard } => Err(put::throttled(account, stream, shard)),
        Outcome::StorageLow => Err(throttled(put::storage_low_text(stream))),
        Outcome::StreamFull => Err(throttled(put::stream_full_text(stream))),
        Outcome::Failed => Err(ApiError::bare(ErrorKind::InternalFailure)),
    }
}
