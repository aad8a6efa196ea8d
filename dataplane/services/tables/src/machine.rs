//! The state machine of the internal shard. It passes each request to the module that owns its keys.

use anabranch_domain::{AccountId, Region, Timestamp};
use anabranch_shard_api::{StateError, StateRequest};
use anabranch_state::{Change, Executed, Restore, StateMachine, Values};

use crate::fan_out_positions;
use crate::lease_listing::LeaseListing;
use crate::operation::{Operation, SHORT_BYTES_MAX};
use crate::pipe_state::PipeState;
use crate::tables::{Settings, Tables};

/// Restores the tables of an account, and the other state that shares their shard.
#[derive(Debug, Clone)]
pub struct RestoreTables {
    pub account: AccountId,
    pub region: Region,
    /// The size limit of a table, in bytes of JSON.
    pub table_bytes_max: u64,
}

struct Machine {
    tables: Tables,
    pipe_state: PipeState,
    lease_listing: LeaseListing,
}

impl Restore for RestoreTables {
    fn restore(&self, values: &Values) -> Result<Box<dyn StateMachine>, StateError> {
        let Self {
            account,
            region,
            table_bytes_max,
        } = self.clone();
        let settings = Settings {
            account,
            region,
            table_bytes_max,
        };
        Ok(Box::new(Machine {
            tables: Tables::restore(settings, values)?,
            pipe_state: PipeState::of(values),
            lease_listing: LeaseListing::default(),
        }))
    }

    fn is_short(&self, request: &StateRequest) -> bool {
        Operation::from_name(&request.operation).is_some_and(Operation::is_short)
            && request.body.len() <= SHORT_BYTES_MAX
    }
}

impl StateMachine for Machine {
    fn execute(
        &mut self,
        request: &StateRequest,
        values: &Values,
        now: Timestamp,
    ) -> Result<Executed, StateError> {
        let name = &request.operation;
        let Some(operation) = Operation::from_name(name) else {
            return Err(StateError::Failed(format!(
                "unknown table operation {name}"
            )));
        };
        let body = &request.body;
        match operation {
            Operation::Table(operation) => self.tables.execute(operation, body, values, now),
            Operation::PipeState(operation) => Ok(self.pipe_state.execute(operation, body, values)),
            Operation::StorePositions => fan_out_positions::store(body),
            Operation::ListLeases => self.lease_listing.list(values, now),
        }
    }

    fn has_large_values(&self) -> bool {
        self.tables.has_large_items()
    }

    fn expire(&mut self, values: &Values, now: Timestamp) -> Vec<Change> {
        let mut changes = self.tables.expire(values, now);
        changes.extend(fan_out_positions::expire(values, now));
        changes
    }
}
