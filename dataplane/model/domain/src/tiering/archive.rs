//! Describes an archived shard: a closed shard without replicas, whose records are all in the bucket (ADR 31).

use serde::{Deserialize, Serialize};

use super::ShardEnd;
use crate::Timestamp;

/// What a reader of an archived shard needs besides its chunks.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Archive {
    /// Earlier entries have expired. It is `end_index` if no record is left.
    pub start_index: u64,
    /// Entries from `start_index` on that arrived earlier have expired too.
    pub expired_before: Timestamp,
    /// The index after the last entry. The bucket may have later entries, which a restored log has lost and which are not served.
    pub end_index: u64,
    pub next_ordinal: u64,
    pub last_arrival: Timestamp,
}

impl Archive {
    pub fn of(end: &ShardEnd) -> Self {
        Self {
            start_index: end
                .cold_range()
                .map_or(end.end_index, |range| range.start_index),
            expired_before: end.expired_before,
            end_index: end.end_index,
            next_ordinal: end.next_ordinal,
            last_arrival: end.last_arrival,
        }
    }

    pub fn to_end(self) -> ShardEnd {
        ShardEnd {
            start_index: self.start_index,
            start_ordinal: if self.has_records() {
                0
            } else {
                self.next_ordinal
            },
            expired_before: self.expired_before,
            end_index: self.end_index,
            next_ordinal: self.next_ordinal,
            last_arrival: self.last_arrival,
            is_closed: true,
            ..ShardEnd::default()
        }
    }

    /// Whether a record may be left that has not expired.
    pub const fn has_records(self) -> bool {
        self.start_index < self.end_index && self.next_ordinal > 0
    }

    /// Combines two descriptions of one shard. What has expired in either one stays expired, because its chunks may be deleted.
    /// The two ends can differ in entries without records. Returns `None` if they differ in records.
    pub fn merge(self, other: Self) -> Option<Self> {
        let end_index = self.end_index.max(other.end_index);
        (self.next_ordinal == other.next_ordinal).then(|| Self {
            start_index: if self.has_records() && other.has_records() {
                self.start_index.max(other.start_index)
            } else {
                end_index
            },
            expired_before: self.expired_before.max(other.expired_before),
            end_index,
            next_ordinal: self.next_ordinal,
            last_arrival: self.last_arrival.max(other.last_arrival),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn archive(indexes: std::ops::Range<u64>, expired_before: u64) -> Archive {
        Archive {
            start_index: indexes.start,
            expired_before: Timestamp::from_secs(expired_before),
            end_index: indexes.end,
            next_ordinal: 50,
            last_arrival: Timestamp::from_secs(100),
        }
    }

    #[test]
    fn an_end_has_the_records_of_its_archive() {
        for archive in [archive(3..9, 7), archive(9..9, 7), Archive::default()] {
            let end = archive.to_end();
            assert_eq!(end.cold_range().is_some(), archive.has_records());
            assert_eq!(Archive::of(&end), archive);
        }
    }

    #[test]
    fn a_merge_brings_back_no_record_and_accepts_no_other_end() {
        for (one, other, merged) in [
            (archive(3..9, 7), archive(5..10, 2), archive(5..10, 7)),
            (archive(9..9, 0), archive(5..10, 2), archive(10..10, 2)),
        ] {
            assert_eq!(one.merge(other), Some(merged));
            assert_eq!(other.merge(one), Some(merged));
        }
        let shorter = Archive {
            next_ordinal: 49,
            ..archive(3..9, 7)
        };
        assert_eq!(shorter.merge(archive(3..9, 7)), None);
    }
}
