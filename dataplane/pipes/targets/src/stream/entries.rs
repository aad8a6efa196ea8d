//! Decides which entries of `PutRecords` a record becomes. Pure.
//!
//! The KCL discards an aggregate that has a member outside of its shard, and the shards of the target are not those of the source.
//! So an aggregate becomes one record for each of its keys, which is right for any shards.

use std::borrow::Cow;
use std::collections::HashMap;

use anabranch_domain::HashKey;
use anabranch_pipes_records::UserRecord;
use anabranch_wire::shapes::PutRecordsRequestEntry;
use anabranch_wire::{Aggregate, Blob, Text};

/// The limit of `PutRecords`, which does not look into an aggregate.
const KEY_CHARS_MAX: usize = 256;

#[derive(Debug)]
pub(super) struct Entry<'a> {
    /// The offset of its record in the batch.
    pub(super) offset: usize,
    partition_key: Cow<'a, Option<Text>>,
    hash_key: Option<HashKey>,
    data: Cow<'a, Blob>,
}

/// The members of an aggregate that have the same keys.
struct Group<'a> {
    partition_key: &'a str,
    hash_key: Option<HashKey>,
    data: Vec<Blob>,
}

impl Entry<'_> {
    pub(super) fn partition_key(&self) -> Option<&str> {
        self.partition_key.as_deref()
    }

    /// `record` is the one at the entry's offset.
    pub(super) fn request(&self, record: &UserRecord) -> PutRecordsRequestEntry {
        let is_copy = record.copy_mark.is_some();
        PutRecordsRequestEntry {
            data: Blob::clone(&self.data),
            partition_key: Option::clone(&self.partition_key),
            explicit_hash_key: self.hash_key.map(|key| Text::from(key.to_string())),
            copy_mark: record.copy_mark.clone(),
            copied_at: record.approximate_arrival_timestamp.filter(|_| is_copy),
        }
    }

    /// The bytes that the entry adds to a call.
    pub(super) fn bytes(&self) -> usize {
        self.data.len() + self.partition_key().map_or(0, str::len)
    }
}

/// The entries of the records, in their order.
pub(super) fn entries(records: &[UserRecord]) -> Vec<Entry<'_>> {
    let mut entries = Vec::with_capacity(records.len());
    for (offset, record) in records.iter().enumerate() {
        if let Some(aggregate) = Aggregate::parse(&record.data) {
            let groups = groups(
                &aggregate,
                record.partition_key.as_deref().unwrap_or(&record.shard),
            );
            entries.extend(groups.into_iter().map(|group| group.into_entry(offset)));
        } else {
            entries.push(Entry {
                offset,
                partition_key: Cow::Borrowed(&record.partition_key),
                hash_key: record.hash_key.as_ref().and_then(|text| text.parse().ok()),
                data: Cow::Borrowed(&record.data),
            });
        }
    }
    entries
}

/// Groups the members of an aggregate by their keys. A member without a valid partition key gets `outer_key`.
fn groups<'a>(aggregate: &'a Aggregate, outer_key: &'a str) -> Vec<Group<'a>> {
    let is_valid = |key: &&str| (1..=KEY_CHARS_MAX).contains(&key.chars().count());
    let mut groups = Vec::new();
    let mut places = HashMap::new();
    for member in aggregate.members() {
        let partition_key = member.partition_key.filter(is_valid).unwrap_or(outer_key);
        let hash_key = member
            .explicit_hash_key
            .and_then(|text| text.parse::<HashKey>().ok());
        let place = *places
            .entry((partition_key, hash_key))
            .or_insert(groups.len());
        if place == groups.len() {
            groups.push(Group {
                partition_key,
                hash_key,
                data: Vec::new(),
            });
        }
        groups[place].data.push(member.data);
    }
    groups
}

impl Group<'_> {
    fn into_entry(self, offset: usize) -> Entry<'static> {
        let hash_key = self.hash_key.map(|key| key.to_string());
        let data = match <[Blob; 1]>::try_from(self.data) {
            Ok([only]) => only,
            Err(all) => Aggregate::pack(self.partition_key, hash_key.as_deref(), all),
        };
        Entry {
            offset,
            partition_key: Cow::Owned(Some(Text::from(self.partition_key))),
            hash_key: self.hash_key,
            data: Cow::Owned(data),
        }
    }
}
