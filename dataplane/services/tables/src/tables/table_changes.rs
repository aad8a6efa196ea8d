//! Operations that create, change, describe and delete tables.

use anabranch_state::{Change, Values};
use anabranch_wire::dynamodb::{TableOperation, table_name};
use dynoxide::actions::{
    create_table, delete_table, tag_resource, untag_resource, update_table, update_time_to_live,
};
use dynoxide::types::SseSpecification;
use serde_json::{Value, json};

use super::database::run;
use super::definition::{GLOBAL_INDEXES, LOCAL_INDEXES, elements, index_name, request, to_value};
use super::error::{Refusal, parse, to_json};
use super::item_key::ItemKey;
use super::sizes::{COPIES_MAX, table_bytes_max};
use super::{Changed, Settings, Tables};
use super::{item, throughput};
use crate::output::Output;
use crate::stored_keys;

/// The placeholder region and account in the ARNs that dynoxide returns.
const LIBRARY_ACCOUNT: &str = ":dynoxide:000000000000:";
/// DynamoDB's default quotas.
const TABLES_MAX: usize = 2500;
const GLOBAL_INDEXES_MAX: usize = 20;
/// The members of `UpdateTable` that the library ignores.
const OWN_SETTINGS: [&str; 2] = ["SSESpecification", "WarmThroughput"];

impl Tables {
    pub(super) fn change_table(
        &mut self,
        operation: TableOperation,
        body: &[u8],
        values: &Values,
    ) -> Changed {
        use TableOperation as Op;
        let document: Value = parse(body)?;
        let table = named_table(operation, &document);
        let mut output = self.run_table_change(operation, &table, body, &document)?;
        if operation == Op::DeleteTable {
            let output = self.with_identity(output);
            self.definitions.remove(&table);
            return Ok(Output {
                body: to_json(&output)?,
                changes: deleted(&table, values),
            });
        }
        // The database has changed. After an error, the table must be loaded again.
        let change = self
            .redefine(operation, &table, &document, values)
            .map_err(Refusal::into_internal)?;
        if operation == Op::UpdateContinuousBackups {
            output = self.continuous_backups(&table)?;
        } else if output.is_null() {
            output = json!({ "TableDescription": self.database.describe(&table)? });
        }
        Ok(Output {
            body: to_json(&self.with_identity(output))?,
            changes: vec![change],
        })
    }

    /// Returns the library's output, or null if it has no part in the change.
    fn run_table_change(
        &self,
        operation: TableOperation,
        table: &str,
        body: &[u8],
        document: &Value,
    ) -> Result<Value, Refusal> {
        use TableOperation as Op;
        let storage = &self.database.storage;
        let vectors = &self.database.vector_indexes;
        match operation {
            Op::CreateTable => {
                let request = parse(body)?;
                self.check_settings(table, document)?;
                if self.definitions.contains_key(table) {
                    return to_value(&run(create_table::execute(storage, request))?);
                }
                self.check_new_table(table)?;
                let created = run(create_table::execute(storage, request));
                if created.is_err() {
                    // The library checks the tags after it has created the table.
                    self.database.remove(table)?;
                }
                to_value(&created?)
            }
            Op::UpdateTable => {
                let request = parse(body)?;
                self.check_settings(table, document)?;
                let members: Vec<_> = document
                    .as_object()
                    .into_iter()
                    .flatten()
                    .filter(|(name, _)| *name != "TableName")
                    .collect();
                let is_own = |(name, _): &(&String, _)| OWN_SETTINGS.contains(&name.as_str());
                if !members.is_empty() && members.iter().all(is_own) {
                    return self.database.describe(table).map(|_| Value::Null);
                }
                to_value(&run(update_table::execute(storage, request, vectors))?)
            }
            Op::DeleteTable => {
                to_value(&run(delete_table::execute(storage, parse(body)?, vectors))?)
            }
            Op::UpdateTimeToLive => {
                to_value(&run(update_time_to_live::execute(storage, parse(body)?))?)
            }
            Op::TagResource => to_value(&run(tag_resource::execute(storage, parse(body)?))?),
            Op::UntagResource => to_value(&run(untag_resource::execute(storage, parse(body)?))?),
            _ => self.continuous_backups(table).map(|_| Value::Null),
        }
    }

    fn check_new_table(&self, table: &str) -> Result<(), Refusal> {
        if self.definitions.len() >= TABLES_MAX {
            let message = format!("An account may have {TABLES_MAX} tables: delete one");
            return Err(Refusal::new("LimitExceededException", &message));
        }
        if self.database.is_name_free(table)? {
            return Ok(());
        }
        Err(Refusal::invalid(&format!(
            "Anabranch cannot create the table {table}: its name is reserved, or differs only in case from that of another table"
        )))
    }

