//! Decides how many records a mirror asks of a shard, and when. Pure.
//!
//! The polling consumers of a shard at AWS share 2 MiB/s, and a response of 10 MiB closes the shard to all of them for five seconds.
//! So a mirror reads a backlog at half of that rate, in responses of about a second each. `Limit` counts records and not bytes, so it
//! follows from the sizes of the last records.
//!
//! A shard can be written at 1 MiB/s, and that pace would never catch up with it. So the mirror also reads a quarter faster than the
//! records were written, which their arrival times show. The same rule serves a source with higher limits, without a setting. There the
//! rate rises step by step, because a source that takes records fast may still limit its readers.
//!
//! Over a slow link, a response is only as large as what the link has lately carried in a few seconds.

use std::time::Duration;

const MIB: u64 = 1 << 20;
/// AWS allows five calls a second for each shard, which all consumers share.
pub(crate) const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// The shortest interval, after a response that has reached its limit.
const BACKLOG_INTERVAL: Duration = Duration::from_millis(500);
/// AWS closes a shard for this long after its largest response, so a longer pause leaves nothing more to others.
const INTERVAL_MAX: Duration = Duration::from_secs(5);

/// The largest response of `GetRecords`.
const RECORDS_MAX: u64 = 10_000;
const BYTES_MAX: u64 = 10 * MIB;
/// The first limit. The size of the records is unknown, and two of 1 MiB are what a shard of AWS sends in a second.
const FIRST_LIMIT: u64 = 2;
/// The limit is at most this many times the records seen, because a few records say little about the size of the next ones.
const LIMIT_PER_RECORD_SEEN: u64 = 16;

/// Rates are in bytes a second. This one is half of what the consumers of a shard share at AWS.
const RATE_MIN: u64 = MIB;
/// Enough to catch up with a full shard of AWS.
const AWS_RATE_MAX: u64 = quarter_more(MIB);
/// The polls for which the rate stays that of AWS after the source has throttled a higher one.
const HELD_POLLS: u32 = 60;

/// A response has at most the bytes that the rate allows in this time. That makes up for a call that takes longer than its interval.
const CALL_MILLIS_MAX: u64 = 1_500;
/// How long a response should take over a slow link.
const TRANSFER_MILLIS: u64 = 4_000;
/// A slow link or a small response lowers the next one only to this size.
const BYTES_MIN: u64 = 128 << 10;
/// A longer pause of the producers counts only as this long, so that it is soon forgotten.
const WRITE_MILLIS_MAX: u64 = 5_000;

/// A successful call.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Poll {
    pub(crate) records: u64,
    /// Of the data and the partition keys.
    pub(crate) bytes: u64,
    /// When the last record arrived at the source, in milliseconds since 1970.
    pub(crate) last_arrival: Option<i64>,
    /// From the request to the end of the response.
    pub(crate) took: Duration,
}

/// Sums over the last responses. Each response counts a quarter less than the one after it.
#[derive(Clone, Copy, Debug, Default)]
struct Recent {
    records: u64,
    bytes: u64,
    /// The time in which these records were written.
    write_millis: u64,
}

/// The pace of one shard.
#[derive(Debug)]
pub(crate) struct Pace {
    limit: u64,
    records_seen: u64,
    recent: Recent,
    last_arrival: Option<i64>,
    /// The highest rate that the mirror allows itself for now.
    rate_max: u64,
    /// The polls until `rate_max` may rise again.
    held_polls: u32,
}

impl Pace {
    pub(crate) fn new() -> Self {
        Self {
            limit: FIRST_LIMIT,
            records_seen: 0,
            recent: Recent::default(),
            last_arrival: None,
            rate_max: AWS_RATE_MAX,
            held_polls: 0,
        }
    }

    /// The `Limit` of the next call.
    pub(crate) fn limit(&self) -> i32 {
        i32::try_from(self.limit).expect("at most 10,000")
    }

