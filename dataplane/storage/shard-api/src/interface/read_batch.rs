//! Records that were read. They borrow from the log entries that contain them.

use std::sync::Arc;

use anabranch_domain::{HashKey, HighWatermark, Timestamp};
use anabranch_store::entry::{
    BatchView, Entry, EntryError, EntryKind, Envelope, HEADER_LEN, KeyRing,
};
use bytes::Bytes;

use crate::interface::position::{ReadLimits, Resume};

/// The header of an entry, and the most that its other fields take in a message.
const SLICE_OVERHEAD_BYTES: usize = HEADER_LEN + 40;

#[derive(Clone, Copy, Debug)]
pub struct StoredRecord<'a> {
    pub ordinal: u64,
    pub arrival: Timestamp,
    pub partition_key: Option<&'a str>,
    /// The explicit hash key, if the producer set one.
    pub explicit_hash_key: Option<HashKey>,
    pub data: &'a [u8],
    view: &'a BatchView,
}

impl StoredRecord<'_> {
    /// Returns `part`, a slice of this record, as [`Bytes`] without a copy. The bytes keep the whole batch alive.
    pub fn share(&self, part: &[u8]) -> Bytes {
        self.view.share(part)
    }

    /// Whether the record is encrypted at rest. It is if its stream was encrypted when the record was put.
    pub fn is_encrypted(&self) -> bool {
        self.view.is_encrypted()
    }
}

/// The result of one read. Keeps the bytes of its records alive. A clone shares them.
#[derive(Clone, Debug)]
pub struct ReadBatch {
    slices: Vec<DecodedSlice>,
    records: usize,
    bytes: usize,
    entry_bytes: usize,
    /// The entry that an empty batch has left out, because it exceeds [`ReadLimits::entry_bytes_max`].
    pub oversized: Option<OversizedEntry>,
    /// Where the next read starts.
    pub next: Resume,
    /// The shard's high watermark at the time of the read.
    pub high_watermark: HighWatermark,
    /// True if the replica may lag: `high_watermark` may miss acknowledged records.
    pub may_be_behind: bool,
}

/// An entry for which a reader has to reserve more memory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct OversizedEntry {
    pub bytes: usize,
    /// Of the first record that the read would have returned.
    pub ordinal: u64,
    pub arrival: Timestamp,
}

/// A log entry, and the range of its records that was read.
#[derive(Clone, Debug)]
pub struct EntrySlice {
    pub entry: Entry,
    pub skip: u32,
    pub take: u32,
}

/// An [`EntrySlice`] with decoded records.
#[derive(Clone, Debug)]
struct DecodedSlice {
    entry: Entry,
    view: BatchView,
    arrival: Timestamp,
    /// Ordinal of the entry's first record, also if `skip` leaves it out.
    first_ordinal: u64,
    skip: u32,
    take: u32,
}

impl ReadBatch {
    /// An empty batch at `next`.
    pub fn new(next: Resume, high_watermark: HighWatermark) -> Self {
        Self {
            slices: Vec::new(),
            records: 0,
            bytes: 0,
            entry_bytes: 0,
            oversized: None,
            next,
            high_watermark,
            may_be_behind: false,
        }
    }

    /// Restores a batch from the [`Self::slices`] that another process sent.
    pub fn from_slices(
        next: Resume,
        high_watermark: HighWatermark,
        slices: impl IntoIterator<Item = EntrySlice>,
        keys: &KeyRing,
    ) -> Result<Self, EntryError> {
        let mut batch = Self::new(next, high_watermark);
        let slices = slices.into_iter();
        batch.slices.reserve(slices.size_hint().0);
        for EntrySlice { entry, skip, take } in slices {
            let envelope = *entry.envelope();
            let take = take.min(envelope.record_count.saturating_sub(skip));
            batch.records += take as usize;
            batch.bytes += entry.payload().len();
            batch.entry_bytes += entry_bytes(&envelope);
            batch.slices.push(DecodedSlice {
                view: BatchView::open(&entry, keys)?,
                arrival: envelope.time,
                first_ordinal: envelope.first_ordinal,
                skip,
                take,
                entry,
            });
        }
        Ok(batch)
    }

    /// The batch as stored log entries, for another process. Encrypted entries stay encrypted.
    pub fn slices(&self) -> impl ExactSizeIterator<Item = EntrySlice> {
        self.slices.iter().map(|slice| EntrySlice {
            entry: slice.entry.clone(),
            skip: slice.skip,
            take: slice.take,
        })
    }

    /// The size of the whole entries in which the records are, in memory or in a message.
    pub fn entry_bytes(&self) -> usize {
        self.entry_bytes
    }

    /// The ordinal and the arrival time of the first record, also if its entry is oversized.
    pub fn first(&self) -> Option<(u64, Timestamp)> {
        let slice = self.slices.first();
        let read = slice.map(|it| (it.first_ordinal + u64::from(it.skip), it.arrival));
        read.or(self.oversized.map(|it| (it.ordinal, it.arrival)))
    }

    /// Whether the entry with `header` has unread records, and does not fit beside the others. It then ends the batch.
    pub fn ends_before(&mut self, header: &Envelope, limits: &ReadLimits) -> bool {
        let bytes = entry_bytes(header);
        let ends =
            self.has_unread_records(header) && self.entry_bytes + bytes > limits.entry_bytes_max;
        if ends && self.is_empty() {
            self.oversized = Some(OversizedEntry {
                bytes,
                ordinal: self.next.ordinal.max(header.first_ordinal),
                arrival: header.time,
            });
        }
        ends
    }

