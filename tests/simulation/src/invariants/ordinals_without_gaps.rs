//! Ordinals in a shard are 0, 1, 2, …, and retries create no duplicates. After some records have expired, the first
//! ordinal may be any number.

use crate::history::{Audit, History};

pub(super) fn check(history: &History, audit: &Audit) -> Vec<String> {
    let expired = history.expired();
    let mut wrong = Vec::new();
    for (shard, audited) in &audit.shards {
        let left_first = audited.records.first().map_or(0, |(first, ..)| *first);
        let first = if expired.is_empty() { 0 } else { left_first };
        for (expected, (ordinal, _, data)) in (first..).zip(&audited.records) {
            if *ordinal != expected {
                wrong.push(format!(
                    "shard {shard}: {data} has ordinal {ordinal} instead of {expected}"
                ));
                break;
            }
        }
    }
    let twice = audit
        .positions()
        .into_iter()
        // If days pass during a put, its deduplication token may have expired too.
        .filter(|(data, positions)| positions.len() > 1 && !expired.contains(data))
        .filter(|(data, _)| !history.may_repeat.contains(*data));
    wrong.extend(
        twice.map(|(data, positions)| format!("{data} was put once but exists at {positions:?}")),
    );
    wrong
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::invariants::order_per_key::tests::audit;

    #[test]
    fn gaps_and_duplicates_are_violations() {
        let none = History::default();
        let found =
            |records: &[(u64, &str, &str)]| check(&none, &audit(&[(0, &[], records)])).len();
        assert_eq!(found(&[(0, "k", "a"), (1, "k", "b")]), 0);
        assert_eq!(found(&[(0, "k", "a"), (2, "k", "b")]), 1);
        assert_eq!(found(&[(0, "k", "a"), (1, "k", "a")]), 1);
        assert_eq!(found(&[(1, "k", "b")]), 1);
    }
}