    /// Sets the next limit, and returns the time from the start of `poll` to that of the next call.
    pub(crate) fn after(&mut self, poll: Poll) -> Duration {
        if poll.records == 0 {
            return POLL_INTERVAL;
        }
        let interval_min = if poll.records >= self.limit {
            BACKLOG_INTERVAL
        } else {
            POLL_INTERVAL
        };
        self.remember(poll);
        self.try_higher_rate(poll);
        let rate = self.wanted_rate().min(self.rate_max);
        self.limit = self.next_limit(poll, rate);
        Duration::from_millis(poll.bytes * 1_000 / rate).clamp(interval_min, INTERVAL_MAX)
    }

    /// Notes a throttled call. Far below the rate of the writes, it shows that the source limits reads more than writes. Otherwise the
    /// mirror only competes with other consumers, and a lower rate would let it fall behind for good.
    pub(crate) fn throttled(&mut self) {
        if self.wanted_rate() > 2 * self.rate_max {
            self.limit = (self.limit * AWS_RATE_MAX / self.rate_max).max(1);
            self.rate_max = AWS_RATE_MAX;
            self.held_polls = HELD_POLLS;
        }
    }

    /// Notes a call without a whole response, which may have been too large for the link. The limit then grows as at the start.
    pub(crate) fn failed(&mut self) {
        self.limit = self.limit.min(FIRST_LIMIT);
        self.records_seen = 0;
    }

    fn remember(&mut self, poll: Poll) {
        let write_millis = match (self.last_arrival, poll.last_arrival) {
            (Some(before), Some(now)) => now.abs_diff(before).min(WRITE_MILLIS_MAX),
            _ => millis(POLL_INTERVAL),
        };
        let faded = |sum: u64| sum - sum / 4;
        self.recent = Recent {
            records: faded(self.recent.records) + poll.records,
            bytes: faded(self.recent.bytes) + poll.bytes,
            write_millis: faded(self.recent.write_millis) + write_millis,
        };
        self.last_arrival = poll.last_arrival;
        self.records_seen = (self.records_seen + poll.records).min(RECORDS_MAX);
    }

    /// The rate that catches up with the producers.
    fn wanted_rate(&self) -> u64 {
        let written = self.recent.bytes * 1_000 / self.recent.write_millis.max(1);
        quarter_more(written).max(RATE_MIN)
    }

    /// Raises the highest rate, if that rate has set the interval of `poll` and the mirror needs more.
    fn try_higher_rate(&mut self, poll: Poll) {
        let is_at_max = 2 * poll.bytes >= self.rate_max;
        if self.held_polls > 0 {
            self.held_polls -= 1;
        } else if is_at_max && self.wanted_rate() > self.rate_max {
            self.rate_max = quarter_more(self.rate_max);
        }
    }

    fn next_limit(&self, poll: Poll, rate: u64) -> u64 {
        let took = millis(poll.took.max(BACKLOG_INTERVAL));
        let by_rate = rate * took.clamp(millis(POLL_INTERVAL), CALL_MILLIS_MAX) / 1_000;
        let by_link = (poll.bytes * TRANSFER_MILLIS / took).max(BYTES_MIN);
        let bytes = by_rate.min(by_link).min(BYTES_MAX);
        // Larger records count at once, and smaller ones by and by.
        let record_bytes = (poll.bytes / poll.records).max(self.recent.bytes / self.recent.records);
        bytes
            .div_ceil(record_bytes.max(1))
            .min(self.records_seen * LIMIT_PER_RECORD_SEEN)
            .clamp(1, RECORDS_MAX)
    }
}

const fn quarter_more(amount: u64) -> u64 {
    amount + amount / 4
}

