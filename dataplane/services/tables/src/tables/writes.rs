//! Executes the operations that write items, and deletes the items whose time to live has ended.

use std::collections::HashMap;

use anabranch_domain::Timestamp;
use anabranch_state::{ATOMIC_BYTES_MAX, Change, Values};
use anabranch_wire::dynamodb::TableOperation;
use anabranch_wire::dynamodb::limits::{ITEM_WEIGHT_MAX, InvalidRequest};
use bytes::Bytes;
use dynoxide::Item;
use dynoxide::actions::transact_write_items::{TransactUpdate, TransactWriteItemsRequest};
use dynoxide::actions::{
    batch_write_item, delete_item, put_item, transact_write_items, update_item,
};
use serde::Serialize;

use super::condition_size::{Condition, check_reads};
use super::database::run;
use super::error::{Refusal, parse, to_json};
use super::item::{self, Attribute, StoredItem};
use super::item_key::ItemKey;
use super::sizes::{COPIES_MAX, table_bytes_max};
use super::tokens::Attempt;
use super::update_size::{Update, check_attribute_updates};
use super::{Changed, Tables};
use crate::output::Output;
use crate::stored_keys;

/// The size of an item as JSON. Only numbers with many zeros, such as `1e125`, make 400 KB so large.
const ITEM_JSON_BYTES_MAX: usize = 4 << 20;
/// An item does not expire if its expiration time is further in the past than this
/// (<https://docs.aws.amazon.com/amazondynamodb/latest/developerguide/howitworks-ttl.html>: five years).
const EXPIRED_SECS_MAX: u64 = 5 * 365 * 24 * 60 * 60;
/// The most items that one round expires, in all tables. Requests wait meanwhile.
const EXPIRED_ITEMS_MAX: usize = 20_000;

impl Tables {
    pub(super) fn write_items(
        &mut self,
        operation: TableOperation,
        body: &[u8],
        values: &Values,
        now: Timestamp,
    ) -> Changed {
        let storage = &self.database.storage;
        let check_condition =
            |expression: &Option<String>, names: &Option<HashMap<_, _>>, key: Option<&ItemKey>| {
                let condition = Condition::new(expression.as_deref(), names.as_ref());
                check_reads(reads(&condition, key, values)?)
            };
        match operation {
            TableOperation::PutItem => {
                let request: put_item::PutItemRequest = parse(body)?;
                let key = self.key(&request.table_name, &request.item);
                check_condition(
                    &request.condition_expression,
                    &request.expression_attribute_names,
                    key.as_ref(),
                )?;
                self.store(
                    &run(put_item::execute(storage, request))?,
                    vec![key],
                    values,
                )
            }
            TableOperation::UpdateItem => {
                let request: update_item::UpdateItemRequest = parse(body)?;
                let key = self.key(&request.table_name, &request.key);
                check_condition(
                    &request.condition_expression,
                    &request.expression_attribute_names,
                    key.as_ref(),
                )?;
                check_update(&request, &stored_item(key.as_ref(), values)?)?;
                let is_new = key
                    .as_ref()
                    .is_some_and(|key| !values.contains_key(&key.stored));
                let returned = request.return_values.as_deref().unwrap_or_default();
                let returns_old_item = returned.eq_ignore_ascii_case("ALL_OLD");
                let mut updated = run(update_item::execute(storage, request))?;
                // The library returns the key of a new item as its old attributes.
                if is_new && returns_old_item {
                    updated.attributes = None;
                }
                self.store(&updated, vec![key], values)
            }
            TableOperation::DeleteItem => {
                let request: delete_item::DeleteItemRequest = parse(body)?;
                let key = self.key(&request.table_name, &request.key);
                check_condition(
                    &request.condition_expression,
                    &request.expression_attribute_names,
                    key.as_ref(),
                )?;
                self.store(
                    &run(delete_item::execute(storage, request))?,
                    vec![key],
                    values,
                )
            }
            TableOperation::BatchWriteItem => {
                let request: batch_write_item::BatchWriteItemRequest = parse(body)?;
                let mut keys = Vec::new();
                for (table, writes) in &request.request_items {
                    for write in writes {
                        let put = write.put_request.as_ref().map(|put| &put.item);
                        let deleted = write.delete_request.as_ref().map(|delete| &delete.key);
                        keys.extend(put.or(deleted).map(|item| self.key(table, item)));
                    }
                }
                self.store(
                    &run(batch_write_item::execute(storage, request))?,
                    keys,
                    values,
                )
            }
            _ => self.transact(parse(body)?, values, now),
        }
    }

    /// `None` if the table or the key is invalid.
    pub(super) fn key(&self, table: &str, item: &Item) -> Option<ItemKey> {
        ItemKey::of_item(table, self.definitions.get(table)?, item)
    }

