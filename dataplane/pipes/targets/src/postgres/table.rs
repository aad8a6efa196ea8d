//! The columns of a table, the rows that records become, and the statements that write them. Pure.

use std::borrow::Cow;
use std::collections::HashSet;
use std::sync::atomic::{AtomicU64, Ordering};

use anabranch_crds::pipe::Mapping;
use anabranch_pipes_records::mapping::{
    ChangeEvent, ChangeKind, Column, Mapper, UnmappedFields, Value,
};
use anabranch_pipes_records::{ChangeError, DeliveryError, RecordError, UserRecord};

use super::change_times::{add_time, newer_rows};
use super::columns::TableColumn;
use super::event_fields::{EventColumn, EventFields};
use crate::connection::quote;
use crate::upsert::Upsert;

static VERSIONS: AtomicU64 = AtomicU64::new(0);

#[derive(Debug)]
pub(super) struct Table {
    /// The quoted name.
    pub name: String,
    /// Changes with the columns. No other table in the process has the same version.
    pub version: u64,
    pub columns: Vec<TableColumn>,
    mapper: Mapper,
    key: Option<Key>,
    /// Set if the records are change events.
    event_fields: Option<EventFields>,
    /// See [`Upsert::takes_items`].
    pub takes_items: bool,
}

#[derive(Debug)]
struct Key {
    /// Indexes of `columns`.
    columns: Vec<usize>,
    /// Reads only the key, which is all that a deletion needs.
    mapper: Mapper,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Change {
    Insert,
    Upsert,
    /// An upsert that lacks unchanged values, so its row must exist.
    Update,
    /// Deletes the row that has the key, and also the other values that are given.
    Delete,
}

/// A record for one version of a table.
#[derive(Clone, Debug)]
pub(super) struct Row {
    pub version: u64,
    change: Change,
    /// For each column, whether the record has a value.
    has_value: Vec<bool>,
    /// The [outlines](Value::outline) of the values that have fields, with the indexes of their columns.
    outlines: Vec<(usize, Value<'static>)>,
    /// An object with the names of the columns.
    json: Vec<u8>,
    /// The values of the key, for an upsert.
    key: Vec<u8>,
    /// The deletion that comes first, if the record changes the key of its row.
    former: Option<Box<Self>>,
    /// The error if the table lacks the row. `None` if it may.
    pub if_missing: Option<ChangeError>,
    pub unmapped: Vec<Cow<'static, str>>,
}

/// SQL with one parameter, a JSON list of rows.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Statement {
    pub sql: String,
    pub rows: String,
    pub row_count: usize,
    /// The error if the statement finds fewer stored rows.
    pub if_missing: Option<ChangeError>,
}

impl Table {
    pub(super) fn new(
        name: &str,
        columns: Vec<TableColumn>,
        mapping: &Mapping,
        upsert: Option<&Upsert>,
    ) -> Result<Self, DeliveryError> {
        let all = columns.iter().map(typed).collect();
        let mut mapper = Mapper::for_database(all, mapping)?;
        if upsert.is_some() {
            mapper = mapper.for_updates();
        }
        let key = upsert
            .map(|upsert| Key::new(&columns, &upsert.key, mapping))
            .transpose()?;
        let takes_events = upsert.is_some_and(|upsert| upsert.takes_events);
        let event_key = key.as_ref().filter(|_| takes_events);
        Ok(Self {
            name: name.to_owned(),
            version: VERSIONS.fetch_add(1, Ordering::Relaxed),
            mapper,
            takes_items: upsert.is_some_and(|upsert| upsert.takes_items),
            event_fields: event_key.map(|key| event_fields(&columns, key, mapping)),
            key,
            columns,
        })
    }

