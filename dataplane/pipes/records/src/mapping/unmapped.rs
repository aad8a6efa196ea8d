//! Counts the fields that no column takes.

use std::borrow::Cow;
use std::collections::BTreeSet;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, PoisonError};

const NAMES_MAX: usize = 8;
/// In characters.
const NAME_LENGTH_MAX: usize = 60;

#[derive(Debug, Default)]
pub(crate) struct UnmappedFields {
    total: AtomicU64,
    /// The first names.
    names: Mutex<BTreeSet<String>>,
}

impl UnmappedFields {
    pub(crate) fn count(&self, fields: &[Cow<'_, str>]) {
        if fields.is_empty() {
            return;
        }
        self.total.fetch_add(fields.len() as u64, Ordering::Relaxed);
        let mut names = self.names.lock().unwrap_or_else(PoisonError::into_inner);
        for field in fields {
            if names.len() < NAMES_MAX && !names.contains(field.as_ref()) {
                let name = field.chars().filter(|letter| !letter.is_control());
                names.insert(name.take(NAME_LENGTH_MAX).collect());
            }
        }
    }

    /// The values that were left out.
    pub(crate) fn total(&self) -> u64 {
        self.total.load(Ordering::Relaxed)
    }

    /// Such as `3 values had no column: referrer, user.age`.
    pub(crate) fn summary(&self) -> Option<String> {
        let total = Some(self.total()).filter(|total| *total > 0)?;
        let names = self.names.lock().unwrap_or_else(PoisonError::into_inner);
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
