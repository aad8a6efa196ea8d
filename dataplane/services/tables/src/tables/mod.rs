//! Executes requests on all tables of an account. A failure stays within the tables that its request names.

use std::collections::{BTreeMap, BTreeSet};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::thread;

use anabranch_consumers::{LIST_LEASES, STORE_POSITIONS};
use anabranch_domain::{AccountId, Region, Timestamp};
use anabranch_shard_api::{StateError, StateRequest, StateResponse};
use anabranch_state::{Change, Executed, Restore, StateMachine, Values};
use anabranch_wire::dynamodb::TableOperation;
use anabranch_wire::dynamodb::limits::{self, CheckedRequest};
use anabranch_wire::pipe_state::{LIST_PIPE_STATE, UPDATE_PIPE, WRITE_PIPE_STATE};
use anabranch_wire::versioned_json::{Unreadable, decode};
use bytes::Bytes;
use dynoxide::actions::{
    delete_table, describe_table, describe_time_to_live, get_item, list_tables,
    list_tags_of_resource,
};
use serde::Serialize;
use serde_json::json;
use tracing::warn;

use crate::database::{Database, run};
use crate::definition::{Definition, to_value};
use crate::error::{Refusal, parse, to_json};
use crate::renewals::Renewals;
use crate::sizes::Sizes;
use crate::stored_keys::{self, StoredKey};
use crate::table_changes::{deleted, named_table};
use crate::tokens::Tokens;
use crate::{pipe_state, positions};

/// A larger request moves to a blocking thread.
pub(crate) const SHORT_BYTES_MAX: usize = 16 << 10;
/// The library needs stack for each operator of an expression. A request with more gets a thread of its own.
const OPERATORS_ON_ANY_STACK: usize = 32;
/// Enough for the 1,024 operators that fit into an expression, also without optimisation. Only the used part takes memory.
const STACK_BYTES: usize = 32 << 20;

/// Restores the tables of an account.
#[derive(Debug, Clone)]
pub struct RestoreTables {
    pub account: AccountId,
    pub region: Region,
    /// The size limit of a table, in bytes of JSON.
    pub table_bytes_max: u64,
}

pub(crate) struct Tables {
    pub settings: RestoreTables,
    pub database: Database,
    pub definitions: BTreeMap<String, Definition>,
    pub sizes: Sizes,
    pub tokens: Tokens,
    renewals: Renewals,
    /// Tables that could not be restored. Their stored values stay until `DeleteTable`.
    unreadable: BTreeMap<String, Unreadable>,
}

/// The output of a request, and its changes: in the database in memory and not yet stored.
pub(crate) type Changed = Result<(Bytes, Vec<Change>), Refusal>;

impl Restore for RestoreTables {
    fn restore(&self, values: &Values) -> Result<Box<dyn StateMachine>, StateError> {
        let tables = Tables::restore(self.clone(), values);
        Ok(Box::new(tables.map_err(Refusal::into_state_error)?))
    }

    fn is_short(&self, request: &StateRequest) -> bool {
        let operation = TableOperation::from_name(&request.operation);
        let has_one_item = operation.is_some_and(TableOperation::has_one_item);
        (has_one_item || request.operation == WRITE_PIPE_STATE)
            && request.body.len() <= SHORT_BYTES_MAX
    }
}

impl StateMachine for Tables {
    fn execute(
        &mut self,
        request: &StateRequest,
        values: &Values,
        now: Timestamp,
    ) -> Result<Executed, StateError> {
        let body = &request.body;
        let executed = match request.operation.as_str() {
            LIST_LEASES => positions::leases(values, &mut self.renewals, now),
            STORE_POSITIONS => positions::store(body),
            LIST_PIPE_STATE => Ok(pipe_state::list(body, values)),
            WRITE_PIPE_STATE => Ok(pipe_state::write(body, values, &self.sizes)),
            UPDATE_PIPE => Ok(pipe_state::update(body, values)),
            name => {
                let unknown = || StateError::Failed(format!("unknown table operation {name}"));
                let operation = TableOperation::from_name(name).ok_or_else(unknown)?;
                let (is_ok, body, changes) = match self.run_checked(operation, body, values, now) {
                    Ok((body, changes)) => (true, body, changes),
                    Err(Refusal::Client(body)) => (false, body, Vec::new()),
                    Err(internal) => return Err(internal.into_state_error()),
                };
                let response = StateResponse { is_ok, body };
                Ok(Executed { response, changes })
            }
        }?;
        self.sizes.add(&executed.changes, values);
        Ok(executed)
    }

