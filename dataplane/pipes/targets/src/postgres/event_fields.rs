//! How the columns of a table take the fields of Debezium's change events. Pure.

use anabranch_crds::pipe::{ColumnSource, Mapping};
use anabranch_pipes_records::mapping::{FieldUse, FieldUses, Source};

/// The types whose values Debezium may write as decimals in Base64.
const NUMBERS: [&str; 7] = [
    "numeric", "money", "smallint", "integer", "bigint", "real", "double",
];

#[derive(Debug, Default)]
pub(super) struct EventFields {
    pub row: FieldUses,
    /// Only the key, which is all that a deletion needs.
    pub key: FieldUses,
    /// The columns that get JSON in a string. The database parses it, so JSON's `null` stays apart from SQL's.
    json_in_text: Vec<String>,
}

impl EventFields {
    pub(super) fn add_column(&mut self, name: &str, base_type: &str, mapping: &Mapping) {
        let entry = entry_of(name, mapping);
        self.row.add(&Source::new(name, &entry), use_of(base_type));
        let is_nested = entry.field.is_some_and(|path| path.contains('.'));
        if matches!(first_word(base_type), "json" | "jsonb")
            && entry.metadata.is_none()
            && !is_nested
        {
            self.json_in_text.push(name.to_owned());
        }
    }

    pub(super) fn add_key(&mut self, name: &str, base_type: &str, mapping: &Mapping) {
        let source = Source::new(name, &entry_of(name, mapping));
        self.key.add(&source, use_of(base_type));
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
        word if NUMBERS.contains(&word) => FieldUse::Number,
        _ => FieldUse::Other,
    }
}

/// Such as `timestamp` for `timestamp(3) with time zone[]`.
fn first_word(sql_type: &str) -> &str {
    sql_type.split([' ', '(', '[']).next().unwrap_or_default()
}