    pub(super) fn row(
        &self,
        record: &UserRecord,
        upsert: Option<&Upsert>,
    ) -> Result<Row, RecordError> {
        let change = match upsert {
            None => Change::Insert,
            Some(upsert) if upsert.is_deletion(record) => Change::Delete,
            Some(_) => Change::Upsert,
        };
        match &self.event_fields {
            Some(fields) => self.row_of_event(&ChangeEvent::parse(record)?, change, fields),
            None => self.row_of_document(record, change),
        }
    }

    fn row_of_event(
        &self,
        event: &ChangeEvent<'_>,
        change: Change,
        fields: &EventFields,
    ) -> Result<Row, RecordError> {
        event.check_key(&fields.key)?;
        if event.kind == ChangeKind::Delete {
            let deletion = self.row_of_document(&event.row(&fields.key)?.record, Change::Delete)?;
            return self.guarded(deletion, event, fields);
        }
        if change == Change::Delete {
            let mut row = self.row_of_document(&event.row(&fields.key)?.record, Change::Delete)?;
            row.former = self.former_deletion(event, fields, &row.json)?;
            return Ok(row);
        }

        let changed = event.row(&fields.row)?;
        let mut row = self.row_of_document(&changed.record, change)?;
        row.former = self.former_deletion(event, fields, &row.key)?;
        if let Some(field) = changed.unchanged {
            if event.kind == ChangeKind::Create || row.former.is_some() {
                return Err(ChangeError::UnchangedInNewRow(field).into());
            }
            row.change = Change::Update;
            row.if_missing = Some(ChangeError::UnchangedInMissingRow);
        }
        Ok(row)
    }

    /// The deletion of the row's former key, if the event changes the key to `new_key`.
    fn former_deletion(
        &self,
        event: &ChangeEvent<'_>,
        fields: &EventFields,
        new_key: &[u8],
    ) -> Result<Option<Box<Row>>, RecordError> {
        // The former row has the key only if the database has logged these columns.
        let deletion = event
            .former_row(&fields.key)?
            .and_then(|former| self.row_of_document(&former.record, Change::Delete).ok())
            .filter(|deletion| deletion.json != new_key);
        deletion
            .map(|deletion| self.guarded(deletion, event, fields).map(Box::new))
            .transpose()
    }

    /// If the key of an old row may be a filler, makes its deletion require a stored row that equals it in each possible key.
    fn guarded(
        &self,
        mut deletion: Row,
        event: &ChangeEvent<'_>,
        fields: &EventFields,
    ) -> Result<Row, RecordError> {
        let Err(doubt) = event.check_old_key(&fields.key) else {
            return Ok(deletion);
        };
        let old = event
            .former_row(&fields.row)
            .transpose()
            .unwrap_or_else(|| event.row(&fields.row));
        let whole = old.and_then(|old| self.row_of_document(&old.record, Change::Upsert));
        let columns: Option<Vec<usize>> = doubt
            .candidates
            .iter()
            .map(|field| fields.column_of(field))
            .collect();
        let Some((whole, columns)) = whole.ok().zip(columns) else {
            return Err(doubt.into());
        };
        for index in columns {
            deletion.has_value[index] = true;
        }
        deletion.json = whole.json;
        deletion.if_missing = Some(ChangeError::FillerInKey(doubt.field));
        Ok(deletion)
    }

