//! Each value of a lease counter has one writer, and no read is older than an acknowledged write.

use std::collections::BTreeSet;

use crate::history::History;

pub(super) fn check(history: &History) -> Vec<String> {
    let mut violations = Vec::new();
    let mut written = BTreeSet::new();
    let acknowledged = || {
        let writes = history.counter_writes.iter();
        writes.filter_map(|write| Some((write, write.returned?)))
    };
    for (write, _) in acknowledged() {
        if !written.insert((&write.lease, write.value)) {
            let lease = &write.lease;
            let value = write.value;
            violations.push(format!("two workers set {lease} to {value}"));
        }
    }
    for read in &history.counter_reads {
        let before = acknowledged().filter(|(write, returned)| {
            write.lease == read.lease && *returned < read.invoked && write.value > read.value
        });
        let attempted = history.counter_writes.iter().any(|write| {
            write.lease == read.lease && write.value == read.value && write.invoked < read.returned
        });
        if let Some((newer, _)) = before.max_by_key(|(write, _)| write.value) {
            let lease = &read.lease;
            let value = read.value;
            let newer = newer.value;
            violations.push(format!(
                "{lease} was {value} after it had been set to {newer}"
            ));
        } else if read.value > 0 && !attempted {
            let lease = &read.lease;
            let value = read.value;
            violations.push(format!("{lease} is {value}, which no worker wrote"));
        }
    }
    violations
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::history::{CounterRead, CounterWrite};

    fn write(value: u64, invoked: u64, returned: Option<u64>) -> CounterWrite {
        CounterWrite {
            lease: "a".to_owned(),
            invoked,
            returned,
            value,
        }
    }

    fn read(value: u64, invoked: u64) -> CounterRead {
        CounterRead {
            lease: "a".to_owned(),
            invoked,
            returned: invoked + 1,
            value,
        }
    }

    #[test]
    fn lost_and_doubled_writes_are_found() {
        let cases = [
            (vec![write(1, 1, Some(2))], vec![read(1, 3)], 0),
            (vec![write(1, 1, None)], vec![read(0, 3), read(1, 5)], 0),
            (vec![write(1, 1, Some(2))], vec![read(0, 3)], 1),
            (vec![write(1, 1, Some(2)), write(1, 3, Some(4))], vec![], 1),
            (vec![], vec![read(7, 1)], 1),
        ];
        for (counter_writes, counter_reads, expected) in cases {
            let history = History {
                counter_writes,
                counter_reads,
                ..History::default()
            };
            assert_eq!(check(&history).len(), expected, "{history:?}");
        }
    }
}
