//! Follows the clock of a server by the `Date` headers of its responses, whatever the clock of this machine shows.

use std::time::Instant;

use http::{HeaderMap, header};
use jiff::fmt::rfc2822::DateTimeParser;
use parking_lot::Mutex;

/// The bounds of a server's time, in milliseconds since 1970.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ServerTime {
    pub earliest: i64,
    pub latest: i64,
}

impl ServerTime {
    /// The `local` time is finer, so it counts if it is within the bounds. Otherwise the lower bound does, which skips no record.
    pub(crate) fn estimate(self, local: i64) -> i64 {
        if (self.earliest..=self.latest).contains(&local) {
            local
        } else {
            self.earliest
        }
    }

    /// A header has whole seconds, so each one narrows the bounds. One that contradicts them shows that the clock was set.
    fn narrowed(self, sample: Self) -> Self {
        let earliest = self.earliest.max(sample.earliest);
        let latest = self.latest.min(sample.latest);
        if earliest > latest {
            return sample;
        }
        Self { earliest, latest }
    }
}

#[derive(Debug)]
pub(crate) struct ServerClock {
    started: Instant,
    /// The time of the server at `started`.
    at_start: Mutex<Option<ServerTime>>,
}

impl ServerClock {
    pub(crate) fn new() -> Self {
        Self {
            started: Instant::now(),
            at_start: Mutex::new(None),
        }
    }

    pub(crate) fn elapsed_millis(&self) -> i64 {
        i64::try_from(self.started.elapsed().as_millis()).expect("less than 2^63 ms")
    }

    /// Takes the headers that have just arrived. `sent` is [`Self::elapsed_millis`] before their request.
    pub(crate) fn observe(&self, sent: i64, headers: &HeaderMap) {
        let date = headers.get(header::DATE);
        let Some(Ok(date)) = date.map(|date| DateTimeParser::new().parse_timestamp(date)) else {
            return;
        };
        let sample = ServerTime {
            // The elapsed time is rounded down.
            earliest: date.as_millisecond() - self.elapsed_millis() - 1,
            latest: date.as_millisecond() + 1_000 - sent,
        };
        let mut at_start = self.at_start.lock();
        *at_start = Some(at_start.map_or(sample, |known| known.narrowed(sample)));
    }

    pub(crate) fn now(&self) -> Option<ServerTime> {
        let at_start = (*self.at_start.lock())?;
        let elapsed = self.elapsed_millis();
        Some(ServerTime {
            earliest: at_start.earliest + elapsed,
            latest: at_start.latest + elapsed,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_local_time_counts_only_within_the_bounds() {
        let server = ServerTime {
            earliest: 100_000,
            latest: 101_000,
        };
        assert_eq!(server.estimate(100_300), 100_300);
        assert_eq!(server.estimate(220_000), 100_000);
        assert_eq!(server.estimate(5_000), 100_000);
    }

    #[test]
    fn headers_narrow_the_time_until_the_clock_is_set() {
        let time = |earliest, latest| ServerTime { earliest, latest };
        assert_eq!(time(0, 1_000).narrowed(time(700, 1_700)), time(700, 1_000));
        assert_eq!(time(700, 1_000).narrowed(time(-500, 500)), time(-500, 500));
    }
}
