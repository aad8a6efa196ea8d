//! Applies `spec.mapping` for targets without columns: each entry sets a field of the document.

use std::borrow::Cow;

use anabranch_crds::pipe::{Mapping, Metadata};

use super::convert::{Converter, Reader};
use super::{Column, DataType, Source, Value};
use crate::json::write_string;
use crate::record::UserRecord;
use crate::record_error::RecordError;

/// The fields that `spec.mapping` adds to each document.
#[derive(Debug)]
pub struct AddedFields(Vec<AddedField>);

#[derive(Debug)]
struct AddedField {
    column: Column,
    source: Source,
}

impl AddedFields {
    pub fn new(mapping: &Mapping) -> Self {
        let fields = mapping.iter().map(|(name, source)| AddedField {
            column: Column::optional(name, DataType::Json),
            source: Source::new(name, source),
        });
        Self(fields.collect())
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The document as a JSON object on one line. An added field replaces a field of the document with the same name.
    pub fn line<'a>(&self, record: &'a UserRecord) -> Result<Cow<'a, [u8]>, RecordError> {
        if self.is_empty() {
            return record.line();
        }

        let data = Source::Metadata(Metadata::Data);
        let root = match record.object() {
            Err(_) if self.0.iter().any(|field| field.source == data) => None,
            root => Some(root?),
        };

        let mut converter = Converter {
            ignores_case: true,
            reader: Reader::File,
            unmapped: Vec::new(),
        };
        let mut added = Vec::new();
        for AddedField { column, source } in &self.0 {
            let found = source.find(record, root);
            match converter.convert(column, found, source.notation())? {
                Value::Missing => {}
                value => added.push((Cow::Borrowed(column.name.as_str()), value)),
            }
        }

        let own = root
            .iter()
            .flat_map(|root| root.fields())
            .filter(|(name, _)| added.iter().all(|(added, _)| added != name))
            .map(|(name, node)| (name, Value::Json(node)));

        let mut line = vec![b'{'];
        for (name, value) in own.chain(added.iter().cloned()) {
            if line.len() > 1 {
                line.push(b',');
            }
            write_string(&name, &mut line);
            line.push(b':');
            value.write_json(&mut line);
        }
        line.push(b'}');
        Ok(Cow::Owned(line))
    }
}
