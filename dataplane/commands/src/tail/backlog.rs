//! Reads the last of the records that a stream already has, for `tail --last`.
//!
//! It uses `SearchRecords`, which counts against no limit of a shard, and holds one response at a time.

use std::collections::BTreeMap;

use anabranch_client::command::Failure;
use anabranch_client::{Kinesis, Operation, Position};
use anabranch_status::SearchInput;
use anabranch_status::shapes::{FoundRecord, SearchOutput};
use anabranch_wire::shapes::Record;
use anabranch_wire::{Blob, Timestamp};

/// The last records of all shards, in the order of their arrival.
pub(super) struct Backlog {
    input: SearchInput,
    count: u64,
    /// The records that are still to be read, of which only the last `count` are returned. The first response tells the number.
    left: Option<u64>,
    /// Where each shard continues, if a record of it was read.
    pub(super) ends: BTreeMap<String, Position>,
}

impl Backlog {
    /// The last `count` of the records in `scope` from the time `start` on.
    pub(super) fn new(scope: SearchInput, start: u64, count: u64) -> Self {
        Self {
            input: SearchInput {
                from: start.into(),
                raw: true,
                complete: true,
                ..scope
            },
            count,
            left: None,
            ends: BTreeMap::new(),
        }
    }

    pub(super) fn is_finished(&self) -> bool {
        self.left == Some(0)
    }

    /// The next records with their shards, possibly none.
    pub(super) async fn read(
        &mut self,
        kinesis: &Kinesis,
    ) -> Result<Vec<(String, Record)>, Failure> {
        self.input.limit = usize::try_from(self.left.unwrap_or(self.count)).ok();
        let page: SearchOutput = kinesis.call(Operation::SEARCH_RECORDS, &self.input).await?;
        let mut left = self
            .left
            .unwrap_or(page.searched_records + page.remaining_records);
        let mut records = Vec::new();
        for found in page.records {
            let end = Position::After(found.sequence_number.clone());
            self.ends.insert(found.shard_id.clone(), end);
            if left <= self.count {
                records.push((found.shard_id.clone(), as_record(found)?));
            }
            left = left.saturating_sub(1);
        }
        self.left = Some(if page.is_at_end { 0 } else { left });
        self.input.cursor = Some(page.cursor);
        Ok(records)
    }
}

fn as_record(found: FoundRecord) -> anyhow::Result<Record> {
    Ok(Record {
        sequence_number: found.sequence_number.into(),
        approximate_arrival_timestamp: Some(Timestamp(found.arrived_at.cast_signed())),
        data: Blob::from(base64_simd::STANDARD.decode_to_vec(&found.data)?),
        partition_key: found.partition_key.map(Into::into),
        encryption_type: None,
        is_misrouted: None,
        omitted_copies: None,
        copy_mark: None,
        explicit_hash_key: None,
    })
}
