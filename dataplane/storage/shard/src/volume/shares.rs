//! Divides the last fifth of a volume among its streams.
//!
//! Once the volume is low, a stream may grow by as much as is still left. So a stream that writes without end stops at half of that
//! fifth, and leaves the other half to the others. What a stream held before does not count: a large one need not be the cause.
//!
//! The sizes at that moment are stored, because each restart would otherwise give that stream half of the rest.
//!
//! ```text
//! key     CatalogKey::Installation("low-volume")
//! value   for each stream: uid (16) ‖ bytes (8)
//! ```

use std::collections::{HashMap, HashSet, VecDeque};
use std::time::Duration;

use anabranch_domain::StreamUid;
use anabranch_store::keys::CatalogKey;
use anabranch_store::{Family, Store, StoreError, Usage, WriteSet};
use tokio::time::Instant;
use tracing::warn;

/// The growth of this time predicts when the volume is full. It has several rounds of retention.
const TREND_WINDOW: Duration = Duration::from_mins(5);
const TREND_WINDOW_MIN: Duration = Duration::from_secs(3);
const SAMPLE_INTERVAL: Duration = Duration::from_secs(1);
/// The UID and the size of one stream in the stored value.
const ENCODED_SIZE_BYTES: usize = 16 + 8;

/// What the store uses and may still use.
pub(super) const fn capacity(usage: &Usage) -> u64 {
    usage.disk_bytes.saturating_add(usage.room_bytes)
}

/// How many bytes fit until the volume is low.
pub(super) const fn bytes_until_low(usage: &Usage) -> u64 {
    usage.room_bytes.saturating_sub(capacity(usage) / 5)
}

/// The size of each stream when the volume became low. `None` while it is not.
#[derive(Debug, Default)]
pub(super) struct Shares(Option<HashMap<StreamUid, u64>>);

impl Shares {
    /// If the stored sizes cannot be read, the next measurement takes their place. Blocks.
    pub(super) fn load(store: &dyn Store) -> Self {
        let value = store.get(Family::Catalog, &key()).unwrap_or_else(|error| {
            warn!(%error, "cannot read the shares of a low volume");
            None
        });
        Self(value.and_then(|value| value.chunks(ENCODED_SIZE_BYTES).map(decode_size).collect()))
    }

    /// Does not wait. After a failure, the shares hold until the process ends.
    pub(super) fn save(&self, store: &dyn Store) {
        let mut set = WriteSet::new();
        if let Some(sizes) = &self.0 {
            let mut value = Vec::new();
            for (stream, bytes) in sizes.iter().filter(|(_, bytes)| **bytes > 0) {
                value.extend(stream.to_bits().to_be_bytes());
                value.extend(bytes.to_be_bytes());
            }
            set.put_critical(Family::Catalog, key(), value);
        } else {
            set.delete(Family::Catalog, key());
        }
        let log_failure = |result: Result<(), StoreError>| {
            if let Err(error) = result {
                warn!(%error, "cannot store the shares of a low volume");
            }
        };
        store.submit(set, Box::new(log_failure));
    }

    pub(super) const fn are_in_force(&self) -> bool {
        self.0.is_some()
    }

    /// The streams that have used up their share. `sizes` must be current if the volume is low.
    pub(super) fn throttled(
        &mut self,
        usage: &Usage,
        sizes: &HashMap<StreamUid, u64>,
    ) -> HashSet<StreamUid> {
        if bytes_until_low(usage) > 0 {
            self.0 = None;
            return HashSet::new();
        }
        let before = self.0.get_or_insert_with(|| sizes.clone());
        let is_over = |(stream, bytes): &(&StreamUid, &u64)| {
            **bytes > before.get(stream).unwrap_or(&0) + usage.room_bytes
        };
        sizes.iter().filter(is_over).map(|(it, _)| *it).collect()
    }
}

fn key() -> Vec<u8> {
    CatalogKey::Installation("low-volume".to_owned()).encode()
}

fn decode_size(encoded: &[u8]) -> Option<(StreamUid, u64)> {
    let (stream, bytes) = encoded.split_first_chunk()?;
    let stream = StreamUid::from_bits(u128::from_be_bytes(*stream));
    Some((stream, u64::from_be_bytes(bytes.try_into().ok()?)))
}