    fn has_large_values(&self) -> bool {
        self.sizes.has_large_items()
    }

    fn expire(&mut self, values: &Values, now: Timestamp) -> Vec<Change> {
        let mut changes = Vec::new();
        for table in self.definitions.keys() {
            if let Err(error) = self.expire_items(table, values, now, &mut changes) {
                let error = error.into_state_error();
                warn!(table, %error, "failed to remove expired items");
            }
        }
        changes.extend(self.tokens.expire(now));
        changes.extend(positions::expire(values, now));
        self.sizes.add(&changes, values);
        changes
    }
}

impl Tables {
    fn restore(settings: RestoreTables, values: &Values) -> Result<Self, Refusal> {
        let mut tables = Self {
            settings,
            database: Database::new()?,
            definitions: BTreeMap::new(),
            sizes: Sizes::of(values),
            tokens: Tokens::of(values),
            renewals: Renewals::default(),
            unreadable: BTreeMap::new(),
        };
        let names = values
            .keys()
            .filter_map(|key| match stored_keys::parse(key)? {
                StoredKey::Definition { table } | StoredKey::Item { table } => Some(table),
                _ => None,
            });
        let mut names: Vec<_> = names.collect::<BTreeSet<_>>().into_iter().collect();
        // Of two names that differ only in case, only the first can be restored.
        names.sort_by_key(|table| std::cmp::Reverse(tables.sizes.get(table).items));
        for table in names {
            tables.load(table, values);
        }
        Ok(tables)
    }

    /// Replaces a table in memory with its stored values.
    fn load(&mut self, table: &str, values: &Values) {
        self.definitions.remove(table);
        let name = format!("the table {table}");
        let loaded = catch_unwind(AssertUnwindSafe(|| self.stored_table(&name, table, values)));
        match loaded.unwrap_or_else(|_| Err(Unreadable::content(&name, &"the database failed"))) {
            Ok(definition) => drop(self.definitions.insert(table.to_owned(), definition)),
            Err(error) => {
                warn!(table, %error, "table not restored");
                // A panic has left its transaction open, which would fail the writes to all tables.
                let _ = self.database.storage.rollback();
                self.unreadable.insert(table.to_owned(), error);
            }
        }
    }

    /// After an error, the database may have a part of it.
    fn stored_table(
        &self,
        name: &str,
        table: &str,
        values: &Values,
    ) -> Result<Definition, Unreadable> {
        let failed = |error: Refusal| Unreadable::content(name, &error.into_state_error());
        self.database.remove(table).map_err(failed)?;
        let items = stored_keys::with_prefix(values, stored_keys::items(table));
        let definition = values.get(&stored_keys::definition(table));
        let definition =
            definition.ok_or_else(|| Unreadable::content(name, &"it has no definition"))?;
        let definition = serde_json::from_slice(definition);
        let definition = definition.map_err(|error| Unreadable::content(name, &error))?;
        let definition: Definition = decode(name, &definition)?;
        self.database.create(table, &definition).map_err(failed)?;
        let imported = self.database.import(table, &definition, items);
        imported.map_err(failed)?;
        Ok(definition)
    }

