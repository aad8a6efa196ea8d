//! Keeps the last delivery of a lane, which serves as a trial if every later record has the key of the failing one.
//!
//! A repeat is within at-least-once delivery, and the target sees what it would see after a lost response.
//!
//! **Invariant:** each delivery replaces the copy, also one by a trial. So the target has no newer record of its keys.

use anabranch_crds::desired_pipe::Target as Spec;
use anabranch_pipes_records::{Confirmation, Parsed, RunKind, UserRecord};
use anabranch_wire::{Blob, Text};

use super::{Lane, trial};
use crate::memory::budget::{Held, memory};

#[derive(Debug)]
pub(super) struct LastDelivery {
    records: Vec<UserRecord>,
    _memory: Held,
}

impl LastDelivery {
    /// Copies what a repeat of `delivered` has to send. `None` if the lane makes no repeats, or if the worker lacks the memory.
    pub(super) fn of(lane: &Lane, delivered: &[UserRecord]) -> Option<Self> {
        let run = &lane.run;
        // OpenSearch has the document already, which says nothing about new ones. An upsert could replace that of another shard.
        let is_of_use = run.discards()
            && run.kind == RunKind::Live
            && trial::has_effect(lane)
            && !matches!(run.pipe().target, Spec::OpenSearch(_));
        if !is_of_use {
            return None;
        }

        let records = match run.capabilities.confirmation {
            // The endpoint knows a repeat by the ID of the request, which follows from all its records.
            Confirmation::SameBatch => delivered,
            _ => std::slice::from_ref(delivered.last()?),
        };
        let share = run.budget.share(&run.source.pipe);
        let held = share.hold_for_repeat(records.iter().map(memory).sum())?;
        Some(Self {
            records: records.iter().map(copy).collect(),
            _memory: held,
        })
    }

    /// Whether the target takes the records again.
    pub(super) async fn passes_again(&self, lane: &Lane) -> bool {
        let target = &lane.run.outputs.target;
        let mut records = self.records.clone();
        records.iter_mut().all(|it| target.check(it).is_ok())
            && trial::send(lane, &mut records).await.is_ok()
    }
}

/// A clone would keep the whole response in memory that the record was read from.
fn copy(record: &UserRecord) -> UserRecord {
    UserRecord {
        shard: record.shard.clone(),
        sequence_number: Text::from(record.sequence_number.as_str()),
        partition_key: record.partition_key.as_deref().map(Text::from),
        hash_key: record.hash_key.as_deref().map(Text::from),
        data: Blob::from(record.data.0.to_vec()),
        prepared: None,
        parsed: Parsed::default(),
        ..*record
    }
}