/// The recent sizes of the store, oldest first.
#[derive(Debug, Default)]
pub(super) struct Trend(VecDeque<(Instant, u64)>);

impl Trend {
    /// Notes `usage`, and returns the time until its room is used up. `None` if the store does not grow.
    pub(super) fn full_in(&mut self, usage: &Usage, now: Instant) -> Option<Duration> {
        let samples = &mut self.0;
        // A purge or a deletion must not hide the growth that follows it.
        samples.retain(|(at, bytes)| now - *at <= TREND_WINDOW && *bytes <= usage.disk_bytes);
        if (samples.back()).is_none_or(|(at, _)| now - *at >= SAMPLE_INTERVAL) {
            samples.push_back((now, usage.disk_bytes));
        }
        let (since, before) = *samples.front()?;
        let window = Some(now - since).filter(|it| *it >= TREND_WINDOW_MIN)?;
        let millis = (u128::from(usage.room_bytes) * window.as_millis())
            .checked_div((usage.disk_bytes - before).into())?;
        u64::try_from(millis).ok().map(Duration::from_millis)
    }
}

#[cfg(test)]
mod tests {
    use anabranch_store::{MemoryStore, Reserve};

    use super::*;

    const CAPACITY: u64 = 100_000;

    fn usage(used: u64) -> Usage {
        Usage {
            disk_bytes: used,
            free_bytes: CAPACITY - used,
            room_bytes: CAPACITY - used,
            has_room_for_state: true,
            reserve_bytes: 0,
            reserve: Reserve::Intact,
        }
    }

    /// The size of each stream after 1,000 steps. A stream is its first size and its bytes in each step.
    fn sizes_after(streams: &[(u64, u64)]) -> Vec<u64> {
        let uid = |index: usize| StreamUid::from_bits(index as u128);
        let mut sizes: Vec<u64> = streams.iter().map(|it| it.0).collect();
        let mut shares = Shares::default();
        for _ in 0..1_000 {
            let by_uid = (0..).map(uid).zip(sizes.iter().copied()).collect();
            let throttled = shares.throttled(&usage(sizes.iter().sum()), &by_uid);
            for (index, size) in sizes.iter_mut().enumerate() {
                if !throttled.contains(&uid(index)) {
                    *size += streams[index].1;
                }
            }
        }
        sizes
    }

    #[test]
    fn the_streams_that_fill_the_volume_stop_and_a_larger_one_goes_on() {
        let sizes = sizes_after(&[(70_000, 2), (0, 500)]);
        assert_eq!(sizes[0], 72_000);
        assert!((19_000..=21_000).contains(&sizes[1]), "{sizes:?}");

        let sizes = sizes_after(&[(0, 1), (0, 100), (0, 100), (0, 100), (0, 100)]);
        assert_eq!(sizes[0], 1_000);
        assert!(sizes.iter().sum::<u64>() < 98_000, "{sizes:?}");
    }

    #[test]
    fn a_restart_gives_a_throttled_stream_no_new_share() {
        let store = MemoryStore::new();
        let greedy = StreamUid::from_bits(7);
        let is_throttled_after_restart = |used| {
            let mut shares = Shares::load(&store);
            let throttled = shares.throttled(&usage(used), &HashMap::from([(greedy, used)]));
            shares.save(&store);
            throttled.contains(&greedy)
        };
        let throttled = [80_000, 91_000, 50_000, 91_000].map(is_throttled_after_restart);
        assert_eq!(throttled, [false, true, false, false]);
    }

    #[test]
    fn the_time_until_the_volume_is_full_follows_the_growth_since_the_last_purge() {
        let start = Instant::now();
        let mut trend = Trend::default();
        let mut at = |seconds, used| {
            let full_in = trend.full_in(&usage(used), start + Duration::from_secs(seconds));
            full_in.map(|it| it.as_secs())
        };
        assert_eq!(at(0, 50_000), None);
        assert_eq!(at(10, 50_000), None);
        assert_eq!(at(20, 60_000), Some(80));
        assert_eq!(at(30, 0), None);
        assert_eq!(at(40, 20_000), Some(40));
    }
}
