//! The finished replays of a pipe whose target stores checkpoints. They stay, so that the pipe can repeat those whose rows a
//! database has lost, as in a failover. Pure.

use std::collections::BTreeMap;

use anabranch_wire::pipe_state::{PIPE_POSITIONS, PipeEntries, REPLAYED};
use anabranch_wire::versioned_json::decode;
use serde_json::Value;

use crate::stored::{Confirmed, ReplayOrder, StoredPosition};

/// The entry of a replay with its order. Without a result, the pipe is repeating it.
pub(crate) const ORDER: &str = "order";
/// The entry of a replay with the generation of the lease. After a move, the pipe writes the rows itself.
pub(crate) const GENERATION: &str = "generation";
/// The entry of a pipe that says that the history lacks older replays.
const FORGOTTEN: &str = "forgotten";
/// A replay has four entries, and one for each shard with dead letters.
const ENTRIES_MAX: usize = 5_000;

#[derive(Debug)]
pub(crate) struct History {
    prefix: String,
    keys: Vec<String>,
    /// The oldest replay comes first.
    pub replays: Vec<Replay>,
    pub has_forgotten: bool,
}

#[derive(Debug)]
pub(crate) struct Replay {
    pub order: ReplayOrder,
    pub generation: Option<u64>,
    /// What the target has confirmed, by its key for the shard.
    pub confirmed: Vec<(String, Confirmed)>,
    entries: usize,
}

/// What the keys of all replays of a pipe begin with.
pub(crate) fn prefix(pipe: &str) -> String {
    format!("{REPLAYED}{pipe}/")
}

/// The key of a shard for the target, which keeps the checkpoints of each replay apart.
pub(crate) fn key_in_target(shard: &str, replay: u64) -> String {
    format!("{shard}/replay-{replay}")
}

impl History {
    /// Reads the history from the entries below [`prefix`].
    pub(crate) fn of(pipe: &str, entries: &PipeEntries) -> Self {
        let prefix = prefix(pipe);
        let mut by_replay = BTreeMap::<&str, BTreeMap<&str, &Value>>::new();
        for (key, value) in entries {
            if let Some((id, name)) = key
                .strip_prefix(&prefix)
                .and_then(|rest| rest.split_once('/'))
            {
                by_replay.entry(id).or_default().insert(name, value);
            }
        }
        let mut replays: Vec<_> = by_replay.values().filter_map(Replay::of).collect();
        replays.sort_by_key(|replay| replay.order.until);
        Self {
            has_forgotten: entries.contains_key(&format!("{prefix}{FORGOTTEN}")),
            keys: entries.keys().cloned().collect(),
            prefix,
            replays,
        }
    }

    /// The write that removes all replays but `last` and the newest ones with rows of `generation`.
    pub(crate) fn pruning(&self, last: u64, generation: Option<u64>) -> PipeEntries {
        let has_rows = |replay: &&Replay| {
            replay.order.id != last
                && generation.is_some()
                && replay.generation == generation
                && (!replay.confirmed.is_empty() || replay.order.result.is_none())
        };
        let mut kept = vec![last];
        let mut entries = 0;
        for replay in self.replays.iter().rev().filter(has_rows) {
            entries += replay.entries;
            kept.extend((entries <= ENTRIES_MAX).then_some(replay.order.id));
        }

        let is_removed = |key: &&String| {
            let id = key
                .strip_prefix(&self.prefix)
                .and_then(|rest| rest.split_once('/'));
            id.is_some_and(|(id, _)| !id.parse().is_ok_and(|id| kept.contains(&id)))
        };
        let removed = self.keys.iter().filter(is_removed);
        let mut write: PipeEntries = removed.map(|key| (key.clone(), Value::Null)).collect();
        if entries > ENTRIES_MAX {
            write.insert(format!("{}{FORGOTTEN}", self.prefix), true.into());
        }
        write
    }
}

impl Replay {
    fn of(entries: &BTreeMap<&str, &Value>) -> Option<Self> {
        let order: ReplayOrder = decode(ORDER, entries.get(ORDER)?).ok()?;
        let positions = entries
            .iter()
            .filter(|(name, _)| name.starts_with(PIPE_POSITIONS));
        let confirmed = positions.filter_map(|(name, value)| {
            let stored = StoredPosition::decode(name, value).ok()?;
            let (_, shard) = stored.position.key.rsplit_once(':')?;
            Some((key_in_target(shard, order.id), stored.confirmed?))
        });
        Some(Self {
            confirmed: confirmed.collect(),
            generation: entries.get(GENERATION).and_then(|value| value.as_u64()),
            entries: entries.len(),
            order,
        })
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn the_newest_replays_with_rows_stay() {
        let mut entries = PipeEntries::new();
        // The ID, which is also its end, the generation, and the number of shards.
        for (id, generation, shards) in [
            (1, 7, 3_000),
            (2, 7, 3_000),
            (3, 6, 1),
            (4, 7, 0),
            (5, 7, 0),
        ] {
            let order = json!({ "attempt": 0, "from": 0, "id": id, "overwrites": false, "until": id,
                "result": crate::stored::ReplayResult::default() });
            entries.insert(format!("replayed/p/{id}/order"), order);
            entries.insert(format!("replayed/p/{id}/generation"), json!(generation));
            for shard in 0..shards {
                let key = format!("000000000000:s:0:shardId-{shard:012}");
                let position = json!({ "application": "p", "key": key, "checkpoint": "1", "renewal": "1",
                    "confirmed": { "at": "1", "target": 1 } });
                entries.insert(format!("replayed/p/{id}/position/p/{key}"), position);
            }
        }
        let left = |generation| {
            let mut left = entries.clone();
            left.extend(History::of("p", &entries).pruning(5, generation));
            left.retain(|_, value| !value.is_null());
            let left = History::of("p", &left);
            let ids: Vec<_> = left.replays.iter().map(|it| it.order.id).collect();
            (ids, left.has_forgotten)
        };
        assert_eq!(left(Some(7)), (vec![2, 5], true));
        assert_eq!(left(None), (vec![5], false));
    }
}
