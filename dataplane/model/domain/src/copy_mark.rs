//! Marks a copy with the streams that its record has passed, so that no pipe or mirror brings the record back to one of them.
//!
//! The mark replaces a part of the stored explicit hash key, which consumers never see. So it is written, replicated and backed up
//! together with its record, and every release can read such a record. The shard of a copy does not depend on the mark.
//!
//! ```text
//! copy of an original   64 bits of the hash key                    "cp"  48 bits of the source's ID
//! copy of a copy        16 bits of the hash key  48 bits of path   "cq"  48 bits of path
//! ```
//!
//! The path has 32 bits each of the IDs of the first stream, the last but one, and the last.

use md5::{Digest as _, Md5};

use crate::HashKey;
use crate::catalog::Stream;

/// The upper 16 bits of the lower half. This is a stored format.
const ONE_STREAM: u64 = (u16::from_be_bytes(*b"cp") as u64) << ID_BITS;
const PATH: u64 = (u16::from_be_bytes(*b"cq") as u64) << ID_BITS;
/// The bits of the hash key that remain beside a path.
const BESIDE_PATH: u128 = u128::MAX << 112;
const SHORT_ID_BITS: u32 = 32;
const SHORT_ID_MASK: u128 = (1 << SHORT_ID_BITS) - 1;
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
        Self::of_digest(digest)
    }

    /// The ID of a stream on a server that tells none, such as AWS.
    pub fn of_arn(arn: &str) -> Self {
        Self::of_digest(Md5::new_with_prefix(arn))
    }

    fn of_digest(digest: Md5) -> Self {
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

    /// The explicit hash key of a copy from this stream, where the record has the mark `earlier`. It stays near `key`, for the load
    /// of the shard.
    pub fn mark(self, key: HashKey, earlier: Option<CopyMark>) -> HashKey {
        let Some([first, _, previous]) = earlier.map(CopyMark::path) else {
            return HashKey::new(upper_half(key) | u128::from(ONE_STREAM | self.0));
        };
        let path = (first << (2 * SHORT_ID_BITS)) | (previous << SHORT_ID_BITS) | self.short();
        let lower = u128::from(PATH) | (path & u128::from(ID_MASK));
        HashKey::new((key.value() & BESIDE_PATH) | (path >> ID_BITS << u64::BITS) | lower)
    }

    /// Whether a record with this explicit hash key has passed this stream.
    pub fn is_origin_of(self, stored: Option<HashKey>) -> bool {
        match CopyMark::of(stored) {
            Some(CopyMark::OneStream(origin)) => origin == self,
            Some(CopyMark::Path(path)) => path.contains(&self.short()),
            None => false,
        }
    }

    fn short(self) -> u128 {
        u128::from(self.0) & SHORT_ID_MASK
    }
}

/// Where a copy has come from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CopyMark {
    OneStream(OriginId),
    /// The short IDs of the first stream, the last but one, and the last.
    Path([u128; 3]),
}

impl CopyMark {
    /// The mark in a stored explicit hash key. One in 32,768 random keys looks like a mark, but names no real stream.
    pub fn of(stored: Option<HashKey>) -> Option<Self> {
        let key = stored?;
        let low_bits = lower_half(key) & ID_MASK;
        match lower_half(key) & !ID_MASK {
            ONE_STREAM => Some(Self::OneStream(OriginId(low_bits))),
            PATH => {
                let path = (key.value() >> u64::BITS << ID_BITS) | u128::from(low_bits);
                let short_id = |place: u32| (path >> (place * SHORT_ID_BITS)) & SHORT_ID_MASK;
                Some(Self::Path([2, 1, 0].map(short_id)))
            }
            _ => None,
        }
    }

    fn path(self) -> [u128; 3] {
        match self {
            Self::OneStream(origin) => [origin.short(); 3],
            Self::Path(path) => path,
        }
    }
}

/// The explicit hash key that a stored record was put with. That of a copy is exact only in the bits beside its mark.
pub fn explicit_hash_key(stored: Option<HashKey>, partition_key: Option<&str>) -> Option<HashKey> {
    let exact_bits = match CopyMark::of(stored) {
        Some(CopyMark::OneStream(_)) => !LOWER_HALF,
        Some(CopyMark::Path(_)) => BESIDE_PATH,
        None => return stored,
    };
    let exact_part = |key: HashKey| key.value() & exact_bits;
    let of_partition_key = partition_key.map(HashKey::of_partition_key).map(exact_part);
    stored.filter(|key| of_partition_key != Some(exact_part(*key)))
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
        let marked = ORIGIN.mark(HashKey::MAX, None);
        assert_eq!(marked.value(), 0xffff_ffff_ffff_ffff_6370_0102_0304_0506);
        let second =
            OriginId::from_number(0x1112_1314_1516).mark(HashKey::MAX, CopyMark::of(Some(marked)));
        let third =
            OriginId::from_number(0x2122_2324_2526).mark(HashKey::MAX, CopyMark::of(Some(second)));
        assert_eq!(third.value(), 0xffff_0304_0506_1314_6371_1516_2324_2526);
    }

    #[test]
    fn a_copy_names_its_first_stream_and_its_last_two() {
        let key = HashKey::of_partition_key("a");
        let streams = [1, 2, 3, 4, 5, 6].map(OriginId::from_number);
        let copy = |stored, stream: &OriginId| Some(stream.mark(key, CopyMark::of(stored)));
        let stored = streams[..5].iter().fold(None, copy);
        let has_passed = streams.map(|stream| stream.is_origin_of(stored));
        assert_eq!(has_passed, [true, false, false, true, true, false]);
        assert_eq!(explicit_hash_key(stored, Some("a")), None);
        assert_eq!(explicit_hash_key(stored, Some("b")), stored);
    }

    #[test]
    fn only_its_own_copies_belong_to_an_origin() {
        let key = HashKey::of_partition_key("a");
        let other = OriginId::from_number(7);
        assert!(ORIGIN.is_origin_of(Some(ORIGIN.mark(key, None))));
        for stored in [None, Some(key), Some(other.mark(key, None))] {
            assert!(!ORIGIN.is_origin_of(stored));
        }
    }

    #[test]
    fn a_mark_is_no_explicit_hash_key() {
        let key = HashKey::of_partition_key("a");
        let marked = Some(ORIGIN.mark(key, None));
        assert_eq!(explicit_hash_key(marked, Some("a")), None);
        assert_eq!(explicit_hash_key(marked, Some("b")), marked);
        assert_eq!(explicit_hash_key(Some(key), Some("a")), Some(key));
    }
}