    fn has_unread_records(&self, header: &Envelope) -> bool {
        header.kind == EntryKind::Append && header.next_ordinal() > self.next.ordinal
    }

    pub fn len(&self) -> usize {
        self.records
    }

    pub fn is_empty(&self) -> bool {
        self.records == 0
    }

    /// Size of partition keys and data in bytes. May be a few bytes per record too high, never too low.
    pub fn stored_bytes(&self) -> usize {
        self.bytes
    }

    /// The exact size of partition keys and data, which counts against the read limit. It ends at a corrupt record.
    pub fn counted_bytes(&self) -> u64 {
        let records = self.records().map_while(Result::ok);
        records
            .map(|record| (record.data.len() + record.partition_key.map_or(0, str::len)) as u64)
            .sum()
    }

    pub fn first_arrival(&self) -> Option<Timestamp> {
        self.slices.first().map(|slice| slice.arrival)
    }

    /// Whether the read has skipped no record from `start` on.
    pub fn continues(&self, start: Resume) -> bool {
        self.next.ordinal.checked_sub(self.records as u64) == Some(start.ordinal)
    }

    /// Whether the batch ends at the high watermark.
    pub fn is_at_end(&self) -> bool {
        self.next.log_index >= self.high_watermark.end_index
    }

    /// Whether the batch ends at the end of a closed shard, so that no record will follow.
    pub fn is_at_end_of_closed(&self) -> bool {
        self.is_at_end() && self.high_watermark.phase == anabranch_domain::ShardPhase::Closed
    }

    pub fn last_arrival(&self) -> Option<Timestamp> {
        self.slices.last().map(|slice| slice.arrival)
    }

    /// The records in order. An error means corrupt data and ends the iteration.
    pub fn records(&self) -> impl Iterator<Item = Result<StoredRecord<'_>, EntryError>> {
        self.slices.iter().flat_map(DecodedSlice::records)
    }

    /// Adds the records of `entry` that fit. Returns whether there is room for more.
    pub fn add(
        &mut self,
        entry: &Entry,
        limits: &ReadLimits,
        keys: &Arc<KeyRing>,
    ) -> Result<bool, EntryError> {
        let envelope = entry.envelope();
        let after = Resume {
            log_index: envelope.position.index + 1,
            ordinal: self.next.ordinal.max(envelope.next_ordinal()),
        };
        if !self.has_unread_records(envelope) {
            self.next = after;
            return Ok(true);
        }
        if self.ends_before(envelope, limits) {
            return Ok(false);
        }
        let skip = self.next.ordinal.saturating_sub(envelope.first_ordinal);
        let skip = u32::try_from(skip).expect("the batch position lies inside the entry");
        let mut slice = DecodedSlice {
            entry: entry.clone(),
            view: BatchView::open(entry, keys)?,
            arrival: envelope.time,
            first_ordinal: envelope.first_ordinal,
            skip,
            take: envelope.record_count - skip,
        };
        let bytes = self.fit(&mut slice, entry.payload().len(), limits)?;
        self.records += slice.take as usize;
        self.bytes += bytes;
        let is_whole = skip + slice.take == envelope.record_count;
        self.next = if is_whole {
            after
        } else {
            Resume {
                log_index: envelope.position.index,
                ordinal: slice.first_ordinal + u64::from(skip + slice.take),
            }
        };
        if slice.take > 0 {
            self.entry_bytes += entry_bytes(envelope);
            self.slices.push(slice);
        }
        Ok(is_whole && self.records < limits.records_max && self.bytes < limits.bytes_max)
    }

    /// Shortens `slice` to the records that fit, and returns their size in bytes. The first record of a batch always
    /// fits.
    fn fit(
        &self,
        slice: &mut DecodedSlice,
        payload_bytes: usize,
        limits: &ReadLimits,
    ) -> Result<usize, EntryError> {
        let records_left = limits.records_max.saturating_sub(self.records);
        let bytes_left = limits.bytes_max.saturating_sub(self.bytes);
        if slice.skip == 0 && slice.take as usize <= records_left && payload_bytes <= bytes_left {
            return Ok(payload_bytes);
        }
        let mut take = 0;
        let mut bytes = 0;
        for record in slice.records() {
            let record = record?;
            let record_bytes = record.partition_key.map_or(0, str::len) + record.data.len();
            let is_first_of_all = self.records == 0 && take == 0;
            let fits = take < records_left && bytes + record_bytes <= bytes_left;
            if !(fits || is_first_of_all && limits.records_max > 0) {
                break;
            }
            take += 1;
            bytes += record_bytes;
        }
        slice.take = u32::try_from(take).expect("at most the entry's record count");
        Ok(bytes)
    }
}

fn entry_bytes(header: &Envelope) -> usize {
    header.payload_len as usize + SLICE_OVERHEAD_BYTES
}

impl DecodedSlice {
    fn records(&self) -> impl Iterator<Item = Result<StoredRecord<'_>, EntryError>> {
        let first = self.first_ordinal;
        let range = self.skip..self.skip + self.take;
        // Records have different lengths, so skipped ones must be decoded too. An error in one of them hides all others.
        let numbered = (0_u32..).zip(self.view.records()).take(range.end as usize);
        numbered
            .filter(move |(number, record)| range.contains(number) || record.is_err())
            .map(move |(number, record)| {
                let record = record?;
                Ok(StoredRecord {
                    ordinal: first + u64::from(number),
                    arrival: self.arrival,
                    partition_key: record.partition_key,
                    explicit_hash_key: record.explicit_hash_key,
                    data: record.data,
                    view: &self.view,
                })
            })
    }
}
