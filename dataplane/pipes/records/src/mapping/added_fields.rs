//! `spec.mapping` for targets without columns: each entry sets a field of the document.

use std::borrow::Cow;

use anabranch_crds::pipe::{Mapping, Metadata};

use super::convert::{Converter, Reader};
use super::{Column, DataType, Source, Value};
use crate::batch::UserRecord;
use crate::decode::RecordError;
use crate::json::write_string;

#[derive(Debug)]
pub(crate) struct AddedFields(Vec<(Column, Source)>);

impl AddedFields {
    pub(crate) fn new(mapping: &Mapping) -> Self {
        let fields = mapping.iter().map(|(name, source)| {
            let column = Column::optional(name, DataType::Json);
            (column, Source::new(name, source))
        });
        Self(fields.collect())
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The JSON object on one line. An added field replaces one with its name.
    pub(crate) fn line<'a>(&self, record: &'a UserRecord) -> Result<Cow<'a, [u8]>, RecordError> {
        if self.is_empty() {
            return record.line();
        }
        let data = Source::Metadata(Metadata::Data);
        let root = match record.object() {
            Err(_) if self.0.iter().any(|(_, source)| *source == data) => None,
            root => Some(root?),
        };
        let mut converter = Converter {
            ignores_case: true,
            reader: Reader::File,
            unmapped: Vec::new(),
        };
        let mut added = Vec::new();
        for (column, source) in &self.0 {
            let found = source.find(record, root);
            match converter.convert(column, found, source.notation())? {
                Value::Missing => {}
                value => added.push((Cow::Borrowed(column.name.as_str()), value)),
            }
        }
        let own = root.iter().flat_map(|root| root.fields());
        let own = own.filter(|(name, _)| added.iter().all(|(added, _)| added != name));
        let own = own.map(|(name, node)| (name, Value::Json(node)));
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
