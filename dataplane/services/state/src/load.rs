//! Reads the values of a state from its log.

use anabranch_domain::Timestamp;
use anabranch_shard_api::{ReadError, StateError};

use crate::log::StateLog;
use crate::log_index::LogIndex;
use crate::machine::{Change, Values};
use crate::record::{InvalidRecord, Stored};

#[derive(Default)]
pub(crate) struct StoredState {
    pub values: Values,
    pub index: LogIndex,
    /// The ordinal of the next record.
    pub next_ordinal: u64,
}

/// Consecutive records with one arrival time, which count as one append.
struct AppendedRun {
    first_ordinal: u64,
    arrival: Timestamp,
    bytes: u64,
}

impl AppendedRun {
    fn add_to(self, index: &mut LogIndex) {
        index.appended(self.first_ordinal, self.arrival, self.bytes);
    }
}

/// A record that this release cannot decode.
struct UnknownRecord {
    ordinal: u64,
    error: InvalidRecord,
    /// The latest arrival time of all records up to this one.
    latest_arrival: Timestamp,
}

/// Reads the whole log.
///
/// # Errors
/// The log cannot be read, or has an unknown record. That record may have changed any key, so nothing can be read, and an
/// append could let it be trimmed. An unknown record that only waits to be trimmed is skipped with all records before it.
pub(crate) async fn read_log(log: &dyn StateLog) -> Result<StoredState, StateError> {
    let mut state = StoredState::default();
    let mut latest_arrival = Timestamp::EPOCH;
    let mut needed_since = Timestamp::EPOCH;
    let mut unknown = None;
    loop {
        let batch = log.read(state.next_ordinal).await?;
        let mut run: Option<AppendedRun> = None;
        for record in batch.records() {
            let record = record.map_err(ReadError::from)?;
            if record.ordinal != state.next_ordinal {
                // The log was trimmed since the last read. The skipped records may have deleted keys, and no value from before
                // them is needed.
                state = StoredState::default();
                run = None;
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
                    unknown = Some(UnknownRecord {
                        ordinal: record.ordinal,
                        error,
                        latest_arrival,
                    });
                    state = StoredState::default();
                    run = None;
                    needed_since = Timestamp::EPOCH;
                    continue;
                }
            }

            if let Some(ended) = run.take_if(|current| current.arrival != record.arrival) {
                ended.add_to(&mut state.index);
            }
            let current = run.get_or_insert(AppendedRun {
                first_ordinal: record.ordinal,
                arrival: record.arrival,
                bytes: 0,
            });
            current.bytes += bytes;
        }
        if let Some(last) = run {
            last.add_to(&mut state.index);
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
        Some(UnknownRecord {
            ordinal,
            error,
            latest_arrival,
        }) if latest_arrival >= needed_since => Err(StateError::Failed(format!(
            "record {ordinal} of the state log {error}: start the release that wrote it"
        ))),
        _ => Ok(state),
    }
}