    fn row_of_document(&self, record: &UserRecord, change: Change) -> Result<Row, RecordError> {
        let mut row = Row {
            version: self.version,
            change,
            former: None,
            if_missing: None,
            has_value: Vec::new(),
            outlines: Vec::new(),
            json: Vec::with_capacity(record.data.len()),
            key: Vec::new(),
            unmapped: Vec::new(),
        };

        if let Some(key) = &self.key {
            let values = key.mapper.any_row(record)?;
            values.write_json(key.mapper.columns(), &mut row.key);
            if change == Change::Delete {
                row.has_value = (0..self.columns.len())
                    .map(|index| key.columns.contains(&index))
                    .collect();
                row.json.clone_from(&row.key);
                return self.with_time(row, record);
            }
        }

        let mut mapped = self.mapper.row(record)?;
        if self.takes_items {
            // An item is whole. A column with a default may be the table's own, such as a serial number.
            for (column, value) in self.columns.iter().zip(&mut mapped.values) {
                if matches!(value, Value::Missing) && !column.has_default {
                    *value = Value::Null;
                }
            }
        }
        for (column, value) in self.columns.iter().zip(&mapped.values) {
            if matches!(value, Value::Text(text) if text.contains('\0')) {
                let column = column.name.clone();
                return Err(RecordError::Nul { column });
            }
        }

        row.has_value = mapped
            .values
            .iter()
            .map(|value| !matches!(value, Value::Missing))
            .collect();
        row.outlines = (mapped.values.iter().enumerate())
            .filter(|(_, value)| value.has_fields())
            .map(|(index, value)| (index, value.outline()))
            .collect();
        mapped.write_json(self.mapper.columns(), &mut row.json);
        row.unmapped = mapped
            .unmapped
            .iter()
            .map(|name| Cow::Owned(name.to_string()))
            .collect();
        self.with_time(row, record)
    }

    fn with_time(&self, mut row: Row, record: &UserRecord) -> Result<Row, RecordError> {
        if self.takes_items {
            add_time(record, &self.name, &row.key, &mut row.json)?;
        }
        Ok(row)
    }

    /// One statement for each run of rows that can share it, so the rows are written in their order.
    pub(super) fn statements(&self, records: &[&Row]) -> Vec<Statement> {
        let all: Vec<&Row> = records
            .iter()
            .flat_map(|row| row.former.as_deref().into_iter().chain([*row]))
            .collect();
        let statements = self.runs(&all).into_iter().map(|run| Statement {
            sql: self.sql(run, "$1::json"),
            rows: json_list(run),
            row_count: run.len(),
            if_missing: run[0].if_missing.clone(),
        });
        statements.collect()
    }