    fn transact(
        &mut self,
        request: TransactWriteItemsRequest,
        values: &Values,
        now: Timestamp,
    ) -> Changed {
        let actions = &request.transact_items;
        let token = request.client_request_token.as_deref();
        let attempt = token
            .map(|token| Attempt::new(token, actions, now))
            .transpose()?;
        if let Some(attempt) = &attempt
            && let Some(output) = self.tokens.earlier_output(attempt, values)?
        {
            return Ok(Output::without_changes(output));
        }

        let mut written = Vec::new();
        let mut checked = Vec::new();
        for action in actions {
            if let Some(put) = &action.put {
                written.push(self.key(&put.table_name, &put.item));
            }
            if let Some(update) = &action.update {
                written.push(self.key(&update.table_name, &update.key));
            }
            if let Some(delete) = &action.delete {
                written.push(self.key(&delete.table_name, &delete.key));
            }
            if let Some(check) = &action.condition_check {
                checked.push(self.key(&check.table_name, &check.key));
            }
        }
        super::reads::check_transaction(written.iter().chain(&checked).flatten(), values)?;
        self.check_transacted_conditions(&request, values)?;
        let updates = actions.iter().filter_map(|action| action.update.as_ref());
        self.check_transacted_updates(updates, values)?;

        let transacted = run(transact_write_items::execute(
            &self.database.storage,
            request,
        ))?;
        let mut output = self.store(&transacted, written, values)?;
        if let Some(attempt) = attempt {
            let token = self.tokens.add(attempt, &output.body, values)?;
            output.changes.push(token);
        }
        Ok(output)
    }

    fn check_transacted_conditions(
        &self,
        request: &TransactWriteItemsRequest,
        values: &Values,
    ) -> Result<(), Refusal> {
        let mut all = 0;
        let mut add = |table: &str, key: &Item, expression: Option<&str>, names: &Option<_>| {
            let condition = Condition::new(expression, names.as_ref());
            all += reads(&condition, self.key(table, key).as_ref(), values)?;
            check_reads(all)
        };
        for action in &request.transact_items {
            if let Some(put) = &action.put {
                let expression = put.condition_expression.as_deref();
                add(
                    &put.table_name,
                    &put.item,
                    expression,
                    &put.expression_attribute_names,
                )?;
            }
            if let Some(update) = &action.update {
                let expression = update.condition_expression.as_deref();
                add(
                    &update.table_name,
                    &update.key,
                    expression,
                    &update.expression_attribute_names,
                )?;
            }
            if let Some(delete) = &action.delete {
                let expression = delete.condition_expression.as_deref();
                add(
                    &delete.table_name,
                    &delete.key,
                    expression,
                    &delete.expression_attribute_names,
                )?;
            }
            if let Some(check) = &action.condition_check {
                let expression = Some(check.condition_expression.as_str());
                add(
                    &check.table_name,
                    &check.key,
                    expression,
                    &check.expression_attribute_names,
                )?;
            }
        }
        Ok(())
    }

