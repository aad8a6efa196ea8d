//! The tokens of recent appends. If the result of an append was lost, the server's own retry gets the first result
//! instead of writing the records again. A replica that starts reads only the end of its log, so it can know fewer
//! tokens than the others.
//!
//! Invariant: only age drops a token, never the number of tokens, and a clock that jumps adds no age.

use std::time::Duration;

use super::ages::{self, BytesByAge};
use super::append_index::{AppendIndex, AppendNumbers, Key};
use super::{AppendToken, CallRun, RecentCalls};
use crate::Timestamp;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RecentAppends {
    tokens: AppendIndex<()>,
    /// The same appends by their API calls.
    pub calls: RecentCalls,
}

impl RecentAppends {
    /// How long a token is kept if there is room. Well above the time for which a gateway retries (some seconds).
    pub const AGE_MAX: Duration = Duration::from_mins(1);
    /// The maximum time that counts between two appends.
    pub const STEP_MAX: Duration = ages::STEP_MAX;
    /// The memory for the token and the call of an append.
    pub const APPEND_BYTES: usize =
        AppendIndex::<()>::ENTRY_BYTES + AppendIndex::<CallRun>::ENTRY_BYTES;

    /// `None` if the append was not applied, or if its token was dropped.
    pub fn find(&self, token: AppendToken) -> Option<AppendNumbers> {
        let mut found = self.tokens.find(Key::of(token.to_bits()), usize::MAX);
        found.next().map(|(numbers, ())| numbers)
    }

    /// Adds an applied append and drops tokens that are too old. Called when an entry is applied, and when the end of the
    /// log is replayed after a restart.
    pub fn insert(&mut self, arrival: Timestamp, token: AppendToken, first_ordinal: u64) {
        let numbers = AppendNumbers {
            first_ordinal,
            arrival,
        };
        let key = Key::of(token.to_bits());
        self.tokens.insert(key, numbers, (), Self::AGE_MAX);
    }

    /// Counts a second, drops the tokens and calls that are older than `window`, and adds the others to `ages`.
    pub fn tick(&mut self, window: Duration, ages: &mut BytesByAge) {
        let kept = |most| window.clamp(ages::AGE_MIN, most);
        self.tokens.tick(kept(Self::AGE_MAX), ages);
        self.calls.runs.tick(kept(RecentCalls::AGE_MAX), ages);
    }

    /// The part of the time between two appends that counts towards age.
    pub fn step(before: Timestamp, after: Timestamp) -> Duration {
        ages::step(before, after)
    }

    pub fn clear(&mut self) {
        *self = Self::default();
    }

    /// The allocated memory of tokens and calls.
    pub fn bytes(&self) -> usize {
        self.tokens.bytes() + self.calls.runs.bytes()
    }

    pub fn len(&self) -> usize {
        self.tokens.len()
    }

    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }
}
