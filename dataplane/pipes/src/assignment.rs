//! Decides which worker runs which pipe. Pure: all workers of a group come to the same result.

use std::collections::{BTreeMap, BTreeSet};

use anabranch_wire::pipe_state::PipeLease;

/// What a worker changes about its pipes.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Changes {
    /// Pipes whose lease it takes.
    pub take: Vec<String>,
    /// Pipes that it stops, because another worker shall run them.
    pub release: Vec<String>,
}

/// `pipes` are those that the group runs, and `workers` its running workers, `me` included.
pub(crate) fn assign<'a>(
    me: &str,
    pipes: impl IntoIterator<Item = &'a str>,
    leases: &BTreeMap<String, PipeLease>,
    workers: &BTreeSet<String>,
) -> Changes {
    let mut changes = Changes::default();
    for pipe in pipes {
        let owner = leases.get(pipe).and_then(|lease| lease.owner.as_deref());
        let is_mine = preferred(pipe, workers).is_none_or(|worker| worker == me);
        if owner == Some(me) {
            if !is_mine {
                changes.release.push(pipe.to_owned());
            }
        } else if is_mine && owner.is_none_or(|owner| !workers.contains(owner)) {
            changes.take.push(pipe.to_owned());
        }
    }
    changes
}

/// Rendezvous hashing: if a worker comes or goes, only its own pipes move.
fn preferred<'a>(pipe: &str, workers: &'a BTreeSet<String>) -> Option<&'a str> {
    let weighted = workers.iter().map(|worker| {
        // The checksum alone is linear, so that similar names would have similar weights.
        let sum = crc32fast::hash(format!("{pipe}/{worker}").as_bytes());
        let mixed = u64::from(sum).wrapping_mul(0x9E37_79B9_7F4A_7C15);
        (mixed ^ (mixed >> 32), worker)
    });
    weighted.max().map(|(_, worker)| worker.as_str())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn names(prefix: &str, count: usize) -> BTreeSet<String> {
        (0..count)
            .map(|number| format!("{prefix}-{number}"))
            .collect()
    }

    /// Lets all workers act until none changes anything.
    fn settle(
        pipes: &BTreeSet<String>,
        leases: &mut BTreeMap<String, PipeLease>,
        workers: &BTreeSet<String>,
    ) -> usize {
        let mut moves = 0;
        for _ in 0..5 {
            for me in workers {
                let changes = assign(me, pipes.iter().map(String::as_str), leases, workers);
                let released = changes.release.iter().map(|pipe| (pipe, None));
                let taken = changes.take.iter().map(|pipe| (pipe, Some(me.clone())));
                for (pipe, owner) in released.chain(taken) {
                    moves += usize::from(owner.is_some());
                    leases.insert(
                        pipe.clone(),
                        PipeLease {
                            owner,
                            epoch: 0,
                            from: String::new(),
                            start: String::new(),
                            generation: 0,
                            unknown: serde_json::Map::new(),
                        },
                    );
                }
            }
        }
        moves
    }

    #[test]
    fn pipes_are_spread_and_only_those_of_a_lost_worker_move() {
        let (pipes, mut workers) = (names("pipe", 2000), names("worker", 4));
        let mut leases = BTreeMap::new();
        assert_eq!(settle(&pipes, &mut leases, &workers), 2000);
        let count = |leases: &BTreeMap<String, PipeLease>, worker: &str| {
            let owners = leases.values().filter_map(|lease| lease.owner.as_deref());
            owners.filter(|owner| *owner == worker).count()
        };
        for worker in &workers {
            let count = count(&leases, worker);
            assert!((350..=650).contains(&count), "{worker} has {count} pipes");
        }
        let lost = count(&leases, "worker-2");
        workers.remove("worker-2");
        assert_eq!(settle(&pipes, &mut leases, &workers), lost);
        assert_eq!(count(&leases, "worker-2"), 0);
        workers.insert("worker-2".to_owned());
        assert_eq!(settle(&pipes, &mut leases, &workers), lost);
    }
}
