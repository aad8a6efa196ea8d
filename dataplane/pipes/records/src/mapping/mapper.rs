//! Finds the value of each column in a document.

use std::borrow::Cow;
use std::sync::atomic::{AtomicU64, Ordering};

use anabranch_crds::pipe::{BinaryEncoding, Mapping, Metadata};

use super::convert::{Converter, Reader};
use super::path::{is_same_name, rest_after};
use super::source::Notation;
use super::value::write_object;
use super::{Column, Columns, FieldPath, Found, Source, Value};
use crate::json::Node;
use crate::record::{CHANGE_FIELD, Parsed, UserRecord};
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
    /// See [`Self::for_updates`].
    updates: bool,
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
            updates: false,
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

    /// Adapts the mapper to rows that update stored ones. A missing value keeps the stored one, so a field below `null` is `NULL`.
    #[must_use]
    pub fn for_updates(self) -> Self {
        Self {
            updates: true,
            ..self
        }
    }

    /// Whether `mapping` names the column with this index.
    pub(super) fn is_mapped(&self, index: usize) -> bool {
        self.sources[index].is_some()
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
            let by_name = node.map_or(Found::Nothing, Found::Node);
            let found = match source {
                None => by_name,
                Some(Source::Field(path, _))
                    if node.is_some() && is_same_name(path.as_str(), &column.name) =>
                {
                    by_name
                }
                Some(source) => {
                    // The column does not take the field with its name, unless its path says so.
                    let passed_over = root.zip(node).and_then(|(root, node)| name_of(node, root));
                    converter.unmapped.extend(passed_over);
                    source.find(record, root)
                }
            };
            let mut notation = source.as_ref().map_or(plain, Source::notation);
            if record.has_base64 {
                notation.encoding.get_or_insert(BinaryEncoding::Base64);
            }
            values.push(match converter.convert(column, found, notation)? {
                Value::Missing if self.is_erased(source.as_ref(), root) => Value::Null,
                value => value,
            });
        }

        let mut unmapped = match root {
            Some(root) if !self.keeps_data => {
                self.without_paths(converter.unmapped, root, &record.parsed)
            }
            _ => Vec::new(),
        };
        if record.has_base64 {
            // The decoder has added this field, so it needs no column.
            unmapped.retain(|name| !name.starts_with(CHANGE_FIELD));
        }
        Ok(Row { values, unmapped })
    }

    fn is_erased(&self, source: Option<&Source>, root: Option<Node<'_>>) -> bool {
        match (source, root) {
            (Some(Source::Field(path, _)), Some(root)) => self.updates && path.is_erased(root),
            _ => false,
        }
    }

    /// What remains of the fields with these names, if the paths of `mapping` take their parts.
    fn without_paths<'a>(
        &self,
        names: Vec<Cow<'a, str>>,
        root: Node<'a>,
        parsed: &'a Parsed,
    ) -> Vec<Cow<'a, str>> {
        let paths = self.sources.iter().filter_map(|source| match source {
            Some(Source::Field(path, _)) => Some(path.as_str()),
            _ => None,
        });
        let mut left = Vec::new();
        for name in names {
            let rests = paths.clone().filter_map(|path| rest_after(path, &name));
            let rests: Vec<&str> = rests.collect();
            if rests.is_empty() {
                left.push(name);
            } else if let Some(node) = FieldPath::new(&name).find(root, parsed) {
                add_fields_off_paths(&name, node, &rests, &mut left);
            }
        }
        left
    }
}

fn name_of<'a>(field: Node<'a>, object: Node<'a>) -> Option<Cow<'a, str>> {
    let mut fields = object.fields();
    let found = fields.find(|(_, node)| std::ptr::eq(node.raw(), field.raw()));
    found.map(|(name, _)| name)
}

/// Adds the fields below `node` that none of the `paths` leads to. The paths begin at `node`, whose own path is `prefix`.
fn add_fields_off_paths(
    prefix: &str,
    node: Node<'_>,
    paths: &[&str],
    left: &mut Vec<Cow<'_, str>>,
) {
    if paths.contains(&"") {
        return;
    }
    for (name, child) in node.fields() {
        let rests = paths.iter().filter_map(|path| rest_after(path, &name));
        let rests: Vec<&str> = rests.collect();
        if rests.is_empty() {
            left.push(format!("{prefix}.{name}").into());
        } else if !rests.contains(&"") {
            add_fields_off_paths(&format!("{prefix}.{name}"), child, &rests, left);
        }
    }
}
