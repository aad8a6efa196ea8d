//! Identifies the records that a cursor has seen, by the checksums of a few of their log entries.
//!
//! A shard can lose acknowledged records, and give their ordinals to others. It always loses the end of its log, so a shard that
//! still has the entry of a mark also has all records before it.

use prost::Message;

/// Each change of a cursor stores all its marks.
const MARKS_MAX: usize = 16;

/// The identity of the records of a shard before `end`.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct Mark {
    #[prost(uint64, tag = 1)]
    pub end: u64,
    /// The checksum of the entry with the record before `end`. `None` if it is unknown, which equals no readable entry.
    #[prost(fixed32, optional, tag = 2)]
    pub checksum: Option<u32>,
}

/// The end of the newest mark.
pub(crate) fn end(marks: &[Mark]) -> u64 {
    marks.last().map_or(0, |last| last.end)
}

/// Makes `marks` end at `end`. Unless a mark is there, the new one has no checksum.
pub(crate) fn move_end(marks: &mut Vec<Mark>, end: u64) {
    marks.retain(|mark| mark.end <= end);
    let checksum = None;
    push(marks, Mark { end, checksum });
}

/// Appends `newest` unless `marks` reach that far. The marks that stay are further apart the older they are, so a rewind is
/// proportional to its loss. The oldest and the two newest always stay.
pub(crate) fn push(marks: &mut Vec<Mark>, newest: Mark) {
    if newest.end <= end(marks) {
        return;
    }
    marks.push(newest);
    if marks.len() <= MARKS_MAX {
        return;
    }

    // Without a mark, a loss that reaches its successor rewinds to its predecessor. The ratio is a fixed-point number.
    let distance = |index: usize| u128::from(newest.end.saturating_sub(marks[index].end));
    let ratio = |index: &usize| (distance(index - 1) << 32) / (distance(index + 1) + 1);
    if let Some(least_useful) = (1..marks.len() - 2).min_by_key(ratio) {
        marks.remove(least_useful);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn few_marks_keep_each_rewind_proportional_to_its_loss() {
        let mut marks = Vec::new();
        for end in 1..=50_000 {
            let checksum = None;
            push(&mut marks, Mark { end, checksum });
            assert!(marks.len() <= MARKS_MAX);
            for pair in marks.windows(2) {
                let lost = end - pair[1].end + 1;
                assert!(end - pair[0].end <= 10 * lost, "{marks:?}");
            }
        }
        assert_eq!(marks[0].end, 1);
    }

    #[test]
    fn the_neighbour_of_the_newest_mark_stays() {
        let mut marks = Vec::new();
        for end in (1..1_000).map(|step| step * 1_000) {
            let pair = [end - 1, end].map(|end| Mark {
                end,
                checksum: None,
            });
            for mark in pair {
                push(&mut marks, mark);
            }
            assert!(marks.ends_with(&pair));
        }
    }
}
