//! Marks a mirror's copy with the stream of its original, so that the opposite mirror does not copy the record back.
//!
//! The mark replaces the lower half of the stored explicit hash key, which consumers never see. So it is written, replicated and
//! backed up together with its record, and every release can read such a record. The shard of a copy does not depend on the mark.

use md5::{Digest as _, Md5};

use crate::HashKey;
use crate::catalog::Stream;

/// The upper 16 bits of a mark. This is a stored format.
const PREFIX: u64 = (u16::from_be_bytes(*b"cp") as u64) << ID_BITS;
const ID_BITS: u32 = 48;
const ID_MASK: u64 = (1 << ID_BITS) - 1;
const LOWER_HALF: u128 = u64::MAX as u128;

/// Identifies a stream among those of all sites.
///
/// A restore changes the ID. The restored stream lacks its last records, so the copies of those must no longer be left out.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct OriginId(u64);

impl OriginId {
    pub fn of(stream: &Stream) -> Self {
        let mut digest = Md5::new();
        digest.update(stream.uid.to_bits().to_be_bytes());
        if let Some(last) = stream.lost_shards.last() {
            digest.update(last.restore.to_be_bytes());
        }
        let bits = u128::from_be_bytes(digest.finalize().into());
        Self(lower_half(HashKey::new(bits)) & ID_MASK)
    }

    /// Takes the number of a request.
    pub const fn from_number(number: i64) -> Self {
        Self(number.cast_unsigned() & ID_MASK)
    }

    pub const fn to_number(self) -> i64 {
        self.0.cast_signed()
    }

    /// The explicit hash key of a copy from this stream. It stays near `key`, for the load of the shard.
    pub fn mark(self, key: HashKey) -> HashKey {
        HashKey::new(upper_half(key) | u128::from(PREFIX | self.0))
    }

    /// Whether a record with this explicit hash key is a copy from this stream.
    pub fn is_origin_of(self, stored: Option<HashKey>) -> bool {
        stored.is_some_and(|key| key == self.mark(key))
    }
}

/// The explicit hash key that a stored record was put with. That of a copy is exact only in its upper half.
pub fn explicit_hash_key(stored: Option<HashKey>, partition_key: Option<&str>) -> Option<HashKey> {
    let stands_for_partition_key = |key: HashKey| {
        let has_hash = |text| upper_half(HashKey::of_partition_key(text)) == upper_half(key);
        lower_half(key) & !ID_MASK == PREFIX && partition_key.is_some_and(has_hash)
    };
    stored.filter(|key| !stands_for_partition_key(*key))
}

fn upper_half(key: HashKey) -> u128 {
    key.value() & !LOWER_HALF
}

fn lower_half(key: HashKey) -> u64 {
    u64::try_from(key.value() & LOWER_HALF).expect("the mask has 64 bits")
}

#[cfg(test)]
mod tests {
    use super::*;

    const ORIGIN: OriginId = OriginId::from_number(0x0102_0304_0506);

    #[test]
    fn the_mark_has_golden_bytes() {
        let marked = ORIGIN.mark(HashKey::MAX);
        assert_eq!(marked.value(), 0xffff_ffff_ffff_ffff_6370_0102_0304_0506);
    }

    #[test]
    fn only_its_own_copies_belong_to_an_origin() {
        let key = HashKey::of_partition_key("a");
        let other = OriginId::from_number(7);
        assert!(ORIGIN.is_origin_of(Some(ORIGIN.mark(key))));
        for stored in [None, Some(key), Some(other.mark(key))] {
            assert!(!ORIGIN.is_origin_of(stored));
        }
    }

    #[test]
    fn a_mark_is_no_explicit_hash_key() {
        let key = HashKey::of_partition_key("a");
        let marked = Some(ORIGIN.mark(key));
        assert_eq!(explicit_hash_key(marked, Some("a")), None);
        assert_eq!(explicit_hash_key(marked, Some("b")), marked);
        assert_eq!(explicit_hash_key(Some(key), Some("a")), Some(key));
    }
}
