//! Finds the value of each column in a document.

use std::borrow::Cow;
use std::sync::atomic::{AtomicU64, Ordering};

use anabranch_crds::pipe::{BinaryEncoding, Mapping, Metadata};

use super::convert::{Converter, Reader};
use super::source::Notation;
use super::value::write_object;
use super::{Column, Columns, Found, Source, Value};
use crate::record::UserRecord;
use crate::record_error::RecordError;

static IDS: AtomicU64 = AtomicU64::new(0);

/// Turns documents into rows, by the columns of a table and `spec.mapping`.
#[derive(Debug)]
pub struct Mapper {
    id: u64,
    columns: Columns,
    /// One entry for each column. A column without a source takes the field with its name.
    sources: Vec<Option<Source>>,
    /// Whether a column has the whole record, so that no field is lost.
    keeps_data: bool,
    reader: Reader,
    /// See [`Self::after_json_schema`].
    follows_schema: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("mapping names the column {0}, which does not exist: add the column, or correct the name")]
pub struct MappingError(String);

/// A document as a row of a table.
#[derive(Debug)]
pub struct Row<'a> {
    /// One value for each column.
    pub values: Vec<Value<'a>>,
    /// The fields that no column takes.
    pub unmapped: Vec<Cow<'a, str>>,
}

impl Row<'_> {
    /// Appends a JSON object with the names of the columns, without the missing values.
    pub fn write_json(&self, columns: &[Column], output: &mut Vec<u8>) {
        write_object(columns, &self.values, output);
    }
}

impl Mapper {
    /// A mapper that converts each value to the type of its column.
    pub fn for_files(columns: Vec<Column>, mapping: &Mapping) -> Result<Self, MappingError> {
        Self::new(columns, mapping, Reader::File)
    }

    /// A mapper for PostgreSQL. Text that is not understood here, such as `infinity`, is left to the database.
    pub fn for_database(columns: Vec<Column>, mapping: &Mapping) -> Result<Self, MappingError> {
        Self::new(columns, mapping, Reader::Postgres)
    }

    pub fn for_redshift(columns: Vec<Column>, mapping: &Mapping) -> Result<Self, MappingError> {
        Self::new(columns, mapping, Reader::Redshift)
    }

    fn new(columns: Vec<Column>, mapping: &Mapping, reader: Reader) -> Result<Self, MappingError> {
        let mut sources = vec![None; columns.len()];
        let columns = Columns::new(columns);
        for (name, source) in mapping {
            let index = columns
                .exact(name, 0)
                .or_else(|| columns.ignoring_case(name))
                .ok_or_else(|| MappingError(name.clone()))?;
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

    /// Adapts the mapper to documents that a JSON Schema has checked. A name in another case was not checked, so no column takes it.
    /// Binary data is in Base64.
    #[must_use]
    pub fn after_json_schema(self) -> Self {
        Self {
            follows_schema: true,
            ..self
        }
    }

    /// An ID that no other mapper in the process has.
    pub fn id(&self) -> u64 {
        self.id
    }

    pub fn columns(&self) -> &[Column] {
        self.columns.list()
    }

    /// Turns a document into a row. Rejects a document of which no field would reach the table.
    pub fn row<'a>(&'a self, record: &'a UserRecord) -> Result<Row<'a>, RecordError> {
        let row = self.any_row(record)?;
        let has_field = row.values.iter().zip(&self.sources).any(|(value, source)| {
            !matches!(value, Value::Missing) && !matches!(source, Some(Source::Metadata(_)))
        });
        if !has_field && !self.keeps_data {
            return Err(RecordError::NoColumn);
        }
        Ok(row)
    }

    /// Like [`Self::row`], but the row may be empty.
    pub fn any_row<'a>(&'a self, record: &'a UserRecord) -> Result<Row<'a>, RecordError> {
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
