//! Packs several appends into one log entry.

use std::collections::VecDeque;

use anabranch_domain::ShardUid;
use anabranch_domain::shard_state::{AppendToken, CallId};
use anabranch_shard_api::PackedAppend;
use anabranch_store::entry::{BatchBuilder, EntryBuilder, EntryPosition, PAYLOAD_BYTES_MAX};

use super::event::{QueuedAppend, Ticket};
use super::shared::Shared;

/// An append without its records, which are in an entry or were refused.
#[derive(Debug)]
pub(super) struct TakenAppend {
    /// Index of the append's first record in the entry.
    pub first_record: u32,
    /// What its records take in the log.
    pub bytes: usize,
    pub token: Option<AppendToken>,
    pub call: Option<CallId>,
    pub ticket: Ticket,
}

impl From<QueuedAppend> for TakenAppend {
    fn from(queued: QueuedAppend) -> Self {
        Self {
            first_record: 0,
            bytes: queued.bytes(),
            token: queued.append.token,
            call: queued.call(),
            ticket: queued.ticket,
        }
    }
}

/// Collects the appends of one entry in [`Shared::batch`].
#[derive(Debug, Default)]
pub(super) struct Batcher {
    records: usize,
    bytes: usize,
}

impl Batcher {
    /// Whether `next` fits into this entry. The first append always fits. Further ones need room and the same encryption key.
    pub(super) fn has_room_for(&self, next: &QueuedAppend, shared: &Shared) -> bool {
        let Some(first) = shared.batch.first() else {
            return true;
        };
        let key = |append: &PackedAppend| append.encryption_key.as_ref().map(|it| it.fingerprint());
        let records = next.append.records.count() as usize;
        self.bytes + next.bytes() <= shared.limits.entry_bytes_max
            && self.records + records <= shared.limits.entry_records_max
            && key(&next.append) == key(&first.append)
    }

    pub(super) fn record_count(&self) -> u64 {
        self.records as u64
    }

    /// Adds an append, after [`Self::has_room_for`].
    pub(super) fn add(&mut self, queued: QueuedAppend, shared: &mut Shared) {
        self.records += queued.append.records.count() as usize;
        self.bytes += queued.bytes();
        shared.batch.push(queued);
    }

    /// Builds the entry, and adds its appends to `proposed`. `None` if there are no appends.
    pub(super) fn finish(
        self,
        uid: ShardUid,
        entry_position: EntryPosition,
        shared: &mut Shared,
        proposed: &mut VecDeque<TakenAppend>,
    ) -> Option<EntryBuilder> {
        let key = shared.batch.first()?.append.encryption_key.clone();
        shared.encoded_bytes += self.bytes;
        let capacity = BatchBuilder::capacity(self.bytes, shared.batch.len(), key.is_some());
        let mut builder = BatchBuilder::new(shared.buffers.take(capacity), key);
        for queued in shared.batch.drain(..) {
            let first_record = builder.record_count();
            let records = &queued.append.records;
            match (queued.append.token, &queued.append.call) {
                (Some(token), Some(part)) => {
                    let count = records.count() as usize;
                    assert_eq!(part.indexes.len(), count, "one index for each record");
                    builder.begin_append_of_call(token, part.attempt.call, &part.indexes);
                }
                (Some(token), None) => builder.begin_append(token),
                (None, _) => {}
            }
            let pushed = builder.push_packed(records);
            pushed.expect("the actor refuses appends that do not fit into an entry");
            proposed.push_back(TakenAppend {
                first_record,
                ..queued.into()
            });
        }
        Some(builder.finish(uid, entry_position))
    }
}

/// Whether one entry can hold an append that takes `bytes` in the log.
pub(super) fn fits(bytes: usize) -> bool {
    bytes < PAYLOAD_BYTES_MAX / 2
}
