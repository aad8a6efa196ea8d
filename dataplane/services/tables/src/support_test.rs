//! The tables with their stored values, without a log.

use anabranch_domain::Timestamp;
use anabranch_shard_api::StateRequest;
use anabranch_state::{Change, Restore as _, StateMachine, Values};
use bytes::Bytes;
use serde_json::Value;

use crate::RestoreTables;

pub(crate) struct State {
    machine: Box<dyn StateMachine>,
    table_bytes_max: u64,
    pub values: Values,
    pub now_secs: u64,
}

impl State {
    pub(crate) fn new(table_bytes_max: u64) -> Self {
        Self::of(Values::new(), table_bytes_max, 1_766_000_001)
    }

    pub(crate) fn restored(stored: &[(&[u8], &str)]) -> Self {
        let copy = Bytes::copy_from_slice;
        let values = stored
            .iter()
            .map(|(key, value)| (copy(key), copy(value.as_bytes())));
        Self::of(values.collect(), 1 << 20, 1_766_000_001)
    }

    pub(crate) fn restarted(&self) -> Self {
        Self::of(self.values.clone(), self.table_bytes_max, self.now_secs)
    }

    fn of(values: Values, table_bytes_max: u64, now_secs: u64) -> Self {
        let tables = RestoreTables {
            account: "000000000000".parse().expect("an account"),
            region: "us-east-1".parse().expect("a region"),
            table_bytes_max,
        };
        Self {
            machine: tables.restore(&values).expect("restored"),
            table_bytes_max,
            values,
            now_secs,
        }
    }

    pub(crate) fn call(&mut self, operation: &str, body: &Value) -> Result<Value, String> {
        self.send(operation, body.to_string().as_bytes())
    }

    /// The output, or the error.
    pub(crate) fn send(&mut self, operation: &str, body: &[u8]) -> Result<Value, String> {
        let request = StateRequest {
            operation: operation.to_owned(),
            body: Bytes::copy_from_slice(body),
        };
        let now = Timestamp::from_secs(self.now_secs);
        let executed = self.machine.execute(&request, &self.values, now);
        let executed = executed.unwrap_or_else(|error| panic!("{operation}: {error}"));
        self.apply(executed.changes);
        let body = executed.response.body;
        if executed.response.is_ok {
            Ok(serde_json::from_slice(&body).unwrap_or_default())
        } else {
            Err(String::from_utf8_lossy(&body).into_owned())
        }
    }

    #[track_caller]
    pub(crate) fn ok(&mut self, operation: &str, body: &Value) -> Value {
        self.call(operation, body).expect(operation)
    }

    /// Checks that the request fails with an error that contains `text`, and stores nothing.
    #[track_caller]
    pub(crate) fn rejects(&mut self, operation: &str, body: &Value, text: &str) {
        let before = self.values.clone();
        let error = self.call(operation, body).expect_err(text);
        assert!(error.contains(text), "{error}");
        assert!(self.values == before, "{operation} has stored something");
    }

    /// Lets time pass, and removes what has expired.
    pub(crate) fn wait(&mut self, secs: u64) {
        self.now_secs += secs;
        let now = Timestamp::from_secs(self.now_secs);
        let expired = self.machine.expire(&self.values, now);
        self.apply(expired);
    }

    fn apply(&mut self, changes: Vec<Change>) {
        for Change { key, value } in changes {
            match value {
                Some(value) => self.values.insert(key, value),
                None => self.values.remove(&key),
            };
        }
    }
}
