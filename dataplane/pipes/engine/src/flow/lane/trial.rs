//! A *trial* sends another record than the failing one, to see whether the target takes any.
//!
//! **Invariant:** a trial never hands the target a record ahead of an undelivered one with the same key. The target could
//! recover at that moment, and would then get the records 2, 1 and 2. Only a database and a transformation get any later record,
//! because the pipe undoes or drops the result.

use std::collections::HashSet;

use anabranch_pipes_records::{Batch, Confirmation, DeliveryError, Transformed, UserRecord};
use anabranch_wire::{Aggregate, Text};

use super::{Lane, Output};
use crate::flow::misfits;
use crate::pipe::run::within;

/// How a lane tries a record outside of its turn.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Trial {
    DryRun,
    Delivery,
}

impl Trial {
    /// `None` if the target has no dry run, and takes records only in their order.
    pub(super) fn of(lane: &Lane) -> Option<Self> {
        let run = &lane.run;
        if run.capabilities.has_dry_run || matches!(lane.output, Output::Transform(..)) {
            return Some(Self::DryRun);
        }
        let takes_any_order = matches!(
            run.capabilities.confirmation,
            Confirmation::Response | Confirmation::SameBatch
        );
        takes_any_order.then_some(Self::Delivery)
    }
}

/// Whether the target notices a trial. The dry run of a tumbling window drops the state, but the function has seen the record.
pub(super) fn has_effect(lane: &Lane) -> bool {
    let calls_function = matches!(lane.output, Output::Target) && lane.run.calls_function();
    calls_function || Trial::of(lane) == Some(Trial::Delivery)
}

/// Identifies a user record.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct Identity {
    shard: Text,
    sequence_number: Text,
    part: u32,
    piece: u32,
}

impl Identity {
    pub(super) fn of(record: &UserRecord) -> Self {
        Self {
            shard: record.shard.clone(),
            sequence_number: record.sequence_number.clone(),
            part: record.part,
            piece: record.piece,
        }
    }
}

/// The records that have failed their trial before a later record passed. One more failure shows that they are at fault.
#[derive(Debug)]
pub(super) struct Suspects {
    pub(super) records: HashSet<Identity>,
    /// The [`anabranch_pipes_records::Target::destination`] of the record that has passed.
    pub(super) passed: String,
}

/// The keys of the undelivered records that a search for trials has come across.
#[derive(Debug, Default)]
pub(super) struct WaitingKeys<'a> {
    keys: HashSet<&'a str>,
    /// Whether one of the records is an aggregate that the target gets whole. Its members can have any keys.
    has_aggregate: bool,
}

impl<'a> WaitingKeys<'a> {
    /// Adds the next undelivered record, and returns whether it may overtake those before it. `key` is its
    /// [`anabranch_pipes_records::Target::order_key`].
    pub(super) fn add(&mut self, record: &UserRecord, key: Option<&'a str>) -> bool {
        let Some(key) = key else {
            return true;
        };
        self.has_aggregate = self.has_aggregate || Aggregate::parse(&record.data).is_some();
        self.keys.insert(key) && !self.has_aggregate
    }
}

/// Makes one trial with `records`.
pub(super) async fn send(lane: &Lane, records: &mut [UserRecord]) -> Result<(), DeliveryError> {
    let run = &lane.run;
    if let Some(misfit) = misfits::recheck(run, records).pop() {
        return Err(DeliveryError::rejected(misfit.reason));
    }
    let batch = Batch {
        shard_key: &lane.shard.key,
        ..Batch::of(&run.source, records)
    };
    let target = &run.outputs.target;
    let limit = run.capabilities.timeout;
    match &lane.output {
        Output::Target if run.capabilities.has_dry_run => {
            within(limit, target.dry_run(&batch)).await
        }
        Output::Target => within(limit, target.send(&batch)).await,
        Output::Transform(transform, _) => {
            let limit = transform.capabilities().timeout;
            match within(limit, transform.transform(&batch)).await?.pop() {
                // A broken function may still drop records.
                Some(Transformed::Data(_)) => Ok(()),
                _ => Err(DeliveryError::rejected("the function has returned no data")),
            }
        }
    }
}
