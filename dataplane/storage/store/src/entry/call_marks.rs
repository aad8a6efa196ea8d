//! Encodes call marks, which say which records of an API call an append contains. They follow the token of the append, and are as
//! large as a token:
//!
//! ```text
//! mark = call ID XOR (token + number of the mark in its append) 16 ‖ bit 1 ‖ first index 15 bits ‖ count u16
//! ```
//!
//! The runs of the marks cover the records of the append in order. The XOR with the random token makes each mark unique, also
//! for a call that is stored twice.

use anabranch_domain::shard_state::{AppendToken, CallId, CallRun, RunOfEntry, TokenOfAppend};

/// Set in the last four bytes of a mark. No entry has so many records.
const MARK_BIT: u32 = 1 << 31;

pub(super) fn is_mark(item: &TokenOfAppend) -> bool {
    item.first_record & MARK_BIT != 0
}

/// The marks of the append with `token`, in the form of tokens.
pub(super) fn encode(
    token: AppendToken,
    call: CallId,
    indexes: &[u16],
) -> impl Iterator<Item = TokenOfAppend> {
    let runs = CallRun::of_indexes(indexes).zip(0..);
    runs.map(move |(run, number)| {
        assert!(run.first_index <= CallRun::INDEX_MAX, "indexes are checked");
        let mask = token.to_bits().wrapping_add(number);
        TokenOfAppend {
            token: AppendToken::from_bits(u128::from_be_bytes(call.0) ^ mask),
            first_record: MARK_BIT | (u32::from(run.first_index) << 16) | u32::from(run.count),
        }
    })
}

/// The runs among the tokens and marks of an entry.
pub(super) fn decode(
    items: impl Iterator<Item = TokenOfAppend>,
) -> impl Iterator<Item = RunOfEntry> {
    // The mask and the first record of the next mark.
    let mut next = None;
    items.filter_map(move |item| {
        if !is_mark(&item) {
            next = Some((item.token.to_bits(), item.first_record));
            return None;
        }
        let (mask, first_record) = next?;
        let [a, b, c, d] = (item.first_record & !MARK_BIT).to_be_bytes();
        let run = CallRun {
            first_index: u16::from_be_bytes([a, b]),
            count: u16::from_be_bytes([c, d]),
        };
        let after = first_record.checked_add(run.count.into());
        next = after.map(|after| (mask.wrapping_add(1), after));
        Some(RunOfEntry {
            call: CallId((item.token.to_bits() ^ mask).to_be_bytes()),
            run,
            first_record,
        })
    })
}

#[cfg(test)]
mod tests {
    use std::collections::HashSet;

    use super::*;

    #[test]
    fn marks_are_unique_if_a_call_is_stored_twice() {
        let tokens = [3 << 64, 5 << 64].map(AppendToken::from_bits);
        let marks = tokens.map(|token| encode(token, CallId([7; 16]), &[0, 2, 4]));
        let marks = marks.into_iter().flatten().map(|mark| mark.token);
        assert_eq!(marks.chain(tokens).collect::<HashSet<_>>().len(), 8);
    }
}