fn millis(time: Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    const KIB: u64 = 1 << 10;

    /// A shard with an endless backlog, and the link to it.
    #[derive(Clone, Copy)]
    struct Source {
        record_bytes: u64,
        write_rate: u64,
        /// `None` if reads have no limit.
        read_rate: Option<u64>,
        link_rate: u64,
        round_trip_millis: u64,
    }

    const FULL_SHARD_AT_AWS: Source = Source {
        record_bytes: KIB,
        write_rate: MIB,
        read_rate: Some(2 * MIB),
        link_rate: 100 * MIB,
        round_trip_millis: 200,
    };

    #[derive(Debug, Default)]
    struct Outcome {
        rate: u64,
        calls: u64,
        throttled_calls: u64,
        largest_response: u64,
        slowest_call_millis: u64,
    }

    /// Polls for two minutes.
    fn poll(source: Source) -> Outcome {
        let mut pace = Pace::new();
        let mut outcome = Outcome::default();
        let mut now = 0;
        let mut closed_until = 0;
        let mut bytes_read = 0;
        while now < 120_000 {
            outcome.calls += 1;
            if now < closed_until {
                outcome.throttled_calls += 1;
                pace.throttled();
                now += millis(POLL_INTERVAL);
                continue;
            }
            let records = pace.limit.min(BYTES_MAX / source.record_bytes);
            let bytes = records * source.record_bytes;
            let took = source.round_trip_millis + bytes * 1_000 / source.link_rate;
            bytes_read += bytes;
            closed_until = now + source.read_rate.map_or(0, |rate| bytes * 1_000 / rate);
            outcome.largest_response = outcome.largest_response.max(bytes);
            outcome.slowest_call_millis = outcome.slowest_call_millis.max(took);
            let interval = pace.after(Poll {
                records,
                bytes,
                last_arrival: i64::try_from(bytes_read * 1_000 / source.write_rate).ok(),
                took: Duration::from_millis(took),
            });
            now += millis(interval).max(took);
        }
        outcome.rate = bytes_read * 1_000 / now;
        outcome
    }

    #[test]
    fn a_backlog_takes_half_of_the_read_limit_in_small_responses() {
        for record_bytes in [200, 20 * KIB, 700 * KIB, MIB] {
            let outcome = poll(Source {
                record_bytes,
                write_rate: MIB / 4,
                ..FULL_SHARD_AT_AWS
            });
            assert!(
                (950 * KIB..=1_040 * KIB).contains(&outcome.rate),
                "{outcome:?}"
            );
            assert!(outcome.largest_response <= 2_100 * KIB, "{outcome:?}");
            assert!(outcome.calls <= 2 * 120, "{outcome:?}");
        }
    }

    #[test]
    fn a_mirror_catches_up_with_a_full_shard_also_with_slow_calls() {
        for round_trip_millis in [1, 200, 1_400] {
            let outcome = poll(Source {
                round_trip_millis,
                ..FULL_SHARD_AT_AWS
            });
            assert!(
                (1_200 * KIB..=1_300 * KIB).contains(&outcome.rate),
                "{outcome:?}"
            );
            assert!(outcome.largest_response <= 2 * MIB, "{outcome:?}");
            assert_eq!(outcome.throttled_calls, 0);
        }
    }

    #[test]
    fn a_mirror_catches_up_with_a_source_that_has_higher_limits() {
        for record_bytes in [KIB, 700 * KIB, MIB] {
            let outcome = poll(Source {
                record_bytes,
                write_rate: 6 * MIB,
                read_rate: None,
                ..FULL_SHARD_AT_AWS
            });
            assert!(outcome.rate > 13 * MIB / 2, "{outcome:?}");
        }
    }

    #[test]
    fn a_source_that_limits_only_reads_is_seldom_throttled() {
        let outcome = poll(Source {
            write_rate: 50 * MIB,
            ..FULL_SHARD_AT_AWS
        });
        assert!((1..=2).contains(&outcome.throttled_calls), "{outcome:?}");
        assert!(outcome.largest_response < 3 * MIB, "{outcome:?}");
    }

    #[test]
    fn a_response_takes_seconds_over_a_slow_link_which_stays_busy() {
        let outcome = poll(Source {
            link_rate: 50 * KIB,
            ..FULL_SHARD_AT_AWS
        });
        assert!(outcome.slowest_call_millis <= 5_000, "{outcome:?}");
        assert!(outcome.rate > 45 * KIB, "{outcome:?}");
    }

    #[test]
    fn the_limit_falls_at_once_after_larger_records_or_a_failure() {
        let of = |records, record_bytes| Poll {
            records,
            bytes: records * record_bytes,
            last_arrival: None,
            took: Duration::ZERO,
        };
        let mut pace = Pace::new();
        pace.after(of(5_000, 100));
        assert_eq!(pace.limit(), 10_000);
        pace.after(of(10, 100 * KIB));
        assert_eq!(pace.limit(), 11);
        pace.failed();
        assert_eq!(pace.limit(), 2);
    }
}