    fn check_transacted_updates<'a>(
        &self,
        updates: impl Iterator<Item = &'a TransactUpdate>,
        values: &Values,
    ) -> Result<(), Refusal> {
        for request in updates {
            let key = self.key(&request.table_name, &request.key);
            let item = stored_item(key.as_ref(), values)?;
            let update = Update::new(
                &request.update_expression,
                request.expression_attribute_names.as_ref(),
                request.expression_attribute_values.as_ref(),
                &item,
            )?;
            update.check()?;
            // The library checks this only outside transactions.
            if let Some(name) = update
                .targets()
                .find(|name| request.key.contains_key(*name))
            {
                return Err(Refusal::invalid(&format!(
                    "One or more parameter values were invalid: Cannot update attribute {name}. This attribute is part of the key"
                )));
            }
        }
        Ok(())
    }

    /// Turns the items that the database has written into changes. Undoes the writes if they exceed a limit.
    fn store(
        &self,
        output: &impl Serialize,
        keys: Vec<Option<ItemKey>>,
        values: &Values,
    ) -> Changed {
        let keys = keys
            .into_iter()
            .collect::<Option<Vec<_>>>()
            .ok_or_else(|| Refusal::Internal("a written item has no key".to_owned()))?;
        match self.changes(&keys, values) {
            Ok(changes) => Ok(Output {
                body: to_json(output)?,
                changes,
            }),
            Err(refusal) => {
                // An error here leaves the writes in place, so it must lead to a reload.
                self.undo(&keys, values).map_err(Refusal::into_internal)?;
                Err(refusal)
            }
        }
    }

    fn changes(&self, keys: &[ItemKey], values: &Values) -> Result<Vec<Change>, Refusal> {
        // Leaves room for the token of a transaction.
        let mut room = ATOMIC_BYTES_MAX - (1 << 20);
        let mut changes = Vec::new();
        for key in keys {
            let change = Change {
                key: key.stored.clone(),
                value: self.written_item(key, values)?,
            };
            room = room.checked_sub(change.stored_len()).ok_or_else(|| {
                Refusal::invalid("The items that a request writes may have 15 MiB as JSON")
            })?;
            changes.push(change);
        }
        let indexes = |table: &str| self.definitions[table].index_count();
        let limit = |table: &str| table_bytes_max(self.settings.table_bytes_max, indexes(table));
        match self.sizes.overfull(&changes, values, limit) {
            Some(table) => Err(self.too_large(&table, indexes(&table))),
            None => Ok(changes),
        }
    }

    pub(super) fn too_large(&self, table: &str, indexes: usize) -> Refusal {
        let bytes = table_bytes_max(self.settings.table_bytes_max, indexes);
        let limit = if indexes < COPIES_MAX {
            format!("{} MiB", bytes >> 20)
        } else {
            format!("{} KiB with {indexes} indexes", bytes >> 10)
        };
        let message = format!(
            "Table {table} is limited to {limit}. Anabranch keeps leases and other small state of stream applications. \
             Store application data in a DynamoDB table: set AWS_ENDPOINT_URL_DYNAMODB for that client."
        );
        Refusal::new("LimitExceededException", &message)
    }

    /// The stored form of an item as it is now in the database.
    fn written_item(&self, key: &ItemKey, values: &Values) -> Result<Option<Bytes>, Refusal> {
        let Some(json) = self.database.get(key)? else {
            return Ok(None);
        };
        // A stored item above the limit may stay as large as it is.
        let has_grown = json.len() > values.get(&key.stored).map_or(0, Bytes::len);
        if has_grown && json.len() > ITEM_JSON_BYTES_MAX {
            return Err(Refusal::invalid(
                "An item may have 4 MiB as JSON, with all zeros of its numbers",
            ));
        }
        let item = item::decode(json.as_bytes())?;
        let is_too_heavy = |item: &StoredItem| item::size(item, 1).weight > ITEM_WEIGHT_MAX;
        if has_grown && is_too_heavy(&item) && !is_too_heavy(&stored_item(Some(key), values)?) {
            return Err(InvalidRequest::item_weight().into());
        }
        let violated = self.definitions[&key.table].violated_indexes(&item);
        self.database.leave_out(key, &violated)?;
        to_json(&item).map(Some)
    }

    fn undo(&self, keys: &[ItemKey], values: &Values) -> Result<(), Refusal> {
        for key in keys {
            self.database.delete(key)?;
            let before = values.get_key_value(&key.stored);
            let definition = &self.definitions[&key.table];
            self.database.import(&key.table, definition, before)?;
        }
        Ok(())
    }

    /// Deletes expired items of a table, and adds them to `changes`.
    pub(super) fn expire_items(
        &self,
        table: &str,
        values: &Values,
        now: Timestamp,
        changes: &mut Vec<Change>,
    ) -> Result<(), Refusal> {
        let definition = &self.definitions[table];
        let Some(attribute) = &definition.time_to_live else {
            return Ok(());
        };
        let expired = now.as_secs().saturating_sub(EXPIRED_SECS_MAX)..=now.as_secs();
        for (stored, value) in stored_keys::with_prefix(values, stored_keys::items(table)) {
            if changes.len() >= EXPIRED_ITEMS_MAX {
                break;
            }
            // A stored number has no exponent.
            let secs = match item::decode(value)?.get(attribute) {
                Some(Attribute::Number(secs)) => {
                    secs.split('.').next().and_then(|whole| whole.parse().ok())
                }
                _ => None,
            };
            if secs.is_some_and(|secs: u64| expired.contains(&secs))
                && let Some(key) = ItemKey::of_stored(table, definition, stored)
            {
                self.database.delete(&key)?;
                changes.push(Change {
                    key: stored.clone(),
                    value: None,
                });
            }
        }
        Ok(())
    }
}

/// The stored item with this key. Empty if there is none.
fn stored_item(key: Option<&ItemKey>, values: &Values) -> Result<StoredItem, Refusal> {
    let stored = key.and_then(|key| values.get(&key.stored));
    stored.map_or_else(|| Ok(StoredItem::new()), |stored| item::decode(stored))
}

fn reads(
    condition: &Condition<'_>,
    key: Option<&ItemKey>,
    values: &Values,
) -> Result<usize, Refusal> {
    let stored = key.and_then(|key| values.get(&key.stored));
    stored.map_or(Ok(0), |stored| condition.reads(stored))
}

fn check_update(
    request: &update_item::UpdateItemRequest,
    item: &StoredItem,
) -> Result<(), Refusal> {
    if let Some(expression) = &request.update_expression {
        let names = request.expression_attribute_names.as_ref();
        let operands = request.expression_attribute_values.as_ref();
        return Update::new(expression, names, operands, item)?.check();
    }
    let updates = request
        .attribute_updates
        .iter()
        .flatten()
        .filter(|(_, update)| update.action != "PUT");
    let operands = updates.filter_map(|(name, update)| Some((name, update.value.as_ref()?)));
    check_attribute_updates(operands, item)
}
