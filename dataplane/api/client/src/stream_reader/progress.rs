//! Decides when the reader of a shard pauses, and when it stops. Pure.
//!
//! A `MillisBehindLatest` of 0 says that a reader has caught up. Some servers never say so while records keep arriving.
//! So the arrival times count too, and so do empty responses whose lag does not fall.
//!
//! All times are those of the server, in milliseconds since 1970.

use anabranch_wire::Timestamp;
use anabranch_wire::shapes::Record;

/// How far the arrival times of records may differ from the server's time as the client knows it.
const CLOCK_MARGIN_MILLIS: i64 = 2_000;
/// After this time without progress, a shard has probably no more records. An idle subscription has an event every five seconds.
const STALL_MILLIS: i64 = 4_000;

/// What the responses for one shard have shown.
#[derive(Clone, Debug, Default)]
pub struct ReadProgress {
    /// When a reader that stops at the newest record has started.
    started: Option<i64>,
    /// The reader returns only records that arrived before this time.
    until: Option<i64>,
    stall: Option<Stall>,
}

/// Empty responses in a row, none of which has a lower lag than the first.
#[derive(Clone, Copy, Debug)]
struct Stall {
    since: i64,
    lag: i64,
}

/// What a reader knows of a response, besides its records.
#[derive(Clone, Copy, Debug)]
pub struct ReadTiming {
    pub requested: Timestamp,
    pub received: Timestamp,
    pub millis_behind: Option<i64>,
}

/// What a reader does after a response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReadStep {
    /// More records are waiting.
    Continue,
    Pause,
    /// The reader has all records that it was to read.
    Stop,
    /// The server returns no records, but does not confirm that there are none.
    StopUnconfirmed,
}

impl ReadProgress {
    /// For a reader that starts `now`, and stops at the newest record. The default reader never stops.
    pub fn to_newest(now: Timestamp) -> Self {
        Self {
            started: Some(now.as_millis()),
            ..Self::default()
        }
    }

    pub(super) fn until(self, time: Option<Timestamp>) -> Self {
        Self {
            until: time.map(Timestamp::as_millis),
            ..self
        }
    }

    /// Whether the reader stops if a request from this time finds no more records.
    pub(super) fn is_due(&self, time: Timestamp) -> bool {
        let is_past = |until| time.as_millis() - CLOCK_MARGIN_MILLIS >= until;
        self.started.is_some() || self.until.is_some_and(is_past)
    }

    /// Removes the records from the end time on.
    pub fn observe(&mut self, records: &mut Vec<Record>, timing: ReadTiming) -> ReadStep {
        let now = timing.received.as_millis();
        let is_empty = records.is_empty();
        // An arrival time in the future is from a clock that was wrong, and proves nothing.
        let newest = records
            .last()
            .and_then(arrival)
            .filter(|time| *time <= now + CLOCK_MARGIN_MILLIS);
        if self.until.is_some() {
            records.retain(|record| arrival(record) < self.until);
            if newest >= self.until {
                return ReadStep::Stop;
            }
        }

        let is_due = self.is_due(timing.requested);
        let lag = timing.millis_behind.unwrap_or(i64::from(!is_empty));
        let earlier = self.stall.take();
        if lag == 0 {
            return if is_due {
                ReadStep::Stop
            } else {
                ReadStep::Pause
            };
        }
        if is_empty {
            // AWS returns empty responses with a falling lag while it passes a time without records.
            let unchanged = earlier.filter(|stall| lag >= stall.lag);
            self.stall = unchanged.or(Some(Stall { since: now, lag }));
            return match unchanged {
                Some(stall) if is_due && now - stall.since >= STALL_MILLIS => {
                    ReadStep::StopUnconfirmed
                }
                None if earlier.is_some() => ReadStep::Continue,
                _ => ReadStep::Pause,
            };
        }

        let Some(newest) = newest else {
            return ReadStep::Continue;
        };
        if self
            .started
            .is_some_and(|started| newest > started + CLOCK_MARGIN_MILLIS)
        {
            ReadStep::Stop
        } else if newest >= timing.requested.as_millis() - CLOCK_MARGIN_MILLIS {
            ReadStep::Pause
        } else {
            ReadStep::Continue
        }
    }
}

fn arrival(record: &Record) -> Option<i64> {
    record
        .approximate_arrival_timestamp
        .map(Timestamp::as_millis)
}

#[cfg(test)]
mod tests {
    use super::ReadStep::{Continue, Pause, Stop, StopUnconfirmed};
    use super::*;

    fn at(seconds: i64) -> Timestamp {
        Timestamp(seconds * 1_000)
    }

    fn records(arrivals: &[i64]) -> Vec<Record> {
        let record = |seconds: &i64| Record {
            approximate_arrival_timestamp: Some(at(*seconds)),
            ..Record::default()
        };
        arrivals.iter().map(record).collect()
    }

    fn timing(now: i64, lag: i64) -> ReadTiming {
        ReadTiming {
            requested: at(now),
            received: at(now),
            millis_behind: Some(lag),
        }
    }

    #[test]
    fn a_reader_of_a_busy_shard_pauses_and_stops_without_a_lag_of_zero() {
        for (now, arrived, lag, not_following, following) in [
            (100, 50, 0, Stop, Pause),
            (100, 50, 7, Continue, Continue),
            (101, 101, 7, Pause, Pause),
            (103, 103, 7, Stop, Pause),
            (200, 103, 7, Stop, Continue),
            (103, 900, 1, Continue, Continue),
        ] {
            let step = |mut progress: ReadProgress| {
                progress.observe(&mut records(&[arrived]), timing(now, lag))
            };
            assert_eq!(step(ReadProgress::to_newest(at(100))), not_following);
            assert_eq!(step(ReadProgress::default()), following);
        }
    }

    #[test]
    fn empty_responses_end_a_read_only_when_their_lag_stops_falling() {
        let mut progress = ReadProgress::to_newest(at(100));
        for (now, lag, expected) in [
            (100, 9_000, Pause),
            (110, 5, Continue),
            (111, 8, Pause),
            (112, 6, Pause),
            (114, 5, StopUnconfirmed),
        ] {
            assert_eq!(
                progress.observe(&mut Vec::new(), timing(now, lag)),
                expected
            );
        }
    }

    #[test]
    fn an_end_time_needs_a_later_record_or_a_later_request() {
        let mut progress = ReadProgress::default().until(Some(at(100)));
        let delayed = ReadTiming {
            requested: at(99),
            ..timing(200, 0)
        };
        assert_eq!(progress.observe(&mut records(&[98]), delayed), Pause);
        assert_eq!(progress.observe(&mut Vec::new(), timing(200, 0)), Stop);
        assert_eq!(
            progress.observe(&mut records(&[900]), timing(101, 1)),
            Continue
        );
        let mut found = records(&[99, 100, 101]);
        assert_eq!(progress.observe(&mut found, timing(101, 5)), Stop);
        assert_eq!(found, records(&[99]));
    }
}
