//! Counts the fields that no column takes, and notices the columns that no field fills.

use std::borrow::Cow;
use std::collections::BTreeSet;
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::Mutex;

use super::empty_columns::EmptyColumns;
use super::{Mapper, Value};

/// How many names of fields the summary lists.
const NAMES_MAX: usize = 8;
/// The most characters of one name.
const NAME_LENGTH_MAX: usize = 60;

/// Counts the values of a target that had no column.
#[derive(Debug, Default)]
pub struct UnmappedFields {
    total: AtomicU64,
    /// The names of the first such fields.
    names: Mutex<BTreeSet<String>>,
    empty: Mutex<EmptyColumns>,
}

/// What the status of a pipe says about values without a column.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct UnmappedSummary {
    /// The number of such values since the target was opened.
    pub total: u64,
    /// Such as `3 values had no column: referrer, user.age`.
    pub sentence: String,
}

impl UnmappedFields {
    pub fn count(&self, fields: &[Cow<'_, str>]) {
        if fields.is_empty() {
            return;
        }
        self.total.fetch_add(fields.len() as u64, Ordering::Relaxed);
        let mut names = self.names.lock();
        for field in fields {
            if names.len() < NAMES_MAX && !names.contains(field.as_ref()) {
                let name = field.chars().filter(|letter| !letter.is_control());
                names.insert(name.take(NAME_LENGTH_MAX).collect());
            }
        }
    }

    /// Notes which columns of `mapper` have a value in a row.
    pub fn count_values<'a>(
        &self,
        mapper: &Mapper,
        values: impl IntoIterator<Item = &'a Value<'a>>,
    ) {
        self.empty.lock().count_row(mapper, values);
    }

    /// The number of values that were left out.
    pub fn total(&self) -> u64 {
        self.total.load(Ordering::Relaxed)
    }

    /// `None` if every value has had a column, and no column has stopped getting values.
    pub fn summary(&self) -> Option<UnmappedSummary> {
        let sentences = [self.about_fields(), self.about_columns()];
        let sentences: Vec<String> = sentences.into_iter().flatten().collect();
        let sentence = sentences.join("; ");
        let total = self.total();
        (!sentences.is_empty()).then_some(UnmappedSummary { total, sentence })
    }

    fn about_columns(&self) -> Option<String> {
        let mut columns = self.empty.lock().stopped();
        if columns.len() > NAMES_MAX {
            columns.truncate(NAMES_MAX);
            columns.push("…".to_owned());
        }
        let names = columns.join(", ");
        (!columns.is_empty()).then(|| format!("the latest rows had no value for: {names}"))
    }

    fn about_fields(&self) -> Option<String> {
        let total = Some(self.total()).filter(|total| *total > 0)?;
        let names = self.names.lock();
        let more = if names.len() == NAMES_MAX {
            ", …"
        } else {
            ""
        };
        let names = names
            .iter()
            .map(String::as_str)
            .collect::<Vec<_>>()
            .join(", ");
        let values = if total == 1 { "value" } else { "values" };
        Some(format!("{total} {values} had no column: {names}{more}"))
    }
}
