//! Leases and positions of pipes, in the replicated state of the server. [`anabranch_wire::pipe_state`] lists the entries.
//!
//! **Invariant:** each write of positions requires the lease that the worker took. A worker that lost its lease changes
//! nothing. An idle pipe writes nothing. An entry that cannot be read is an error, because a pipe without positions starts again.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use anabranch_client::{CallError, Kinesis, Operation};
use anabranch_consumers::{Lease as ShardPosition, PIPE_POSITIONS};
use anabranch_wire::pipe_state::{
    FILES, HEALTH, LEASES, ListPipeStateInput, ListPipeStateOutput, PAUSED, PipeEntries, PipeLease,
    SKIPPED, StoredPipeHealth, WINDOWS, WORKERS, WritePipeStateInput, WritePipeStateOutput,
};
use anabranch_wire::versioned_json::{Unreadable, decode};
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

/// The checkpoint of a shard before its first record, if the pipe starts at the oldest record.
pub(crate) const TRIM_HORIZON: &str = "TRIM_HORIZON";
/// The same for every other start.
pub(crate) const AT_TIMESTAMP: &str = "AT_TIMESTAMP";

/// The state of all pipes.
#[derive(Clone, Debug)]
pub struct PipeState {
    kinesis: Arc<Kinesis>,
}

/// Creates the positions that a worker stores for the shards of one stream.
#[derive(Clone, Debug)]
pub(crate) struct PositionBuilder {
    pub(crate) pipe: String,
    pub(crate) worker: String,
    /// `account:stream:creation time in seconds`, which names no later stream.
    pub(crate) stream: String,
}

impl PositionBuilder {
    /// The lease key of a shard.
    pub(crate) fn key(&self, shard: &str) -> String {
        format!("{}:{shard}", self.stream)
    }

    pub(crate) fn position(&self, shard: &str, checkpoint: &str) -> ShardPosition {
        ShardPosition {
            application: self.pipe.clone(),
            key: self.key(shard),
            owner: Some(self.worker.clone()),
            checkpoint: checkpoint.to_owned(),
            renewal: checkpoint.to_owned(),
            is_fan_out: false,
        }
    }
}

/// What the workers of a group decide by.
#[derive(Debug, Default)]
pub struct GroupState {
    /// When each worker last showed that it runs, by its own clock.
    pub workers: BTreeMap<String, Value>,
    pub leases: BTreeMap<String, PipeLease>,
    /// The leases as they are stored. Another release may encode the same lease differently.
    pub stored_leases: BTreeMap<String, Value>,
    /// The leases that are missing in `leases`, because this release cannot read them.
    pub unreadable: BTreeMap<String, Unreadable>,
    /// The pipes that were paused by command.
    pub paused: BTreeSet<String>,
    /// The sequence numbers of records to give up, by pipe.
    pub skipped: BTreeMap<String, String>,
}