    /// Divides rows into runs that can share a statement.
    pub(super) fn runs<'a>(&self, mut rows: &'a [&'a Row]) -> Vec<&'a [&'a Row]> {
        let mut runs = Vec::new();
        while let Some(first) = rows.first() {
            // A statement can update a row only once.
            let mut keys = HashSet::new();
            let run = rows.iter().take_while(|row| {
                let updates =
                    self.takes_items || matches!(row.change, Change::Upsert | Change::Update);
                self.is_alike(first, row) && (!updates || keys.insert(&row.key))
            });
            let (run, rest) = rows.split_at(run.count());
            runs.push(run);
            rows = rest;
        }
        runs
    }

    /// Says what happens to the rows, as in `insert it into "clicks" (page)`.
    pub(super) fn describe(&self, rows: &[&Row]) -> String {
        let verb = match rows.first().map(|row| row.change) {
            Some(Change::Upsert) => "upsert it into",
            Some(Change::Update) => "update its row in",
            Some(Change::Delete) => "delete its key from",
            _ => "insert it into",
        };
        let mut names: Vec<&str> = self
            .used(rows)
            .map(|(_, column)| column.name.as_str())
            .collect();
        names.sort_unstable();
        format!("{verb} {} ({})", self.name, names.join(", "))
    }

    /// Whether two rows can share a statement. A missing value is NULL in a statement that names its column, which is wrong for a
    /// column with a default, and for an update.
    fn is_alike(&self, one: &Row, other: &Row) -> bool {
        let mut columns = self
            .columns
            .iter()
            .zip(one.has_value.iter().zip(&other.has_value));
        one.change == other.change
            && one.if_missing == other.if_missing
            && columns.all(|(column, (a, b))| {
                a == b || (one.change == Change::Insert && !column.has_default)
            })
    }

    /// The columns that at least one of the rows has a value for, with their indexes.
    fn used(&self, rows: &[&Row]) -> impl Iterator<Item = (usize, &TableColumn)> {
        let columns = self.columns.iter().enumerate();
        columns.filter(|(index, _)| rows.iter().any(|row| row.has_value[*index]))
    }

    /// The statement for a run of rows. `source` is the expression with their JSON list.
    pub(super) fn sql(&self, rows: &[&Row], source: &str) -> String {
        if !self.takes_items {
            return self.write_all(rows, source);
        }
        let (clause, newer) = newer_rows(source);
        clause + &self.write_all(rows, &newer)
    }

    fn write_all(&self, rows: &[&Row], source: &str) -> String {
        let table = &self.name;
        let key = self.key.as_ref().map_or(&[][..], |key| &key.columns);
        let mut names = vec![];
        let mut types = vec![];
        let mut values = vec![];
        let mut keys = vec![];
        let mut others = vec![];
        for (index, column) in self.used(rows) {
            let name = quote(&column.name);
            types.push(format!("{name} {}", self.given_type(column)));
            values.push(if self.given_type(column) == column.sql_type {
                name.clone()
            } else {
                format!("{name}::{} AS {name}", column.sql_type)
            });
            if key.contains(&index) {
                keys.push(name.clone());
            } else {
                others.push(name.clone());
            }
            names.push(name);
        }

        let names = names.join(", ");
        // Unlike `json_populate_recordset`, it gives no NULL to the other columns, which a domain can forbid.
        let given = format!(
            "SELECT {} FROM json_to_recordset({source}) AS given ({})",
            values.join(", "),
            types.join(", ")
        );
        let assignments = |source: &str| {
            let each = others
                .iter()
                .map(|name| format!("{name} = {source}.{name}"));
            each.collect::<Vec<_>>().join(", ")
        };
        let equal: Vec<String> = keys
            .iter()
            .map(|name| format!("stored.{name} = given.{name}"))
            .collect();
        let matching = format!("({given}) AS given WHERE {}", equal.join(" AND "));
        match rows[0].change {
            Change::Insert => format!("INSERT INTO {table} ({names}) {given}"),
            Change::Upsert => {
                let action = if others.is_empty() {
                    "NOTHING".to_owned()
                } else {
                    format!("UPDATE SET {}", assignments("excluded"))
                };
                format!(
                    "INSERT INTO {table} AS stored ({names}) OVERRIDING SYSTEM VALUE {given} ON CONFLICT ({}) DO {action}",
                    keys.join(", ")
                )
            }
            Change::Update if others.is_empty() => {
                format!("SELECT FROM {table} AS stored, {matching}")
            }
            Change::Update => {
                let assigned = assignments("given");
                format!("UPDATE {table} AS stored SET {assigned} FROM {matching}")
            }
            Change::Delete => {
                // Some types, such as `json`, have no operator for equality.
                let same: Vec<String> = others
                    .iter()
                    .map(|name| format!(" AND stored.{name}::text = given.{name}::text"))
                    .collect();
                format!(
                    "DELETE FROM {table} AS stored USING {matching}{}",
                    same.concat()
                )
            }
        }
    }

    /// The columns of a run of rows, with types that only parse their values. A domain could fail for other reasons.
    pub(super) fn base_types(&self, rows: &[&Row]) -> String {
        let columns = self.used(rows).map(|(_, column)| {
            let given = self.given_type(column);
            let is_converted = given != column.sql_type;
            let base = if is_converted {
                given
            } else {
                &column.base_type
            };
            format!("{} {base}", quote(&column.name))
        });
        columns.collect::<Vec<_>>().join(", ")
    }

    /// The names of the columns whose default none of the rows uses.
    pub(super) fn given_by_all(&self, rows: &[&Row]) -> Vec<&str> {
        let is_given = |row: &&Row, index: usize| {
            row.has_value[index] || matches!(row.change, Change::Update | Change::Delete)
        };
        let columns = self.columns.iter().enumerate();
        columns
            .filter(|(index, _)| rows.iter().all(|row| is_given(row, *index)))
            .map(|(_, column)| column.name.as_str())
            .collect()
    }

    /// Counts the fields and the columns of a row that have not met.
    pub(super) fn count(&self, row: &Row, unmapped: &UnmappedFields) {
        unmapped.count(&row.unmapped);
        if row.change != Change::Delete {
            let stand_ins = [Value::Missing, Value::Null];
            let values = row.has_value.iter().enumerate().map(|(index, has_value)| {
                let outline = row.outlines.iter().find(|(column, _)| *column == index);
                outline.map_or(&stand_ins[usize::from(*has_value)], |(_, value)| value)
            });
            unmapped.count_values(&self.mapper, values);
        }
    }

    /// The type as which the database reads a value from the list of rows.
    fn given_type<'a>(&self, column: &'a TableColumn) -> &'a str {
        let fields = self.event_fields.as_ref();
        if !fields.is_some_and(|fields| fields.is_json_in_text(&column.name)) {
            &column.sql_type
        } else if column.base_type.ends_with("[]") {
            "text[]"
        } else {
            "text"
        }
    }
}

