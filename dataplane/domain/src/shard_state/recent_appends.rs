//! The tokens of recent appends. If the result of an append was lost, the server's own retry gets the first result
//! instead of writing the records again. The number and the age of tokens are bounded. A replica that starts
//! reads only the end of its log, so it can know fewer tokens than the others.
//!
//! Age is the sum of the time between appends, with at most [`RecentAppends::STEP_MAX`] for each. The leader's clock
//! may jump by hours, and such a jump must not drop tokens that a gateway still retries.

use std::collections::{HashMap, VecDeque};
use std::hash::{BuildHasherDefault, Hasher};
use std::time::Duration;

use super::{AppendToken, RecentCalls};
use crate::Timestamp;

#[derive(Clone, Debug, Default)]
pub struct RecentAppends {
    /// In the order of arrival, each with its age clock at that time.
    arrivals: VecDeque<(Duration, AppendToken)>,
    /// The newest arrival, and the age clock at that time.
    newest: Option<(Timestamp, Duration)>,
    numbers: HashMap<AppendToken, AppendNumbers, BuildHasherDefault<TokenHasher>>,
    /// The same appends by their API calls, with bounds of their own.
    pub calls: RecentCalls,
}

/// The ordinals and the arrival time of an append: the result for a retry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AppendNumbers {
    /// The ordinal of the append's first record.
    pub first_ordinal: u64,
    /// When the records arrived; a part of their sequence numbers.
    pub arrival: Timestamp,
}

impl RecentAppends {
    /// How long a token is kept. Well above the time for which a gateway retries (some seconds).
    pub const AGE_MAX: Duration = Duration::from_mins(1);
    /// The maximum time that counts between two appends. With fewer appends, tokens are kept longer, but there are few
    /// of them.
    pub const STEP_MAX: Duration = Duration::from_secs(1);
    /// The maximum number of tokens: 16 s of a shard's 1,000 appends per second, in about a megabyte.
    pub const COUNT_MAX: usize = 16_384;

    /// `None` if the append was not applied, or if its token was dropped.
    pub fn find(&self, token: AppendToken) -> Option<AppendNumbers> {
        self.numbers.get(&token).copied()
    }

    /// Adds an applied append and drops tokens that are too old or too many. Called when an entry is applied, and when
    /// the end of the log is replayed after a restart.
    pub fn insert(&mut self, arrival: Timestamp, token: AppendToken, first_ordinal: u64) {
        let numbers = AppendNumbers {
            first_ordinal,
            arrival,
        };
        let now = self.newest.map_or(Duration::ZERO, |(before, passed)| {
            passed + Self::step(before, arrival)
        });
        self.newest = Some((arrival, now));
        if self.numbers.insert(token, numbers).is_none() {
            self.arrivals.push_back((now, token));
        }
        self.evict_before(now.saturating_sub(Self::AGE_MAX));
    }

    /// The part of the time between two appends that counts towards age.
    pub fn step(before: Timestamp, after: Timestamp) -> Duration {
        after.saturating_since(before).min(Self::STEP_MAX)
    }

    /// Drops all tokens. A closed shard needs none.
    pub fn clear(&mut self) {
        *self = Self::default();
    }

    pub fn len(&self) -> usize {
        self.arrivals.len()
    }

    pub fn is_empty(&self) -> bool {
        self.arrivals.is_empty()
    }

    fn evict_before(&mut self, oldest: Duration) {
        while let Some(&(arrival, token)) = self.arrivals.front() {
            if arrival >= oldest && self.arrivals.len() <= Self::COUNT_MAX {
                break;
            }
            self.arrivals.pop_front();
            self.numbers.remove(&token);
        }
    }
}

impl PartialEq for RecentAppends {
    fn eq(&self, other: &Self) -> bool {
        self.arrivals == other.arrivals
            && self.numbers == other.numbers
            && self.calls == other.calls
    }
}

impl Eq for RecentAppends {}

/// Tokens are random, so half of a token is a good hash.
#[derive(Clone, Copy, Debug, Default)]
struct TokenHasher(u64);

impl Hasher for TokenHasher {
    fn finish(&self) -> u64 {
        self.0
    }

    fn write(&mut self, bytes: &[u8]) {
        for chunk in bytes.chunks(8) {
            let mut word = [0; 8];
            word[..chunk.len()].copy_from_slice(chunk);
            self.0 = self.0.rotate_left(5) ^ u64::from_le_bytes(word);
        }
    }

    fn write_u128(&mut self, token: u128) {
        self.write(&token.to_le_bytes());
    }
}
