//! How the columns of a table take the fields of Debezium's change events. Pure.

use std::collections::HashMap;

use anabranch_crds::pipe::{ColumnSource, Mapping};
use anabranch_pipes_records::mapping::{FieldUse, FieldUses, Source};

/// The types whose values Debezium may write as decimals in Base64.
const NUMBERS: [&str; 7] = [
    "numeric", "money", "smallint", "integer", "bigint", "real", "double",
];

/// A column, as far as it decides how a field is read.
#[derive(Debug)]
pub(super) struct EventColumn<'a> {
    pub name: &'a str,
    pub base_type: &'a str,
    pub is_key: bool,
}

#[derive(Debug, Default)]
pub(super) struct EventFields {
    pub row: FieldUses,
    /// Only the key, which is all that a deletion needs.
    pub key: FieldUses,
    /// The columns that get JSON in a string. The database parses it, so JSON's `null` stays apart from SQL's.
    json_in_text: Vec<String>,
    /// The index of a column that has each field. The names are in lower case.
    columns: HashMap<String, usize>,
}

impl EventFields {
    pub(super) fn new(columns: &[EventColumn<'_>], mapping: &Mapping) -> Self {
        let mut fields = Self::default();
        for (index, column) in columns.iter().enumerate() {
            let source = Source::new(column.name, &entry_of(column.name, mapping));
            if let Source::Field(path, _) = &source {
                fields
                    .columns
                    .insert(path.to_string().to_lowercase(), index);
            }
            fields.row.add(&source, use_of(column.base_type));
            if column.is_key {
                fields.key.add(&source, use_of(column.base_type));
            }
        }
        // Only now is it known which fields a path of another column leads into.
        for column in columns {
            if matches!(first_word(column.base_type), "json" | "jsonb") {
                fields.add_json_column(column, &entry_of(column.name, mapping));
            }
        }
        fields
    }

    fn add_json_column(&mut self, column: &EventColumn<'_>, entry: &ColumnSource) {
        let is_nested = entry.field.as_ref().is_some_and(|path| path.contains('.'));
        if entry.metadata.is_some() || is_nested {
            return;
        }
        let field = entry.field.as_deref().unwrap_or(column.name);
        if self.row.is_in_document(field) {
            // A path can end at any element of an array, so all of them are parsed already.
            if column.base_type.ends_with("[]") {
                return;
            }
            // The database reads an object or a list as its text, but would parse a string again.
            self.row.keep_json_scalars(field);
        }
        self.json_in_text.push(column.name.to_owned());
    }

    pub(super) fn column_of(&self, field: &str) -> Option<usize> {
        self.columns.get(&field.to_lowercase()).copied()
    }

    pub(super) fn is_json_in_text(&self, column: &str) -> bool {
        self.json_in_text.iter().any(|name| name == column)
    }
}

fn entry_of(column: &str, mapping: &Mapping) -> ColumnSource {
    let ignoring_case = || {
        let mut entries = mapping.iter();
        let found = entries.find(|(name, _)| name.to_lowercase() == column.to_lowercase());
        found.map(|(_, entry)| entry)
    };
    let entry = mapping.get(column).or_else(ignoring_case);
    entry.cloned().unwrap_or_default()
}

fn use_of(base_type: &str) -> FieldUse {
    match first_word(base_type) {
        "text" | "character" => FieldUse::Text,
        "date" => FieldUse::Date,
        "time" => FieldUse::TimeOfDay,
        "timestamp" => FieldUse::Timestamp,
        "interval" => FieldUse::Interval,
        "bytea" => FieldUse::Binary,
        // The extension can be in any schema.
        word if word.rsplit('.').next() == Some("hstore") => FieldUse::Hstore,
        word if NUMBERS.contains(&word) => FieldUse::Number,
        _ => FieldUse::Other,
    }
}

/// Such as `timestamp` for `timestamp(3) with time zone[]`.
fn first_word(sql_type: &str) -> &str {
    sql_type.split([' ', '(', '[']).next().unwrap_or_default()
}
