//! What the actors of one core share.

use std::sync::Arc;
use std::time::Instant;

use anabranch_domain::Timestamp;

use super::budget::AppendBudget;
use super::calls::Outcome;
use super::event::{QueuedAppend, Ticket};
use crate::core::limits::ShardLimits;
use crate::values::buffers::Buffers;

/// Bounds how long a round keeps its core locked: a few milliseconds, with encryption.
const ROUND_BYTES_MAX: usize = 4 << 20;

/// One moment by two clocks.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Time {
    /// By the clock of arrival times.
    pub wall: Timestamp,
    pub monotonic: Instant,
}

pub(crate) struct Shared {
    pub limits: ShardLimits,
    pub budget: Arc<dyn AppendBudget>,
    /// That of the present put, command or round.
    pub time: Time,
    pub buffers: Buffers,
    /// The bytes of the records that the present round has put into entries.
    pub encoded_bytes: usize,
    /// The appends of the entry that is being built. It is only here to keep its memory.
    pub batch: Vec<QueuedAppend>,
    /// What the present actor has answered.
    pub answers: Vec<(Ticket, Outcome)>,
}

impl Shared {
    /// Whether further entries must wait for the next round.
    pub(crate) fn is_round_full(&self) -> bool {
        self.encoded_bytes >= ROUND_BYTES_MAX
    }

    pub(crate) fn new(limits: ShardLimits, budget: Arc<dyn AppendBudget>, time: Time) -> Self {
        Self {
            limits,
            budget,
            time,
            buffers: Buffers::default(),
            encoded_bytes: 0,
            batch: Vec::new(),
            answers: Vec::new(),
        }
    }
}
