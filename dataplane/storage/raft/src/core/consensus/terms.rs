//! Maps each leader of a group, a pair of term and node, to the single integer that the Raft library uses as a term.

use std::collections::BTreeMap;

use crate::values::types::LeaderId;

/// The numbers of one term. Each new leader takes the middle between its neighbours, so a term has room for at least 32.
const NUMBERS_PER_TERM: u64 = 1 << 32;

/// **Invariant:** the numbers have the order of the leaders. They are neither stored nor sent, so each replica has its own.
#[derive(Debug, Default)]
pub(super) struct Terms(BTreeMap<LeaderId, u64>);

impl Terms {
    /// Greater than 0. `None` if no number is left, which no group reaches by its own elections.
    pub(super) fn number(&mut self, leader: LeaderId) -> Option<u64> {
        if let Some(number) = self.0.get(&leader) {
            return Some(*number);
        }
        let first = leader.term.checked_mul(NUMBERS_PER_TERM)?;
        let end = first.checked_add(NUMBERS_PER_TERM)?;
        let before = self.0.range(..leader).next_back();
        let after = self.0.range(leader..).next();
        let low = before.map_or(first, |(_, number)| first.max(*number));
        let high = after.map_or(end, |(_, number)| end.min(*number));
        let number = Some(low.midpoint(high)).filter(|number| *number > low)?;
        self.0.insert(leader, number);
        Some(number)
    }

    /// Forgets the leaders before `oldest`, of which the log has no entry.
    pub(super) fn forget_before(&mut self, oldest: LeaderId) {
        self.0.retain(|leader, _| *leader >= oldest);
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn numbers_have_the_order_of_their_leaders(
            leaders in proptest::collection::vec((0_u64..4, any::<u64>()), 0..32),
        ) {
            let mut terms = Terms::default();
            let mut number = |(term, node)| terms.number(LeaderId { term, node }).expect("there is room");
            let numbers: Vec<u64> = leaders.iter().copied().map(&mut number).collect();
            for (one, its_number) in leaders.iter().zip(&numbers) {
                prop_assert_eq!(number(*one), *its_number);
                for (other, other_number) in leaders.iter().zip(&numbers) {
                    prop_assert_eq!(one.cmp(other), its_number.cmp(other_number));
                }
            }
        }
    }

    #[test]
    fn a_leader_without_room_gets_no_number() {
        let mut terms = Terms::default();
        let mut number = |term, node| terms.number(LeaderId { term, node });
        assert_eq!(number(u64::MAX, 1), None);
        let numbered = (1..100).take_while(|node| number(2, *node).is_some());
        assert_eq!(numbered.count(), 32);
    }
}
