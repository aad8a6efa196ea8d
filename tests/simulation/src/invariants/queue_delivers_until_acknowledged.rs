//! A queue delivers each record until a worker acknowledges it, and to no receive that begins afterwards.

use std::collections::{BTreeMap, BTreeSet};

use crate::history::{Audit, History};

pub(super) fn check(history: &History, audit: &Audit) -> Vec<String> {
    let mut wrong = Vec::new();
    let mut acknowledged = BTreeMap::<&str, u64>::new();
    for it in &history.queue_acknowledgements {
        let first = acknowledged.entry(&it.record_id).or_insert(u64::MAX);
        *first = it.returned.unwrap_or(u64::MAX).min(*first);
    }
    let mut data_by_id = BTreeMap::new();
    let mut done = BTreeMap::<&str, BTreeSet<&str>>::new();
    for it in &history.queue_deliveries {
        let id = it.record_id.as_str();
        let data = it.data.as_str();
        if let Some(other) = data_by_id.insert(id, data).filter(|other| *other != data) {
            wrong.push(format!("{id} was delivered with {other} and with {data}"));
        }
        if let Some(returned) = acknowledged.get(id) {
            done.entry(data).or_default().insert(id);
            if *returned < it.invoked {
                wrong.push(format!("{data} was delivered after its acknowledgement"));
            }
        }
    }
    for (data, positions) in audit.positions() {
        if done.get(data).map_or(0, BTreeSet::len) < positions.len() {
            wrong.push(format!("{data} left the queue without an acknowledgement"));
        }
    }
    wrong
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::history::{QueueAcknowledgement, QueueDelivery};
    use crate::invariants::order_per_key::tests::audit;

    #[test]
    fn late_changed_and_missing_deliveries_are_violations() {
        let violations = |deliveries: &[(&str, u64)]| {
            let delivery = |&(data, invoked): &(&str, u64)| QueueDelivery {
                record_id: "1".to_owned(),
                data: data.to_owned(),
                invoked,
            };
            let history = History {
                queue_deliveries: deliveries.iter().map(delivery).collect(),
                queue_acknowledgements: vec![QueueAcknowledgement {
                    record_id: "1".to_owned(),
                    returned: Some(5),
                }],
                ..History::default()
            };
            check(&history, &audit(&[(0, &[], &[(0, "k", "a")])])).len()
        };
        assert_eq!(violations(&[("a", 1), ("a", 4)]), 0);
        assert_eq!(violations(&[("a", 1), ("a", 6)]), 1, "late");
        assert_eq!(violations(&[("a", 1), ("b", 2)]), 1, "changed");
        assert_eq!(violations(&[]), 1, "missing");
    }
}
