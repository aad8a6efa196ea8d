//! Describes one read, and judges what a replica has returned for it.

use anabranch_domain::catalog::{PurgeEnd, Shard, Stream};

use crate::{ReadBatch, ReadFrom, ReadLimits, ReadMode, Reader, messages, proto as pb};

/// One read of a shard.
#[derive(Clone, Copy)]
pub(super) struct Read<'a> {
    pub stream: &'a Stream,
    pub shard: &'a Shard,
    pub from: ReadFrom,
    pub limits: ReadLimits,
    pub mode: ReadMode,
}

impl Read<'_> {
    /// A request for all that a replica has applied.
    pub(super) fn request(&self) -> pb::ReadRequest {
        let reader = self.mode.reader;
        pb::ReadRequest {
            shard: Some(messages::shard_to(&self.stream.name, self.shard)),
            from: Some(messages::position_to(self.from)),
            records_max: u32::try_from(self.limits.records_max).unwrap_or(u32::MAX),
            bytes_max: self.limits.bytes_max as u64,
            entry_bytes_max: Some(self.limits.entry_bytes_max as u64),
            is_polling: reader == Reader::Polling,
            is_search: reader == Reader::Search,
            is_delegated_poll: reader == Reader::DelegatedPoll,
            ..pb::ReadRequest::default()
        }
    }

    /// The same read, after the leader has counted it.
    pub(super) fn admitted(mut self) -> Self {
        if self.mode.reader == Reader::Polling {
            self.mode.reader = Reader::DelegatedPoll;
        }
        self
    }

    /// Whether `batch` has skipped nothing. Only the leader may skip expired records.
    pub(super) fn is_continued_by(&self, batch: &ReadBatch) -> bool {
        matches!(self.from, ReadFrom::Resume(start) if batch.continues(start))
    }

    /// The purge that covers the first record of `batch`. A replica serves such records until its leader or the catalog tells it.
    pub(super) fn missed_purge(&self, batch: &ReadBatch) -> Option<PurgeEnd> {
        let end = self.stream.purge_end(self.shard)?;
        let (ordinal, arrival) = batch.first()?;
        (ordinal < end.ordinal && arrival <= end.last_arrival).then_some(end)
    }
}
