//! The records that `put` has read and not yet written, and which of them the next `PutRecords` call may take.

use std::collections::HashSet;

use anabranch_client::KeyOrder;
use anabranch_wire::ErrorKind;
use anabranch_wire::shapes::{PutRecordsRequestEntry, PutRecordsResultEntry};

/// Maximum records in one `PutRecords` call.
pub(super) const RECORDS_MAX: usize = 500;

/// Maximum bytes of data and partition keys in one call. AWS accepts 10 MiB since 2025, but some other Kinesis servers only 5 MiB.
const BYTES_MAX: usize = 5 << 20;

/// A record that is not known to be written.
#[derive(Debug)]
pub(super) struct Pending {
    /// Its line in the input, from 1.
    pub(super) line: u64,
    pub(super) entry: PutRecordsRequestEntry,
    /// Whether a call with this record has had an unknown outcome.
    pub(super) may_be_written: bool,
}

impl Pending {
    fn key(&self) -> &str {
        self.entry.partition_key.as_deref().unwrap_or_default()
    }

    fn bytes(&self) -> usize {
        self.entry.data.len() + self.key().len()
    }
}

/// Pending records in the order of the input. Together they stay within the limits of one call, but a call may take only some.
#[derive(Debug, Default)]
pub(super) struct Batch {
    records: Vec<Pending>,
    bytes: usize,
}

/// The effect of one response.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Settled {
    pub(super) written: u64,
    /// The data of the written records.
    pub(super) bytes: u64,
    /// Written records that an earlier call may have written too.
    pub(super) maybe_twice: u64,
    pub(super) failed: u64,
    /// Error type and message of the first failed record.
    pub(super) reason: Option<String>,
    /// The first line that was written although an earlier line of its key failed.
    pub(super) overtaking_line: Option<u64>,
}

impl Batch {
    pub(super) fn has_room_for(&self, record: &Pending) -> bool {
        self.records.is_empty()
            || (self.records.len() < RECORDS_MAX && self.bytes + record.bytes() <= BYTES_MAX)
    }

    pub(super) fn push(&mut self, record: Pending) {
        self.bytes += record.bytes();
        self.records.push(record);
    }

    pub(super) fn records(&self) -> &[Pending] {
        &self.records
    }

    /// The positions of the records for the next call. Unless the server keeps the order, the call has only the first record of
    /// each key, because a later one could succeed while it fails.
    pub(super) fn next_call(&self, order: KeyOrder, records_max: usize) -> Vec<usize> {
        let mut keys = HashSet::new();
        (0..self.records.len())
            .filter(|at| order == KeyOrder::Kept || keys.insert(self.records[*at].key()))
            .take(records_max)
            .collect()
    }

    /// Marks the records at the positions in `call` as possibly written.
    pub(super) fn note_unknown_outcome(&mut self, call: &[usize]) {
        for at in call {
            self.records[*at].may_be_written = true;
        }
    }

    /// Removes the records that a call has written.
    pub(super) fn settle(&mut self, call: &[usize], results: &[PutRecordsResultEntry]) -> Settled {
        let mut settled = Settled::default();
        let mut is_written = vec![false; self.records.len()];
        let mut failed_keys = HashSet::new();
        for (at, result) in call.iter().zip(results) {
            let record = &mut self.records[*at];
            if result.error_code.is_none() && result.sequence_number.is_some() {
                is_written[*at] = true;
                self.bytes -= record.bytes();
                settled.written += 1;
                settled.bytes += record.entry.data.len() as u64;
                settled.maybe_twice += u64::from(record.may_be_written);
                if failed_keys.contains(record.key()) {
                    settled.overtaking_line.get_or_insert(record.line);
                }
            } else {
                let code = result.error_code.as_deref().unwrap_or("no sequence number");
                let message = result.error_message.as_deref().unwrap_or_default();
                record.may_be_written |=
                    code != ErrorKind::ProvisionedThroughputExceededException.name();
                failed_keys.insert(record.key().to_owned());
                settled.failed += 1;
                settled
                    .reason
                    .get_or_insert_with(|| format!("{code}: {message}"));
            }
        }
        let mut is_written = is_written.into_iter();
        self.records.retain(|_| is_written.next() == Some(false));
        settled
    }
}

#[cfg(test)]
mod tests {
    use anabranch_wire::Blob;

    use super::*;

    fn record(line: u64, key: &str, bytes: usize) -> Pending {
        Pending {
            line,
            entry: PutRecordsRequestEntry {
                partition_key: Some(key.into()),
                explicit_hash_key: None,
                data: Blob::from(vec![b'x'; bytes]),
                ..PutRecordsRequestEntry::default()
            },
            may_be_written: false,
        }
    }

    fn batch(keys: &[&str], bytes: usize) -> Batch {
        let mut batch = Batch::default();
        for (line, key) in (1..).zip(keys) {
            let record = record(line, key, bytes);
            assert!(batch.has_room_for(&record));
            batch.push(record);
        }
        batch
    }

    fn result(error: Option<&str>) -> PutRecordsResultEntry {
        PutRecordsResultEntry {
            sequence_number: error.is_none().then(|| "1".into()),
            error_code: error.map(Into::into),
            error_message: error.map(|_| "Text".into()),
            ..PutRecordsResultEntry::default()
        }
    }

    #[test]
    fn a_batch_has_at_most_five_hundred_records_and_five_mebibytes() {
        let next = record(0, "k", 0);
        assert!(!batch(&["k"; 500], 1).has_room_for(&next));
        assert!(!batch(&[""; 5], 1 << 20).has_room_for(&next));
    }

    #[test]
    fn a_record_larger_than_a_batch_is_sent_alone() {
        assert!(!batch(&["k"], 8 << 20).has_room_for(&record(2, "k", 1)));
    }

    #[test]
    fn a_call_repeats_a_key_only_if_the_server_keeps_the_order() {
        let batch = batch(&["a", "b", "a", "c", "b"], 1);
        assert_eq!(batch.next_call(KeyOrder::Unknown, 500), [0, 1, 3]);
        assert_eq!(batch.next_call(KeyOrder::Kept, 500), [0, 1, 2, 3, 4]);
        assert_eq!(batch.next_call(KeyOrder::Kept, 2), [0, 1]);
    }

    #[test]
    fn failed_records_stay_in_their_order() {
        let mut batch = batch(&["a", "b", "a", "c"], 1);
        let throttled = result(Some("ProvisionedThroughputExceededException"));
        let results = [throttled, result(None), result(Some("InternalFailure"))];
        let expected = Settled {
            written: 1,
            bytes: 1,
            failed: 2,
            reason: Some("ProvisionedThroughputExceededException: Text".to_owned()),
            ..Settled::default()
        };
        assert_eq!(batch.settle(&[0, 1, 3], &results), expected);
        let left = batch
            .records()
            .iter()
            .map(|it| (it.line, it.may_be_written));
        assert_eq!(
            left.collect::<Vec<_>>(),
            [(1, false), (3, false), (4, true)]
        );
        assert_eq!(batch.settle(&[2], &[result(None)]).maybe_twice, 1);
    }

    #[test]
    fn a_record_that_overtakes_one_of_its_key_is_noticed() {
        let results = [result(Some("InternalFailure")), result(None), result(None)];
        let settled = batch(&["a", "b", "a"], 1).settle(&[0, 1, 2], &results);
        assert_eq!(settled.overtaking_line, Some(3));
    }
}