fn event_fields(columns: &[TableColumn], key: &Key, mapping: &Mapping) -> EventFields {
    let columns = columns
        .iter()
        .enumerate()
        .map(|(index, column)| EventColumn {
            name: &column.name,
            base_type: &column.base_type,
            is_key: key.columns.contains(&index),
        });
    EventFields::new(&columns.collect::<Vec<_>>(), mapping)
}

fn json_list(rows: &[&Row]) -> String {
    let bytes: usize = rows.iter().map(|row| row.json.len() + 1).sum();
    let mut list = Vec::with_capacity(bytes + 1);
    for row in rows {
        list.push(if list.is_empty() { b'[' } else { b',' });
        list.extend_from_slice(&row.json);
    }
    list.push(b']');
    String::from_utf8(list).expect("the mapping writes UTF-8")
}

impl Row {
    pub(super) fn json(&self) -> &str {
        std::str::from_utf8(&self.json).expect("the mapping writes UTF-8")
    }

    pub(super) fn changes_key(&self) -> bool {
        self.former.is_some()
    }

    pub(super) fn memory_bytes(&self) -> usize {
        let names = self
            .unmapped
            .iter()
            .map(|name| size_of_val(name) + name.len());
        size_of::<Self>()
            + self.has_value.len()
            // An estimate: an outline is about as large as the JSON of its value.
            + if self.outlines.is_empty() { 0 } else { self.json.len() }
            + self.json.capacity()
            + self.key.capacity()
            + self.former.as_deref().map_or(0, Self::memory_bytes)
            + names.sum::<usize>()
    }
}

impl Key {
    fn new(
        all: &[TableColumn],
        names: &[String],
        mapping: &Mapping,
    ) -> Result<Self, DeliveryError> {
        let find = |name: &str| {
            let exact = all.iter().position(|column| column.name == name);
            exact.or_else(|| {
                all.iter()
                    .position(|column| column.name.to_lowercase() == name.to_lowercase())
            })
        };
        let mut columns = names
            .iter()
            .map(|name| {
                let message = || {
                    format!(
                        "upsert.key names the column {name}, which does not exist: correct the name"
                    )
                };
                find(name).ok_or_else(|| DeliveryError::Configuration(message()))
            })
            .collect::<Result<Vec<_>, _>>()?;
        columns.sort_unstable();
        columns.dedup();

        let mut mapping = mapping.clone();
        mapping.retain(|name, _| find(name).is_some_and(|index| columns.contains(&index)));
        let required = columns.iter().map(|index| Column {
            is_required: true,
            ..typed(&all[*index])
        });
        let mapper = Mapper::for_database(required.collect(), &mapping);
        Ok(Self {
            mapper: mapper.map_err(|error| DeliveryError::Configuration(error.to_string()))?,
            columns,
        })
    }
}

fn typed(column: &TableColumn) -> Column {
    Column::optional(&column.name, column.kind.clone())
}
