//! Remembers which leader wrote each trimmed entry. A follower compares this with its log before a snapshot replaces it.
//!
//! ```text
//! key     CatalogKey::Installation("leaders/" ‖ shard uid)
//! value   positions, as in `stored_values`
//! ```
//!
//! The value changes only when a trim passes a change of leader. It is not among the Raft values of the shard, because earlier
//! releases refuse an unknown one.

use anabranch_domain::ShardUid;
use anabranch_store::entry::Position;
use anabranch_store::keys::CatalogKey;
use anabranch_store::{Family, LogError, Store, WriteSet};

use crate::values::stored::{decode_positions, encode_positions};
use crate::values::types::LeaderId;

/// Limits the value to 6 KiB. A replica is replaced long before it has missed this many elections.
const LEADERS_MAX: usize = 256;

/// The positions of consecutive entries, through the last trimmed one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct LeaderHistory {
    /// The oldest known entry, and then the first entry of each later leader. Never empty.
    firsts: Vec<Position>,
    last: Position,
}

impl LeaderHistory {
    /// Ignores `firsts` unless they lead up to `last`. A stored history can be missing, or older than the last trim.
    pub(crate) fn new(mut firsts: Vec<Position>, last: Position) -> Self {
        firsts.retain(|first| *first <= last);
        let ascends = firsts.is_sorted_by(|one, next| one < next && one.index < next.index);
        if !ascends || firsts.last().copied().map(LeaderId::of) != Some(LeaderId::of(last)) {
            firsts = vec![last];
        }
        firsts.drain(..firsts.len().saturating_sub(LEADERS_MAX));
        Self { firsts, last }
    }

    pub(crate) fn firsts(&self) -> &[Position] {
        &self.firsts
    }

    pub(crate) fn last(&self) -> Position {
        self.last
    }

    pub(crate) fn oldest(&self) -> Position {
        self.firsts[0]
    }

    /// The entry before `end`. `None` outside of the history.
    pub(crate) fn position(&self, end: u64) -> Option<Position> {
        let index = end.checked_sub(1).filter(|it| *it <= self.last.index)?;
        let first = self.firsts.iter().rfind(|first| first.index <= index)?;
        Some(LeaderId::of(*first).at(index))
    }

    /// The first and the last entry of each leader before `end`, in order. A log with these has all entries between them.
    pub(crate) fn boundaries(&self, end: u64) -> impl Iterator<Item = Position> {
        self.firsts
            .iter()
            .take_while(move |first| first.index < end)
            .flat_map(|first| [first.index, first.index + 1])
            .chain([end.min(self.last.index.saturating_add(1))])
            .filter_map(|end| self.position(end))
    }

    /// The stored history through `purged`. A damaged value counts as none, so it stops no trim and no snapshot. Blocks.
    pub(crate) fn read(
        store: &dyn Store,
        shard: ShardUid,
        purged: Position,
    ) -> Result<Self, LogError> {
        let value = match store
            .get(Family::Catalog, &key(shard))
            .map_err(LogError::from)
        {
            Err(error) if error.is_damage() => None,
            value => value?,
        };
        let firsts = value.and_then(|value| decode_positions(shard, &value));
        Ok(Self::new(firsts.unwrap_or_default(), purged))
    }

    pub(crate) fn add_to(&self, set: &mut WriteSet, shard: ShardUid) {
        let value = encode_positions(shard, &self.firsts);
        set.put_critical(Family::Catalog, key(shard), value);
    }

    pub(crate) fn add_deletion(set: &mut WriteSet, shard: ShardUid) {
        set.delete(Family::Catalog, key(shard));
    }
}

fn key(shard: ShardUid) -> Vec<u8> {
    CatalogKey::Installation(format!("leaders/{shard}")).encode()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(term: u64, index: u64) -> Position {
        LeaderId { term, node: 1 }.at(index)
    }

    #[test]
    fn a_history_has_only_what_leads_up_to_its_last_entry() {
        let stored = vec![at(1, 0), at(3, 5), at(4, 9)];
        let firsts = |stored: &[Position], last| LeaderHistory::new(stored.to_vec(), last).firsts;
        assert_eq!(firsts(&stored, at(4, 20)), stored);
        assert_eq!(firsts(&stored, at(3, 20)), stored[..2]);
        assert_eq!(firsts(&stored, at(5, 20)), [at(5, 20)]);
        assert_eq!(firsts(&[at(1, 7), at(2, 7)], at(2, 9)), [at(2, 9)]);
        let many: Vec<_> = (0..300).map(|term| at(term, term)).collect();
        assert_eq!(firsts(&many, at(299, 400)), many[300 - LEADERS_MAX..]);
    }
}
