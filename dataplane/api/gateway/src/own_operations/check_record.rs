//! `CheckRecord`: compares a sequence number and a checksum with the stored record. The read uses no quota of the shard.

use std::sync::Arc;

use anabranch_domain::SequenceNumber;
use anabranch_pipe_api::check_record::{CheckRecordInput, CheckRecordOutput, checksum};
use anabranch_shard_api::{ReadError, ReadFrom, ReadLimits, Reader};
use anabranch_wire::{ApiError, ErrorKind};

use super::find_stream;
use crate::request::errors::invalid_argument;
use crate::request::position::{FoundShard, find_created_shard};
use crate::services::Services;

pub(super) async fn check(
    services: &Services,
    input: &CheckRecordInput,
) -> Result<CheckRecordOutput, ApiError> {
    let snapshot = services.snapshot();
    let stream = Arc::clone(find_stream(&snapshot, &input.stream_name)?);
    let number: SequenceNumber = input
        .sequence_number
        .parse()
        .map_err(|_| invalid_argument("SequenceNumber is not a sequence number."))?;

    let shard = number.shard().to_string();
    let account = snapshot.account.id;
    let is_lost = match find_created_shard(services, stream, &shard, None, account.as_str()).await {
        Ok(found) => match lacks_record(services, &found, number, input.checksum).await {
            Ok(is_lost) => is_lost,
            Err(error) if error.is_damage() && !error.is_missing_key() => true,
            Err(error) => {
                let message = format!("The record cannot be read: {error}. Try again.");
                return Err(ApiError::new(ErrorKind::ServiceUnavailable, message));
            }
        },
        Err(error) if is_missing_shard(&error) && services.catalog.is_current() => true,
        Err(error) => return Err(error),
    };
    Ok(CheckRecordOutput { is_lost })
}

/// A shard that a restore has lost is an invalid argument.
fn is_missing_shard(error: &ApiError) -> bool {
    matches!(
        error.kind,
        ErrorKind::ResourceNotFoundException | ErrorKind::InvalidArgumentException
    )
}

async fn lacks_record(
    services: &Services,
    FoundShard { stream, shard }: &FoundShard,
    number: SequenceNumber,
    expected: u32,
) -> Result<bool, ReadError> {
    let ordinal = number.ordinal();
    let one = ReadLimits::new(1, 1);
    let from = ReadFrom::Ordinal(ordinal);
    let batch = services
        .shards
        .read(stream, shard, from, one, Reader::Search)
        .await?;
    let first = batch.records().next().transpose()?;
    let is_end_confirmed = !batch.may_be_behind || batch.is_at_end_of_closed();
    match first {
        Some(record) if record.ordinal == ordinal => {
            let stored = SequenceNumber::record(shard.created, shard.id, ordinal, record.arrival);
            Ok(stored != number || checksum(record.partition_key, record.data) != expected)
        }
        // The read has passed the record, which has therefore expired.
        _ if batch.next.ordinal > ordinal => Ok(false),
        _ if batch.high_watermark.next_ordinal <= ordinal && is_end_confirmed => Ok(true),
        _ => Err(ReadError::Unavailable(
            "no replica has returned it".to_owned(),
        )),
    }
}
