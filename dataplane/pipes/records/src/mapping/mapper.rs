//! Finds the value of each column in a document.

use std::borrow::Cow;
use std::sync::atomic::{AtomicU64, Ordering};

use anabranch_crds::pipe::{BinaryEncoding, Mapping, Metadata};

use super::convert::{Converter, Reader};
use super::source::Notation;
use super::value::write_object;
use super::{Column, Columns, Found, Source, Value};
use crate::batch::UserRecord;
use crate::decode::RecordError;

static IDS: AtomicU64 = AtomicU64::new(0);

/// The columns of a table, with `spec.mapping`.
#[derive(Debug)]
pub(crate) struct Mapper {
    id: u64,
    columns: Columns,
    /// For each column. Without a source, it takes the field with its name.
    sources: Vec<Option<Source>>,
    /// Whether a column has the whole record, so that no field is lost.
    keeps_data: bool,
    reader: Reader,
    /// See [`Self::after_json_schema`].
    follows_schema: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("mapping names the column {0}, which does not exist: add the column, or correct the name")]
pub(crate) struct MappingError(String);

/// A document as a row of a table.
#[derive(Debug)]
pub(crate) struct Row<'a> {
    /// One for each column.
    pub(crate) values: Vec<Value<'a>>,
    /// The fields that no column takes.
    pub(crate) unmapped: Vec<Cow<'a, str>>,
}

impl Row<'_> {
    /// Appends a JSON object with the names of the columns, without the missing values.
    pub(crate) fn write_json(&self, columns: &[Column], output: &mut Vec<u8>) {
        write_object(columns, &self.values, output);
    }
}

impl Mapper {
    /// Each value gets the type of its column.
    pub(crate) fn for_files(columns: Vec<Column>, mapping: &Mapping) -> Result<Self, MappingError> {
        Self::new(columns, mapping, Reader::File)
    }

    /// Text that is not understood here, such as `infinity`, is left to PostgreSQL.
    pub(crate) fn for_database(
        columns: Vec<Column>,
        mapping: &Mapping,
    ) -> Result<Self, MappingError> {
        Self::new(columns, mapping, Reader::Postgres)
    }

    pub(crate) fn for_redshift(
        columns: Vec<Column>,
        mapping: &Mapping,
    ) -> Result<Self, MappingError> {
        Self::new(columns, mapping, Reader::Redshift)
    }

    fn new(columns: Vec<Column>, mapping: &Mapping, reader: Reader) -> Result<Self, MappingError> {
        let mut sources = vec![None; columns.len()];
        let columns = Columns::new(columns);
        for (name, source) in mapping {
            let index = columns
                .exact(name, 0)
                .or_else(|| columns.ignoring_case(name));
            let index = index.ok_or_else(|| MappingError(name.clone()))?;
            sources[index] = Some(Source::new(name, source));
        }
        Ok(Self {
            id: IDS.fetch_add(1, Ordering::Relaxed),
            keeps_data: sources.contains(&Some(Source::Metadata(Metadata::Data))),
            columns,
            sources,
            reader,
            follows_schema: false,
        })
    }

    /// For documents that a JSON Schema has checked. A name in another case was not checked, so no column takes it. Binary data
    /// is in Base64.
    pub(crate) fn after_json_schema(self) -> Self {
        Self {
            follows_schema: true,
            ..self
        }
    }

    /// Unique in the process.
    pub(crate) fn id(&self) -> u64 {
        self.id
    }

    pub(crate) fn columns(&self) -> &[Column] {
        self.columns.list()
    }

    /// Rejects a document of which nothing would arrive.
    pub(crate) fn row<'a>(&'a self, record: &'a UserRecord) -> Result<Row<'a>, RecordError> {
        let row = self.any_row(record)?;
        let has_field = row.values.iter().zip(&self.sources).any(|(value, source)| {
            !matches!(value, Value::Missing) && !matches!(source, Some(Source::Metadata(_)))
        });
        if !has_field && !self.keeps_data {
            return Err(RecordError::NoColumn);
        }
        Ok(row)
    }

    /// The same, but the row may be empty.
    pub(crate) fn any_row<'a>(&'a self, record: &'a UserRecord) -> Result<Row<'a>, RecordError> {
        let root = match record.object() {
            Err(_) if self.keeps_data => None,
            root => Some(root?),
        };
        let mut converter = Converter {
            reader: self.reader,
            ignores_case: !self.follows_schema,
            unmapped: Vec::new(),
        };
        let plain = Notation {
            encoding: self.follows_schema.then_some(BinaryEncoding::Base64),
            ..Notation::default()
        };
        let nodes = root.map(|root| converter.match_fields(&self.columns, root));
        let mut values = Vec::with_capacity(self.sources.len());
        for (index, (column, source)) in self.columns().iter().zip(&self.sources).enumerate() {
            let node = nodes.as_ref().and_then(|nodes| nodes[index]);
            let found = match source {
                Some(source) => source.find(record, root),
                None => node.map_or(Found::Nothing, Found::Node),
            };
            if source.is_some() && node.is_some() {
                // The column does not take the field with its name, unless its path says so.
                converter.unmapped.push(Cow::Borrowed(&column.name));
            }
            let notation = source.as_ref().map_or(plain, Source::notation);
            values.push(converter.convert(column, found, notation)?);
        }
        let mut unmapped = converter.unmapped;
        unmapped.retain(|name| !self.keeps_data && !self.has_path_through(name));
        Ok(Row { values, unmapped })
    }

    fn has_path_through(&self, name: &str) -> bool {
        let mut sources = self.sources.iter().flatten();
        sources.any(|source| matches!(source, Source::Field(path, _) if path.starts_with(name)))
    }
}