/// Why positions were not stored.
#[derive(Debug, thiserror::Error)]
pub enum WriteError {
    #[error("another worker runs the pipe, or it was moved")]
    LeaseLost,
    #[error(transparent)]
    Call(#[from] CallError),
}

/// Why it is not known how far a pipe is.
#[derive(Debug, thiserror::Error)]
pub enum ReadError {
    #[error("{0}, or move the pipe with `anabranch pipe move`")]
    Unreadable(#[from] Unreadable),
    #[error(transparent)]
    Call(#[from] CallError),
}

/// A stored object that says how far a pipe is.
pub(crate) trait ProgressEntry: DeserializeOwned {
    /// The sequence numbers in it.
    fn sequence_numbers(&self) -> impl Iterator<Item = &str>;
}

impl ProgressEntry for ShardPosition {
    fn sequence_numbers(&self) -> impl Iterator<Item = &str> {
        let words = [TRIM_HORIZON, AT_TIMESTAMP, Self::SHARD_END];
        std::iter::once(self.checkpoint.as_str()).filter(move |it| !words.contains(it))
    }
}

/// Fails unless `text`, which is a part of the stored value `name`, is a sequence number.
pub(crate) fn check_sequence_number(name: &str, text: &str) -> Result<(), Unreadable> {
    if text.is_empty() || !text.bytes().all(|it| it.is_ascii_digit()) {
        return Err(Unreadable::content(
            name,
            &format!("{text:?} is not a sequence number"),
        ));
    }
    Ok(())
}

fn decode_progress<T: ProgressEntry>(key: &str, stored: &Value) -> Result<T, Unreadable> {
    let entry: T = decode(key, stored)?;
    entry
        .sequence_numbers()
        .try_for_each(|text| check_sequence_number(key, text))?;
    Ok(entry)
}

impl PipeState {
    pub fn new(kinesis: Arc<Kinesis>) -> Self {
        Self { kinesis }
    }

    pub async fn group(&self, group: &str) -> Result<GroupState, CallError> {
        let workers = format!("{WORKERS}{group}/");
        let entries = self
            .list(&[workers.as_str(), LEASES, PAUSED, SKIPPED])
            .await?;
        let mut state = GroupState::default();
        for (key, value) in entries {
            if let Some(worker) = key.strip_prefix(&workers) {
                state.workers.insert(worker.to_owned(), value);
            } else if let Some(pipe) = key.strip_prefix(PAUSED) {
                state.paused.insert(pipe.to_owned());
            } else if let (Some(pipe), Some(record)) = (key.strip_prefix(SKIPPED), value.as_str()) {
                state.skipped.insert(pipe.to_owned(), record.to_owned());
            } else if let Some(pipe) = key.strip_prefix(LEASES) {
                match decode(&key, &value) {
                    Ok(lease) => {
                        state.leases.insert(pipe.to_owned(), lease);
                        state.stored_leases.insert(pipe.to_owned(), value);
                    }
                    Err(error) => {
                        state.unreadable.insert(pipe.to_owned(), error);
                    }
                }
            }
        }
        Ok(state)
    }

    /// Shows the others that a worker runs, and what its pipes do. `now` is in milliseconds since 1970, and `None` removes the
    /// worker.
    pub async fn beat(
        &self,
        group: &str,
        worker: &str,
        now: Option<i64>,
        health: &BTreeMap<String, StoredPipeHealth>,
    ) -> Result<(), CallError> {
        let key = format!("{WORKERS}{group}/{worker}");
        let mut entries = PipeEntries::from([(key, json!(now))]);
        let health = health.iter();
        entries.extend(health.map(|(pipe, health)| (format!("{HEALTH}{pipe}"), json!(health))));
        self.write(PipeEntries::new(), entries).await.map(drop)
    }

    /// Replaces a lease. Returns false if the stored one is no longer `before`.
    pub async fn replace_lease(
        &self,
        pipe: &str,
        before: Option<&Value>,
        after: &PipeLease,
    ) -> Result<bool, CallError> {
        let key = format!("{LEASES}{pipe}");
        let conditions = PipeEntries::from([(key.clone(), json!(before))]);
        let entries = PipeEntries::from([(key, json!(after))]);
        self.write(conditions, entries).await
    }

    /// Moves a pipe to another start, and removes its positions. Returns false if it has changed since it was read.
    pub async fn restart_pipe(
        &self,
        pipe: &str,
        before: Option<&Value>,
        after: &PipeLease,
    ) -> Result<bool, CallError> {
        let key = format!("{LEASES}{pipe}");
        let conditions = PipeEntries::from([(key.clone(), json!(before))]);
        let mut entries = PipeEntries::from([(key, json!(after))]);
        let progress = self.progress(pipe).await?;
        entries.extend(progress.map(|key| (key, Value::Null)));
        self.write(conditions, entries).await
    }

    /// Removes everything about a pipe that was deleted.
    pub async fn remove_pipe(&self, pipe: &str) -> Result<(), CallError> {
        let others = [LEASES, PAUSED, SKIPPED, HEALTH].map(|prefix| format!("{prefix}{pipe}"));
        let keys = self.progress(pipe).await?.chain(others);
        let entries = keys.map(|key| (key, Value::Null)).collect();
        self.write(PipeEntries::new(), entries).await.map(drop)
    }

    /// The keys of all entries that say how far a pipe is.
    async fn progress(&self, pipe: &str) -> Result<impl Iterator<Item = String>, CallError> {
        let prefixes = [PIPE_POSITIONS, WINDOWS].map(|prefix| format!("{prefix}{pipe}/"));
        let entries = self.list(&prefixes).await?;
        Ok(entries.into_keys().chain([format!("{FILES}{pipe}")]))
    }

    pub async fn positions(&self, pipe: &str) -> Result<Vec<ShardPosition>, ReadError> {
        let entries = self.list(&[format!("{PIPE_POSITIONS}{pipe}/")]).await?;
        let positions = entries.iter().map(|(key, stored)| {
            let position: ShardPosition = decode_progress(key, stored)?;
            match position.shard() {
                Some((Some(_), _)) => Ok(position),
                _ => Err(Unreadable::content(key, &"it names no stream and shard").into()),
            }
        });
        positions.collect()
    }

    /// The files that the last owner of the pipe was writing.
    pub(crate) async fn files<T: ProgressEntry>(&self, pipe: &str) -> Result<Option<T>, ReadError> {
        self.progress_entry(&format!("{FILES}{pipe}")).await
    }

    /// The state of the function's window in a shard.
    pub(crate) async fn window<T: ProgressEntry>(
        &self,
        pipe: &str,
        shard_key: &str,
    ) -> Result<Option<T>, ReadError> {
        self.progress_entry(&format!("{WINDOWS}{pipe}/{shard_key}"))
            .await
    }

    async fn progress_entry<T: ProgressEntry>(&self, key: &str) -> Result<Option<T>, ReadError> {
        let stored = self.list(&[key]).await?.remove(key);
        Ok(stored
            .map(|stored| decode_progress(key, &stored))
            .transpose()?)
    }

    pub(crate) async fn store_window(
        &self,
        (pipe, lease): (&str, &PipeLease),
        shard_key: &str,
        window: Value,
    ) -> Result<(), WriteError> {
        let entries = PipeEntries::from([(format!("{WINDOWS}{pipe}/{shard_key}"), window)]);
        self.write_as_owner(pipe, lease, entries).await
    }

    /// Stores positions, and the files that are being written from now on.
    pub async fn store(
        &self,
        lease: (&str, &PipeLease),
        positions: &[ShardPosition],
        files: Option<Value>,
    ) -> Result<(), WriteError> {
        let (pipe, lease) = lease;
        let mut entries = PipeEntries::new();
        for position in positions {
            let key = format!("{PIPE_POSITIONS}{pipe}/{}", position.key);
            entries.insert(key, json!(position));
        }
        if let Some(files) = files {
            entries.insert(format!("{FILES}{pipe}"), files);
        }
        self.write_as_owner(pipe, lease, entries).await
    }

    /// Writes entries if the worker still has the lease.
    async fn write_as_owner(
        &self,
        pipe: &str,
        lease: &PipeLease,
        entries: PipeEntries,
    ) -> Result<(), WriteError> {
        let conditions = PipeEntries::from([(format!("{LEASES}{pipe}"), json!(lease))]);
        if self.write(conditions, entries).await? {
            Ok(())
        } else {
            Err(WriteError::LeaseLost)
        }
    }

    async fn list(&self, prefixes: &[impl AsRef<str>]) -> Result<PipeEntries, CallError> {
        let prefixes = prefixes.iter();
        let input = ListPipeStateInput {
            prefixes: prefixes.map(|prefix| prefix.as_ref().to_owned()).collect(),
        };
        let listed: ListPipeStateOutput = self
            .kinesis
            .call(Operation::LIST_PIPE_STATE, &input)
            .await?;
        Ok(listed.entries)
    }

    async fn write(
        &self,
        conditions: PipeEntries,
        entries: PipeEntries,
    ) -> Result<bool, CallError> {
        let input = WritePipeStateInput {
            conditions,
            entries,
        };
        let written: WritePipeStateOutput = self
            .kinesis
            .call(Operation::WRITE_PIPE_STATE, &input)
            .await?;
        Ok(written.is_written)
    }
}

#[cfg(test)]
mod tests {
    use serde::Serialize;

    use super::*;
    use crate::files::Plan;
    use crate::targets::ShardWindow;

    /// These values are on disks: they never change.
    const LEASE: &str =
        r#"{"epoch":3,"from":"Latest","generation":1,"owner":"w","start":"2026-01-31T12:00:00Z"}"#;
    const POSITION: &str = r#"{"application":"p","checkpoint":"4959","is_fan_out":false,"key":"000000000000:orders:1766000000:shardId-000000000001","owner":"w","renewal":"4959"}"#;
    const PLAN: &str =
        r#"{"ends":{"shardId-000000000001":"4959"},"name":"20260131T120000Z-0000abcd"}"#;
    const WINDOW: &str = r#"{"position":"4959","start":1766000000000,"state":{"sum":3}}"#;
    const HEALTH: &str = r#"{"blocked":{"SequenceNumber":"4959","ShardId":"shardId-000000000001"},"isReady":false,"lastError":"e","rate":"1/s","state":"stuck","stream":"orders","target":"s3"}"#;

    fn parsed(text: &str) -> Value {
        serde_json::from_str(text).expect("JSON")
    }

    fn assert_versioned<T: DeserializeOwned + Serialize>(golden: &str) {
        let mut stored = parsed(golden);
        let read: T = decode("entry", &stored).expect("version 1");
        assert_eq!(json!(read).to_string(), golden);
        stored["added"] = json!([1]);
        stored["version"] = json!(1);
        assert!(decode::<T>("entry", &stored).is_ok(), "{stored}");
        stored["version"] = json!(2);
        let newer = Unreadable::Version {
            name: "entry".to_owned(),
            found: "2".to_owned(),
        };
        assert_eq!(decode::<T>("entry", &stored).err(), Some(newer));
        for other in [json!({}), json!([]), json!("text")] {
            assert!(decode::<T>("entry", &other).is_err(), "{other}");
        }
    }

    #[test]
    fn entries_have_golden_bytes_and_a_version() {
        assert_versioned::<PipeLease>(LEASE);
        assert_versioned::<ShardPosition>(POSITION);
        assert_versioned::<Plan>(PLAN);
        assert_versioned::<ShardWindow>(WINDOW);
        assert_versioned::<StoredPipeHealth>(HEALTH);
        let builder = PositionBuilder {
            pipe: "p".to_owned(),
            worker: "w".to_owned(),
            stream: "000000000000:orders:1766000000".to_owned(),
        };
        assert_eq!(
            json!(builder.position("shardId-000000000001", "4959")),
            parsed(POSITION)
        );
    }

    #[test]
    fn a_position_of_an_unknown_form_is_rejected() {
        fn assert_checked<T: ProgressEntry>(golden: &str) {
            assert!(decode_progress::<T>("entry", &parsed(golden)).is_ok());
            let error =
                decode_progress::<T>("entry", &parsed(&golden.replace("4959", "49:1"))).err();
            let expected = Unreadable::content("entry", &"\"49:1\" is not a sequence number");
            assert_eq!(error, Some(expected));
        }
        assert_checked::<ShardPosition>(POSITION);
        assert_checked::<Plan>(PLAN);
        assert_checked::<ShardWindow>(WINDOW);
    }
}
