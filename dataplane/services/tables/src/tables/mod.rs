//! Lease tables: the DynamoDB API for leases and other small state.
//!
//! The library `dynoxide` executes requests on a database in memory. `anabranch_state` replicates the items and the
//! definitions of the tables. After a change of the leader, the database is created again from them. So the library
//! decides about new requests only, and another version of it cannot change the past.
//!
//! **Invariants:**
//! * The stored values follow from the DynamoDB API, not from the library.
//! * After each request, the database in memory is what a restart would create from the stored values.
//! * A failure stays within the tables that its request names.

mod condition_size;
mod database;
pub(crate) mod definition;
mod error;
mod item;
mod item_key;
mod key_text;
mod reads;
mod sizes;
mod table_changes;
mod throughput;
mod tokens;
mod update_size;
mod writes;

use std::collections::{BTreeMap, BTreeSet};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::thread;

use anabranch_domain::{AccountId, Region, Timestamp};
use anabranch_shard_api::StateError;
use anabranch_state::{Change, Executed, Values};
use anabranch_wire::dynamodb::TableOperation;
use anabranch_wire::dynamodb::limits::{self, CheckedRequest};
use anabranch_wire::versioned_json::{Unreadable, decode};
use dynoxide::actions::{
    delete_table, describe_table, describe_time_to_live, get_item, list_tables,
    list_tags_of_resource,
};
use serde::Serialize;
use serde_json::json;
use tracing::warn;

use self::database::{Database, run};
use self::definition::{Definition, to_value};
use self::error::{Refusal, parse, to_json};
use self::sizes::Sizes;
use self::table_changes::{deleted, named_table};
use self::tokens::Tokens;
use crate::output::{Output, rejected};
use crate::stored_keys::{self, StoredKey};

/// Dynoxide recurses for each operator of an expression. A request with more operators than this gets a thread with a large
/// stack.
const OPERATORS_ON_ANY_STACK: usize = 32;
/// Enough for the 1,024 operators that fit into an expression, also without optimisation. Only the used part takes memory.
const STACK_BYTES: usize = 32 << 20;

pub(crate) struct Settings {
    /// For the ARNs of the tables.
    pub account: AccountId,
    pub region: Region,
    /// The size limit of a table, in bytes of JSON.
    pub table_bytes_max: u64,
}

/// All tables of an account.
pub(crate) struct Tables {
    settings: Settings,
    database: Database,
    definitions: BTreeMap<String, Definition>,
    sizes: Sizes,
    tokens: Tokens,
    /// Tables that could not be restored. Their stored values stay until `DeleteTable`.
    unreadable: BTreeMap<String, Unreadable>,
}

/// The result of a request. Its changes are in the database in memory, and not yet stored.
type Changed = Result<Output, Refusal>;

impl Tables {
    /// Creates the database in memory from the stored values.
    pub(crate) fn restore(settings: Settings, values: &Values) -> Result<Self, StateError> {
        let mut tables = Self {
            settings,
            database: Database::new().map_err(Refusal::into_state_error)?,
            definitions: BTreeMap::new(),
            sizes: Sizes::of(values),
            tokens: Tokens::of(values),
            unreadable: BTreeMap::new(),
        };
        let stored_names = values
            .keys()
            .filter_map(|key| match stored_keys::parse(key)? {
                StoredKey::Definition { table } | StoredKey::Item { table } => Some(table),
                _ => None,
            });
        let mut names: Vec<_> = stored_names.collect::<BTreeSet<_>>().into_iter().collect();
        // Of two names that differ only in case, only the first can be restored. That is the table with more items.
        names.sort_by_key(|table| std::cmp::Reverse(tables.sizes.get(table).items));
        for table in names {
            tables.load(table, values);
        }
        Ok(tables)
    }

    pub(crate) fn execute(
        &mut self,
        operation: TableOperation,
        body: &[u8],
        values: &Values,
        now: Timestamp,
    ) -> Result<Executed, StateError> {
        match self.run_checked(operation, body, values, now) {
            Ok(output) => {
                self.sizes.add(&output.changes, values);
                Ok(output.into())
            }
            Err(Refusal::Client(body)) => Ok(rejected(body)),
            Err(internal) => Err(internal.into_state_error()),
        }
    }

    pub(crate) fn has_large_items(&self) -> bool {
        self.sizes.has_large_items()
    }

    /// Removes the items whose time to live has ended, and the tokens of old transactions.
    pub(crate) fn expire(&mut self, values: &Values, now: Timestamp) -> Vec<Change> {
        let mut changes = Vec::new();
        for table in self.definitions.keys() {
            if let Err(error) = self.expire_items(table, values, now, &mut changes) {
                let error = error.into_state_error();
                warn!(table, %error, "failed to remove expired items");
            }
        }
        changes.extend(self.tokens.expire(now));
        self.sizes.add(&changes, values);
        changes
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
                // Rolls back any transaction that a panic has left open, which would fail the writes to all tables.
                let _ = self.database.storage.rollback();
                self.unreadable.insert(table.to_owned(), error);
            }
        }
    }

    /// Imports a stored table into the database. `name` is for errors. After an error, the database may have a part of the table.
    fn stored_table(
        &self,
        name: &str,
        table: &str,
        values: &Values,
    ) -> Result<Definition, Unreadable> {
        let failed = |error: Refusal| Unreadable::content(name, &error.into_state_error());
        self.database.remove(table).map_err(failed)?;

        let stored = values
            .get(&stored_keys::definition(table))
            .ok_or_else(|| Unreadable::content(name, &"it has no definition"))?;
        let json =
            serde_json::from_slice(stored).map_err(|error| Unreadable::content(name, &error))?;
        let definition: Definition = decode(name, &json)?;

        let items = stored_keys::with_prefix(values, stored_keys::items(table));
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
        let unwound = if checked.operators <= OPERATORS_ON_ANY_STACK {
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
            unwound.unwrap_or_else(|_| Err(Refusal::Internal("the database failed".to_owned())));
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

    /// An unreadable table can only be deleted.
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
        Ok(Output {
            body: to_json(&output)?,
            changes: deleted(table, values),
        })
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
fn read(output: &impl Serialize) -> Changed {
    Ok(Output::without_changes(to_json(output)?))
}