    /// Runs a request that is within the limits. If the database fails or panics, it may have a part of the changes, so the
    /// tables of the request are loaded again.
    fn run_checked(
        &mut self,
        operation: TableOperation,
        body: &[u8],
        values: &Values,
        now: Timestamp,
    ) -> Changed {
        let checked = limits::check(operation, body)?;
        let mut tables = checked.tables.iter();
        if let Some(table) = tables.find(|table| self.unreadable.contains_key(*table)) {
            return self.run_on_unreadable(operation, table, body, values);
        }
        let execute = || self.run(operation, body, &checked, values, now);
        let changed = if checked.operators <= OPERATORS_ON_ANY_STACK {
            catch_unwind(AssertUnwindSafe(execute))
        } else {
            thread::scope(|scope| {
                let thread = thread::Builder::new().stack_size(STACK_BYTES);
                thread
                    .spawn_scoped(scope, execute)
                    .map(thread::ScopedJoinHandle::join)
            })
            .map_err(|error| Refusal::Internal(format!("failed to start a thread: {error}")))?
        };
        let changed =
            changed.unwrap_or_else(|_| Err(Refusal::Internal("the database failed".to_owned())));
        if let Err(Refusal::Internal(error)) = &changed {
            warn!(
                operation = operation.name(),
                error, "table request failed, loading its tables again"
            );
            for table in &checked.tables {
                if self.definitions.contains_key(table) {
                    self.load(table, values);
                } else if let Err(error) = self.database.remove(table) {
                    let error = error.into_state_error();
                    warn!(table, %error, "failed to remove a table that was not created");
                }
            }
        }
        changed
    }

    fn run_on_unreadable(
        &mut self,
        operation: TableOperation,
        table: &str,
        body: &[u8],
        values: &Values,
    ) -> Changed {
        if operation != TableOperation::DeleteTable
            || named_table(operation, &parse(body)?) != table
        {
            let message = format!("{}, or delete the table", self.unreadable[table]);
            return Err(Refusal::invalid(&message));
        }
        // The database has the table if its definition was readable, and then enforces its deletion protection.
        let Database {
            storage,
            vector_indexes,
        } = &self.database;
        if storage.table_exists(table)? {
            run(delete_table::execute(storage, parse(body)?, vector_indexes))?;
        }
        self.unreadable.remove(table);
        let output =
            json!({ "TableDescription": { "TableName": table, "TableStatus": "DELETING" } });
        Ok((to_json(&output)?, deleted(table, values)))
    }

    fn run(
        &mut self,
        operation: TableOperation,
        body: &[u8],
        checked: &CheckedRequest,
        values: &Values,
        now: Timestamp,
    ) -> Changed {
        use TableOperation as Op;
        let Database {
            storage,
            vector_indexes,
        } = &self.database;
        match operation {
            Op::GetItem => read(&run(get_item::execute(storage, parse(body)?))?),
            Op::BatchGetItem => self.batch_get(body, values),
            Op::TransactGetItems => self.transact_get(body, values),
            Op::Query => self.query(body, checked, values),
            Op::Scan => self.scan(body, checked, values),
            Op::ListTables => read(&run(list_tables::execute(storage, parse(body)?))?),
            Op::ListTagsOfResource => {
                read(&run(list_tags_of_resource::execute(storage, parse(body)?))?)
            }
            Op::DescribeTimeToLive => {
                read(&run(describe_time_to_live::execute(storage, parse(body)?))?)
            }
            Op::DescribeTable => {
                let described = run(describe_table::execute(
                    storage,
                    parse(body)?,
                    vector_indexes,
                ))?;
                read(&self.with_identity(to_value(&described)?))
            }
            Op::DescribeContinuousBackups => {
                read(&self.continuous_backups(&named_table(operation, &parse(body)?))?)
            }
            Op::PutItem
            | Op::UpdateItem
            | Op::DeleteItem
            | Op::BatchWriteItem
            | Op::TransactWriteItems => self.write_items(operation, body, values, now),
            Op::CreateTable
            | Op::UpdateTable
            | Op::DeleteTable
            | Op::UpdateTimeToLive
            | Op::TagResource
            | Op::UntagResource
            | Op::UpdateContinuousBackups => self.change_table(operation, body, values),
        }
    }
}

/// The output of a request that changes nothing.
pub(crate) fn read(output: &impl Serialize) -> Changed {
    Ok((to_json(output)?, Vec::new()))
}
