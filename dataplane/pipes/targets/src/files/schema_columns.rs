//! Combines the fields of all versions of a schema into the columns of Parquet files. Pure.
//!
//! A column never goes, and keeps its type, except that `int` can become `long`, and `float` can become `double`. Readers of Parquet
//! know these two promotions. The mapping rejects a value of another type, unless it fits exactly.

use std::sync::Arc;

use anabranch_formats::{FieldType, FieldTypes};
use anabranch_pipes_records::RecordError;

use super::inference::InferredColumns;

/// The most columns, including nested ones. One schema has about half as many at most.
const COLUMNS_MAX: usize = 2_000;
/// How many schemas are remembered, so that their fields are not compared again.
const SEEN_MAX: usize = 64;

#[derive(Debug)]
pub(super) struct SchemaColumns {
    all: InferredColumns,
    seen: Vec<Arc<FieldType>>,
}

impl SchemaColumns {
    pub(super) fn new(stored: InferredColumns) -> Self {
        Self {
            all: stored,
            seen: Vec::new(),
        }
    }

    pub(super) fn all(&self) -> &InferredColumns {
        &self.all
    }

    pub(super) fn is_new(&self, schema: &Arc<FieldType>) -> bool {
        !self.seen.iter().any(|seen| Arc::ptr_eq(seen, schema))
    }

    /// Adds the columns that `schema` needs. Returns whether that has changed anything.
    pub(super) fn add(
        &mut self,
        schema: &Arc<FieldType>,
        fields: FieldTypes,
    ) -> Result<bool, RecordError> {
        let mut columns = self.all.columns.clone();
        merge_fields(&mut columns, fields);
        if columns.iter().map(|(_, kind)| weight(kind)).sum::<usize>() > COLUMNS_MAX {
            return Err(RecordError::TooManyColumns(COLUMNS_MAX));
        }
        if self.seen.len() == SEEN_MAX {
            self.seen.clear();
        }
        self.seen.push(Arc::clone(schema));
        Ok(self.replace(columns))
    }

    /// Takes the columns of the files that any worker has written. Returns whether that has changed anything.
    pub(super) fn merge_stored(&mut self, stored: &InferredColumns) -> bool {
        let mut columns = stored.columns.clone();
        merge_fields(&mut columns, self.all.columns.clone());
        self.replace(columns)
    }

    fn replace(&mut self, columns: FieldTypes) -> bool {
        std::mem::replace(&mut self.all.columns, columns) != self.all.columns
    }
}

/// Readers ignore the case of names, so names that differ only in it share a column.
fn merge_fields(known: &mut FieldTypes, new: FieldTypes) {
    for (name, kind) in new {
        match known
            .iter_mut()
            .find(|(own, _)| own.eq_ignore_ascii_case(&name))
        {
            Some((_, own)) => merge(own, kind),
            None => known.push((name, kind)),
        }
    }
}

fn merge(known: &mut FieldType, new: FieldType) {
    use FieldType::{Bigint, Double, Float, Int, List, Map, Struct};
    match (known, new) {
        (known @ Int, new @ Bigint) | (known @ Float, new @ Double) => *known = new,
        (List(known), List(new)) | (Map(known), Map(new)) => merge(known, *new),
        (Struct(known), Struct(new)) => merge_fields(known, new),
        _ => {}
    }
}

fn weight(kind: &FieldType) -> usize {
    match kind {
        FieldType::List(inner) | FieldType::Map(inner) => weight(inner),
        FieldType::Struct(fields) => fields.iter().map(|(_, field)| weight(field)).sum(),
        _ => 1,
    }
}