    /// Rejects settings that a restart could not restore, and that dynoxide would accept or fail on.
    fn check_settings(&self, table: &str, document: &Value) -> Result<(), Refusal> {
        let streams = &document["StreamSpecification"];
        if streams["StreamEnabled"] == true
            || streams["stream_enabled"] == true
            || streams[0] == true
        {
            return Err(Refusal::invalid(
                "Anabranch does not support DynamoDB Streams: remove StreamSpecification, or put the changes into a Kinesis stream.",
            ));
        }
        if !document["VectorIndexes"].is_null() || !document["VectorIndexUpdates"].is_null() {
            return Err(Refusal::invalid(
                "Anabranch does not support vector indexes.",
            ));
        }
        request::<Option<SseSpecification>>(&document["SSESpecification"])?;

        let updates = elements(&document["GlobalSecondaryIndexUpdates"]);
        let added: Vec<_> = updates
            .map(|update| &update["Create"])
            .filter(|index| !index.is_null())
            .collect();
        let existing = self.definitions.get(table).filter(|_| !added.is_empty());
        let before = existing.map_or(document, |definition| &definition.create);
        if existing.is_some()
            && elements(&before[GLOBAL_INDEXES]).len() + added.len() > GLOBAL_INDEXES_MAX
        {
            let message = format!("A table may have {GLOBAL_INDEXES_MAX} global secondary indexes");
            return Err(Refusal::new("LimitExceededException", &message));
        }
        if let Some(definition) = existing {
            let indexes = definition.index_count() + added.len();
            if self.sizes.get(table).bytes > table_bytes_max(self.settings.table_bytes_max, indexes)
                && indexes >= COPIES_MAX
            {
                return Err(self.too_large(table, indexes));
            }
        }

        let indexes = elements(&before[GLOBAL_INDEXES]).chain(elements(&before[LOCAL_INDEXES]));
        let mut names: Vec<_> = indexes.chain(added).map(index_name).collect();
        names.sort_by_cached_key(|name| name.to_ascii_lowercase());
        let mut pairs = names.windows(2);
        match pairs.find(|pair| pair[0] != pair[1] && pair[0].eq_ignore_ascii_case(pair[1])) {
            Some(pair) => Err(Refusal::invalid(&format!(
                "Anabranch cannot have the indexes {} and {} in one table: their names differ only in case",
                pair[0], pair[1]
            ))),
            None => Ok(()),
        }
    }

    /// Reads the definition from the database after a change, and writes it back as a restart would. So the description of the
    /// table is the same after a restart.
    fn redefine(
        &mut self,
        operation: TableOperation,
        table: &str,
        document: &Value,
        values: &Values,
    ) -> Result<Change, Refusal> {
        use TableOperation as Op;
        let mut definition = self
            .database
            .definition(table, self.definitions.get(table))?;
        if operation == Op::UpdateContinuousBackups {
            let requested = &document["PointInTimeRecoverySpecification"];
            definition.point_in_time_recovery = requested["PointInTimeRecoveryEnabled"] == true;
        }
        if matches!(operation, Op::CreateTable | Op::UpdateTable) {
            throughput::update(&mut definition, document);
        }
        if operation == Op::UpdateTable && document["SSESpecification"].is_object() {
            // Only the known members: any other could be nested too deeply to be read again.
            let known: SseSpecification = request(&document["SSESpecification"])?;
            definition.create["SSESpecification"] = to_value(&known)?;
        }
        self.database.define(table, &definition)?;
        if operation == Op::UpdateTable && !document["GlobalSecondaryIndexUpdates"].is_null() {
            for (stored, value) in stored_keys::with_prefix(values, stored_keys::items(table)) {
                let violated = definition.violated_indexes(&item::decode(value)?);
                if !violated.is_empty()
                    && let Some(key) = ItemKey::of_stored(table, &definition, stored)
                {
                    self.database.leave_out(&key, &violated)?;
                }
            }
        }
        let value = Some(to_json(&to_value(&definition)?)?);
        self.definitions.insert(table.to_owned(), definition);
        let key = stored_keys::definition(table);
        Ok(Change { key, value })
    }

    pub(super) fn continuous_backups(&self, table: &str) -> Result<Value, Refusal> {
        let definition = self.definitions.get(table).ok_or_else(|| {
            Refusal::new(
                "TableNotFoundException",
                &format!("Table not found: {table}"),
            )
        })?;
        let is_on = definition.point_in_time_recovery;
        let status = if is_on { "ENABLED" } else { "DISABLED" };
        Ok(json!({
            "ContinuousBackupsDescription": {
                "ContinuousBackupsStatus": "ENABLED",
                "PointInTimeRecoveryDescription": { "PointInTimeRecoveryStatus": status },
            }
        }))
    }

    /// Sets the ARNs, the ID and the creation time of the table that `output` describes. Those of the library change
    /// with each restart.
    pub(super) fn with_identity(&self, mut output: Value) -> Value {
        for member in ["Table", "TableDescription"] {
            let Some(described) = output.get_mut(member) else {
                continue;
            };
            let table = described["TableName"].as_str().unwrap_or_default();
            if let Some(definition) = self.definitions.get(table) {
                described["TableId"] = definition.table_id.clone();
                described["CreationDateTime"] = definition.created.clone();
                throughput::describe(definition, described);
            }
            self.replace_arns(described);
        }
        output
    }

    fn replace_arns(&self, value: &mut Value) {
        match value {
            Value::String(text) if text.starts_with("arn:aws:") => {
                let Settings {
                    account, region, ..
                } = &self.settings;
                *text = text.replacen(LIBRARY_ACCOUNT, &format!(":{region}:{account}:"), 1);
            }
            Value::Array(values) => values
                .iter_mut()
                .for_each(|element| self.replace_arns(element)),
            Value::Object(members) => members
                .values_mut()
                .for_each(|member| self.replace_arns(member)),
            _ => {}
        }
    }
}

/// The table of an operation that concerns one as a whole.
pub(crate) fn named_table(operation: TableOperation, document: &Value) -> String {
    let member = match operation {
        TableOperation::TagResource | TableOperation::UntagResource => "ResourceArn",
        _ => "TableName",
    };
    table_name(document[member].as_str().unwrap_or_default())
}

/// Deletes the definition and all items of a table. The definition is first: if the deletion of a large table is interrupted,
/// the rest is unreadable, and not a table with fewer items.
pub(crate) fn deleted(table: &str, values: &Values) -> Vec<Change> {
    let items = stored_keys::with_prefix(values, stored_keys::items(table));
    let keys = items.map(|(key, _)| key.clone());
    let keys = std::iter::once(stored_keys::definition(table)).chain(keys);
    keys.map(|key| Change { key, value: None }).collect()
}
