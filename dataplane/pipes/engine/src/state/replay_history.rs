//! The finished replays of a pipe whose target stores checkpoints. They stay, so that the pipe can repeat those whose rows a
//! database has lost, as in a failover. Pure.

use std::collections::BTreeMap;

use anabranch_pipe_api::pipe_state::{PIPE_POSITIONS, PipeEntries, REPLAYED};
use anabranch_wire::versioned_json::{Unreadable, decode};
use serde_json::Value;

use crate::state::stored::{Confirmed, ReplayOrder, StoredPosition};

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
    unreadable: Vec<UnreadableReplay>,
}

/// A replay with an entry that cannot be read, so that nobody can tell whether the target still has its rows.
#[derive(Debug)]
struct UnreadableReplay {
    id: u64,
    generation: Option<u64>,
    error: Unreadable,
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
        let mut replays = Vec::new();
        let mut unreadable = Vec::new();
        for (id, own) in &by_replay {
            let Ok(id) = id.parse() else { continue };
            let generation = own.get(GENERATION).and_then(|value| value.as_u64());
            match Replay::of(own, generation) {
                Ok(replay) => replays.extend(replay),
                Err(error) => unreadable.push(UnreadableReplay {
                    id,
                    generation,
                    error,
                }),
            }
        }
        replays.sort_by_key(|replay| replay.order.until);
        Self {
            has_forgotten: entries.contains_key(&format!("{prefix}{FORGOTTEN}")),
            keys: entries.keys().cloned().collect(),
            prefix,
            replays,
            unreadable,
        }
    }

    /// Why a replay of `generation` is missing from `replays`, if one is.
    pub(crate) fn unreadable(&self, generation: u64) -> Option<&Unreadable> {
        let mut all = self.unreadable.iter();
        let found = all.find(|replay| replay.generation == Some(generation));
        found.map(|replay| &replay.error)
    }

    /// The write that removes all replays but `last` and those of `generation` that are unreadable or the newest ones with rows.
    pub(crate) fn pruning(&self, last: u64, generation: Option<u64>) -> PipeEntries {
        let has_rows = |replay: &&Replay| {
            replay.order.id != last
                && generation.is_some()
                && replay.generation == generation
                && (!replay.confirmed.is_empty() || replay.order.result.is_none())
        };
        let mut kept = vec![last];
        for replay in &self.unreadable {
            kept.extend(
                (generation.is_some() && replay.generation == generation).then_some(replay.id),
            );
        }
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
    /// `None` if the replay has not ended yet.
    fn of(
        entries: &BTreeMap<&str, &Value>,
        generation: Option<u64>,
    ) -> Result<Option<Self>, Unreadable> {
        let Some(stored) = entries.get(ORDER) else {
            return Ok(None);
        };
        let order: ReplayOrder = decode(ORDER, stored)?;
        let positions = entries
            .iter()
            .filter(|(name, _)| name.starts_with(PIPE_POSITIONS));
        let decoded: Vec<_> = positions
            .map(|(name, value)| StoredPosition::decode(name, value))
            .collect::<Result<_, _>>()?;
        let confirmed = decoded.into_iter().filter_map(|stored| {
            let (_, shard) = stored.position.key.rsplit_once(':')?;
            Some((key_in_target(shard, order.id), stored.confirmed?))
        });
        Ok(Some(Self {
            confirmed: confirmed.collect(),
            generation,
            entries: entries.len(),
            order,
        }))
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn an_unreadable_replay_is_reported_and_stays_until_the_pipe_moves() {
        for name in ["order", "position/p/key"] {
            let order =
                json!({ "attempt": 0, "from": 0, "id": 1, "overwrites": false, "until": 1 });
            let mut entries = PipeEntries::from([
                ("replayed/p/1/order".to_owned(), order),
                ("replayed/p/1/generation".to_owned(), json!(7)),
            ]);
            entries.insert(format!("replayed/p/1/{name}"), json!({ "version": 2 }));
            let history = History::of("p", &entries);
            assert!(history.unreadable(7).is_some() && history.unreadable(8).is_none());
            assert!(history.pruning(2, Some(7)).is_empty());
            assert_eq!(history.pruning(2, Some(8)).len(), entries.len());
        }
    }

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
                "result": crate::state::stored::ReplayResult::default() });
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
