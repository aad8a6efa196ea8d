//! Reads the values of a state from its log.

use anabranch_domain::Timestamp;
use anabranch_shard_api::{ReadError, StateError};

use crate::log::StateLog;
use crate::log_index::LogIndex;
use crate::machine::{Change, Values};
use crate::record::Stored;

#[derive(Default)]
pub(crate) struct StoredState {
    pub values: Values,
    pub index: LogIndex,
    /// The ordinal of the next record.
    pub next_ordinal: u64,
}

/// Reads the whole log.
///
/// # Errors
/// Also if a record is unknown. It may have changed any key, so nothing can be read, and an append could let it be trimmed. An
/// unknown record that only waits to be trimmed is skipped with all records before it.
pub(crate) async fn read_log(log: &dyn StateLog) -> Result<StoredState, StateError> {
    let mut state = StoredState::default();
    let mut latest_arrival = Timestamp::EPOCH;
    let mut needed_since = Timestamp::EPOCH;
    let mut unknown = None;
    loop {
        let batch = log.read(state.next_ordinal).await?;
        let mut appended = None;
        for record in batch.records() {
            let record = record.map_err(ReadError::from)?;
            if record.ordinal != state.next_ordinal {
                // The log was trimmed since the last read. The skipped records may have deleted keys, and no value from before
                // them is needed.
                state = StoredState::default();
                appended = None;
            }
            let bytes = record.data.len() as u64;
            state.next_ordinal = record.ordinal + 1;
            latest_arrival = latest_arrival.max(record.arrival);
            match Stored::decode(record.data) {
                Ok(Stored::Change(Change { key, value: None })) => {
                    state.index.delete(&key);
                    state.values.remove(&key);
                }
                Ok(Stored::Change(Change {
                    key,
                    value: Some(value),
                })) => {
                    state.index.set(record.ordinal, &key, bytes);
                    state.values.insert(key, value);
                }
                Ok(Stored::NeededSince(since)) => needed_since = since,
                Err(error) => {
                    unknown = Some((record.ordinal, error, latest_arrival));
                    state = StoredState::default();
                    appended = None;
                    needed_since = Timestamp::EPOCH;
                    continue;
                }
            }
            let (first, arrival, total) =
                appended.get_or_insert((record.ordinal, record.arrival, 0));
            if *arrival == record.arrival {
                *total += bytes;
            } else {
                state.index.appended(*first, *arrival, *total);
                appended = Some((record.ordinal, record.arrival, bytes));
            }
        }
        if let Some((first, arrival, total)) = appended {
            state.index.appended(first, arrival, total);
        }
        if batch.next.ordinal != state.next_ordinal {
            state = StoredState::default();
        }
        state.next_ordinal = batch.next.ordinal;
        if batch.is_at_end() && log.confirm().await? == state.next_ordinal {
            break;
        }
    }
    match unknown {
        Some((ordinal, error, arrival)) if arrival >= needed_since => Err(StateError::Failed(
            format!("record {ordinal} of the state log {error}: start the release that wrote it"),
        )),
        _ => Ok(state),
    }
}
