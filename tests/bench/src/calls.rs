//! The prepared puts of a run. All producers share them, so that many producers need no more memory than a few.

use std::hash::{BuildHasher as _, RandomState};
use std::io::Write as _;
use std::sync::atomic::{AtomicUsize, Ordering};

use bytes::Bytes;
use parking_lot::Mutex;

use crate::request::{Prepared, Target};

/// With eight random keys for each shard, one shard in 3,000 gets no record.
const KEYS_PER_SHARD: u64 = 8;
const KEYS_MIN: u64 = 2_048;

/// Bodies for each of the first four producers, so that consecutive calls differ.
const BODIES_PER_PRODUCER: u64 = 8;

/// Prepared requests of one batch size, sent in turn.
#[derive(Debug)]
pub(crate) struct Calls {
    pub records: u64,
    bodies: Vec<Mutex<Prepared>>,
    turn: AtomicUsize,
}

impl Calls {
    /// `bodies` must not be empty.
    pub(crate) fn new(records: u64, bodies: impl Iterator<Item = Prepared>) -> Self {
        Self {
            records,
            bodies: bodies.map(Mutex::new).collect(),
            turn: AtomicUsize::new(0),
        }
    }

    /// The number of bodies that give every shard records, as far as `keys_max` records allow.
    pub(crate) fn bodies_for(shards: i32, producers: usize, records: u64, keys_max: u64) -> u64 {
        let keys = (KEYS_PER_SHARD * u64::from(shards.unsigned_abs())).max(KEYS_MIN);
        let at_least = BODIES_PER_PRODUCER * producers.clamp(1, 4) as u64;
        keys.min(keys_max).div_ceil(records.max(1)).max(at_least)
    }

    /// Replaces `head` with the headers of the next request, and returns its body.
    pub(crate) fn next(&self, target: &Target, head: &mut Vec<u8>) -> Bytes {
        let turn = self.turn.fetch_add(1, Ordering::Relaxed) % self.bodies.len();
        let mut prepared = self.bodies[turn].lock();
        let (signed_head, _) = prepared.bytes(target);
        head.clear();
        head.extend_from_slice(signed_head);
        prepared.body()
    }
}

/// The headers by which an AWS SDK marks the first attempt of a call (ADR 25).
#[derive(Debug)]
pub(crate) struct SdkHeaders {
    /// Differs between producers and between runs.
    prefix: String,
    calls: u64,
}

impl SdkHeaders {
    pub(crate) fn random() -> Self {
        let digits = format!("{:016x}", RandomState::new().hash_one(()));
        let first = &digits[..8];
        let second = &digits[8..12];
        let third = &digits[12..];
        Self {
            prefix: format!("{first}-{second}-4000-{third}"),
            calls: 0,
        }
    }

    /// Adds them to a complete head, with a new ID. The signature does not cover them, so it stays valid.
    pub(crate) fn add_to(&mut self, head: &mut Vec<u8>) {
        self.calls += 1;
        head.truncate(head.len() - b"\r\n".len());
        let Self { prefix, calls } = self;
        write!(
            head,
            "amz-sdk-invocation-id: {prefix}-{calls:012x}\r\namz-sdk-request: attempt=1; max=3\r\n\r\n"
        )
        .expect("a vector takes all bytes");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn next_head(headers: &mut SdkHeaders) -> String {
        let mut head = b"POST / HTTP/1.1\r\nhost: here\r\n\r\n".to_vec();
        headers.add_to(&mut head);
        String::from_utf8(head).expect("ASCII")
    }

    #[test]
    fn each_call_is_a_first_attempt_with_a_new_id() {
        let mut headers = SdkHeaders::random();
        let head = next_head(&mut headers);
        let id = head
            .strip_prefix("POST / HTTP/1.1\r\nhost: here\r\namz-sdk-invocation-id: ")
            .and_then(|rest| rest.strip_suffix("\r\namz-sdk-request: attempt=1; max=3\r\n\r\n"));
        assert_eq!(id.map(str::len), Some(36), "{head}");
        assert_ne!(next_head(&mut headers), head);
        assert_ne!(next_head(&mut SdkHeaders::random()), head);
    }

    #[test]
    fn more_shards_get_more_keys_up_to_the_limit() {
        assert_eq!(Calls::bodies_for(4, 4, 500, 65_536), 32);
        assert_eq!(Calls::bodies_for(4, 256, 1, 65_536), 2_048);
        assert_eq!(Calls::bodies_for(8_000, 4, 500, 65_536), 128);
        assert_eq!(Calls::bodies_for(8_000, 1, 1, 64), 64);
    }
}
