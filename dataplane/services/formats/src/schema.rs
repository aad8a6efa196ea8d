//! A schema of either type, ready for records.

use std::sync::{Arc, OnceLock};

use anabranch_crds::data_stream::{FormatType, Framing};
use bytes::Bytes;

use crate::api::Files;
use crate::error::{Decoding, misfit};
use crate::writer::{Input, Writer};
use crate::{FieldType, SchemaError, avro, protobuf};

#[derive(Debug)]
pub(crate) struct Schema {
    pub body: Body,
    /// The type of the records, or of each message. Only pipes need it.
    types: Vec<OnceLock<Arc<FieldType>>>,
}

#[derive(Debug)]
pub(crate) enum Body {
    Avro(avro::Schema),
    Protobuf(protobuf::Schema),
}

/// The content of a record.
#[derive(Debug)]
pub struct Decoded {
    /// JSON texts. Only a container file has another number than one.
    pub documents: Vec<Bytes>,
    /// The type of the documents. `None` for JSON.
    pub kind: Option<Arc<FieldType>>,
}

impl Schema {
    /// Compiles the file `name`, which may use the other `files`.
    pub(crate) fn compile(
        kind: FormatType,
        name: &str,
        files: &Files,
    ) -> Result<Self, SchemaError> {
        let body = if kind == FormatType::Avro {
            let others: Vec<_> = files.values().map(String::as_str).collect();
            avro::Schema::parse(&files[name], &others).map(Body::Avro)
        } else {
            let file = protobuf::compile(name, files);
            file.map(|file| Body::Protobuf(protobuf::Schema::new(file)))
        };
        let name = name.to_owned();
        let body = body.map_err(|reason| SchemaError::Invalid { name, reason })?;
        let count = match &body {
            Body::Avro(_) => 1,
            Body::Protobuf(schema) => schema.message_count(),
        };
        let types = vec![OnceLock::new(); count];
        Ok(Self { body, types })
    }

    /// Decodes what follows the header of a record. `message` is that of Protobuf, unless the framing names one.
    pub(crate) fn decode(
        &self,
        data: &[u8],
        framing: Framing,
        mut message: usize,
        wanted: Option<&[String]>,
    ) -> Decoding<Decoded> {
        let mut writer = Writer::for_data(data);
        let mut input = Input(data);
        match &self.body {
            Body::Avro(schema) => {
                schema.decode(&mut input, wanted, &mut writer)?;
                if !input.0.is_empty() {
                    return misfit("bytes remain after its last field");
                }
            }
            Body::Protobuf(schema) => {
                if framing != Framing::None {
                    message = schema.read_index(framing, &mut input)?;
                }
                schema.decode(message, input.0, wanted, &mut writer)?;
            }
        }
        // A pipe counts only the length of a document as its memory.
        let text = Bytes::from(writer.text.into_boxed_slice());
        Ok(self.decoded(vec![text], message))
    }

    pub(crate) fn decoded(&self, documents: Vec<Bytes>, message: usize) -> Decoded {
        let kind = self.types[message].get_or_init(|| {
            Arc::new(match &self.body {
                Body::Avro(schema) => schema.field_type(),
                Body::Protobuf(schema) => schema.field_type(message),
            })
        });
        Decoded {
            documents,
            kind: Some(Arc::clone(kind)),
        }
    }
}
