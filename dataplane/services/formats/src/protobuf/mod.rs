//! Protocol Buffers. Source: <https://protobuf.dev/programming-guides/encoding/>
//!
//! `prost-reflect` describes the messages. Its decoder builds a tree of values for each record, and its reader of JSON rounds numbers,
//! so records are decoded and encoded with the tables of this module.

mod compile;
mod decode;
mod encode;

use std::collections::HashMap;

use anabranch_crds::data_stream::Framing;
use prost_reflect::{Cardinality, FieldDescriptor, FileDescriptor, Kind, MessageDescriptor};

pub(crate) use self::compile::{compile, is_protobuf_file};
use crate::FieldType;
use crate::error::{Decoding, misfit};
use crate::field_type::Nesting;
use crate::writer::{Input, Name, write_zigzag};

/// The wire types.
const VARINT: u8 = 0;
const BITS_64: u8 = 1;
const DELIMITED: u8 = 2;
const GROUP: u8 = 3;
const GROUP_END: u8 = 4;
const BITS_32: u8 = 5;

/// A file, with the files that it imports.
#[derive(Debug)]
pub(crate) struct Schema {
    file: FileDescriptor,
    messages: Vec<Message>,
    /// The index of each message, by its full name.
    indexes: HashMap<String, usize>,
    /// The messages of `file`, nested ones too, in the order of their full names. Glue numbers them so.
    sorted: Vec<usize>,
    /// The messages at the top of `file`. Confluent numbers them and the nested ones in the order of their definitions.
    outermost: Vec<usize>,
    /// The names of the values of each enum.
    enums: Vec<HashMap<i32, Name>>,
}

#[derive(Debug)]
struct Message {
    descriptor: MessageDescriptor,
    form: Form,
    /// In the order of their numbers.
    fields: Vec<Field>,
    nested: Vec<usize>,
}

/// How a message is written. The well-known types have their own forms.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Form {
    Object,
    /// The key and the value in a map.
    Entry,
    /// The value of the only field that is set.
    Unwrapped,
    Timestamp,
    Duration,
    Any,
}

#[derive(Debug)]
struct Field {
    name: Name,
    number: u32,
    /// `Kind` without its descriptor.
    value: Value,
    count: Count,
    /// Fields of one `oneof` have the same number here.
    oneof: Option<u32>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Value {
    Bool,
    Int32,
    Int64,
    Uint32,
    Uint64,
    Sint32,
    Sint64,
    Fixed32,
    Fixed64,
    Sfixed32,
    Sfixed64,
    Float,
    Double,
    String,
    Bytes,
    Null,
    Enum(usize),
    Message(usize),
}

/// How often a field occurs, and what its absence means.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Count {
    ZeroIfAbsent,
    NullIfAbsent,
    Required,
    List,
    Map,
}

impl Schema {
    pub(crate) fn new(file: FileDescriptor) -> Self {
        let pool = file.parent_pool();
        let names = pool.all_messages().map(|it| it.full_name().to_owned());
        let indexes: HashMap<_, _> = names.zip(0..).collect();
        let names = pool.all_enums().map(|it| it.full_name().to_owned());
        let enum_indexes: HashMap<_, _> = names.zip(0..).collect();
        let index = |message: MessageDescriptor| indexes[message.full_name()];

        let messages = pool.all_messages().map(|descriptor| {
            let fields = descriptor.fields();
            let mut fields: Vec<_> = fields
                .map(|it| Field::new(&it, &indexes, &enum_indexes))
                .collect();
            fields.sort_by_key(|field| field.number);
            Message {
                form: Form::of(&descriptor, &fields),
                nested: descriptor.child_messages().map(index).collect(),
                fields,
                descriptor,
            }
        });
        let enums = pool.all_enums().map(|descriptor| {
            let mut names = HashMap::new();
            // Of several names for one number, the first counts.
            for value in &descriptor.enum_descriptor_proto().value {
                names
                    .entry(value.number())
                    .or_insert_with(|| Name::new(value.name()));
            }
            names
        });
        let mut own: Vec<_> = pool
            .all_messages()
            .filter(|it| it.parent_file() == file)
            .collect();
        own.sort_by(|one, other| one.full_name().cmp(other.full_name()));
        Self {
            messages: messages.collect(),
            enums: enums.collect(),
            sorted: own.into_iter().map(index).collect(),
            outermost: file.messages().map(index).collect(),
            indexes,
            file,
        }
    }

    pub(crate) fn message_count(&self) -> usize {
        self.messages.len()
    }

    /// The message with this full name. Without a name, the only one at the top of the file.
    pub(crate) fn message(&self, name: Option<&str>) -> Option<usize> {
        match (name, &self.outermost[..]) {
            (Some(name), _) => self.indexes.get(name.trim_start_matches('.')).copied(),
            (None, [only]) => Some(*only),
            (None, _) => None,
        }
    }

    /// Reads which message of the file follows the header of a registry.
    pub(crate) fn read_index(&self, framing: Framing, input: &mut Input<'_>) -> Decoding<usize> {
        let pick = |all: &[usize], at: Option<usize>| {
            let found = at.and_then(|at| all.get(at).copied());
            found.map_or_else(|| misfit("the schema has no message with its index"), Ok)
        };
        if framing == Framing::Glue {
            return pick(&self.sorted, input.varint()?.try_into().ok());
        }
        // An empty path stands for the first message.
        let length = input.zigzag()?;
        let first = if length == 0 { 0 } else { input.zigzag()? };
        (1..length).try_fold(pick(&self.outermost, first.try_into().ok())?, |outer, _| {
            pick(
                &self.messages[outer].nested,
                input.zigzag()?.try_into().ok(),
            )
        })
    }

    /// The bytes for [`Self::read_index`]. `None` if the message is in an imported file.
    pub(crate) fn index_bytes(&self, framing: Framing, message: usize) -> Option<Vec<u8>> {
        let mut bytes = Vec::new();
        let descriptor = &self.messages[message].descriptor;
        if framing == Framing::Glue {
            let at = self.sorted.iter().position(|it| *it == message)?;
            prost::encoding::encode_varint(at as u64, &mut bytes);
        } else if framing == Framing::Confluent {
            // The path of a descriptor alternates between the number of a field and an index.
            let mut path: Vec<_> = descriptor
                .path()
                .iter()
                .skip(1)
                .step_by(2)
                .copied()
                .collect();
            if path == [0] {
                path.clear();
            }
            write_zigzag(path.len().try_into().ok()?, &mut bytes);
            for at in path {
                write_zigzag(at.into(), &mut bytes);
            }
        }
        (framing == Framing::None || descriptor.parent_file() == self.file).then_some(bytes)
    }

    pub(crate) fn field_type(&self, message: usize) -> FieldType {
        self.type_of(Value::Message(message), &mut Nesting::default())
    }

    fn type_of(&self, value: Value, nesting: &mut Nesting) -> FieldType {
        let index = match value {
            Value::Message(index) => index,
            Value::Bool => return FieldType::Boolean,
            Value::Int32 | Value::Sint32 | Value::Sfixed32 => return FieldType::Int,
            Value::Int64 | Value::Sint64 | Value::Sfixed64 | Value::Uint32 | Value::Fixed32 => {
                return FieldType::Bigint;
            }
            Value::Uint64 | Value::Fixed64 => return FieldType::Decimal,
            Value::Float => return FieldType::Float,
            Value::Double => return FieldType::Double,
            Value::Bytes => return FieldType::Binary,
            Value::String | Value::Null | Value::Enum(_) => return FieldType::String,
        };
        let message = &self.messages[index];
        match (message.form, &message.fields[..]) {
            (Form::Timestamp, _) => FieldType::Timestamp,
            (Form::Entry, [_, field]) => self.type_of(field.value, nesting),
            (Form::Unwrapped, [field]) if field.count == Count::ZeroIfAbsent => {
                self.type_of(field.value, nesting)
            }
            (Form::Object, fields) => nesting.of_struct(index, |nesting| {
                let typed = fields.iter().map(|field| {
                    let one = self.type_of(field.value, nesting);
                    let kind = match field.count {
                        Count::List => FieldType::List(one.into()),
                        Count::Map => FieldType::Map(one.into()),
                        _ => one,
                    };
                    (field.name.text.clone(), kind)
                });
                typed.collect()
            }),
            _ => FieldType::String,
        }
    }
}

impl Value {
    fn wire_type(self) -> u8 {
        match self {
            Self::Fixed64 | Self::Sfixed64 | Self::Double => BITS_64,
            Self::Fixed32 | Self::Sfixed32 | Self::Float => BITS_32,
            Self::String | Self::Bytes | Self::Message(_) => DELIMITED,
            _ => VARINT,
        }
    }
}

impl Form {
    fn of(message: &MessageDescriptor, fields: &[Field]) -> Self {
        let values: Vec<_> = fields.iter().map(|field| field.value).collect();
        match (
            message.full_name().strip_prefix("google.protobuf."),
            &values[..],
        ) {
            (_, [_, _]) if message.is_map_entry() => Self::Entry,
            (Some("Timestamp"), [Value::Int64, Value::Int32]) => Self::Timestamp,
            (Some("Duration"), [Value::Int64, Value::Int32]) => Self::Duration,
            (Some("Any"), [Value::String, Value::Bytes]) => Self::Any,
            (Some("Struct" | "Value" | "ListValue"), _) => Self::Unwrapped,
            (Some(_), [_]) if message.parent_file().name().ends_with("wrappers.proto") => {
                Self::Unwrapped
            }
            _ => Self::Object,
        }
    }
}

impl Field {
    fn new(
        field: &FieldDescriptor,
        messages: &HashMap<String, usize>,
        enums: &HashMap<String, usize>,
    ) -> Self {
        let value = match field.kind() {
            Kind::Bool => Value::Bool,
            Kind::Int32 => Value::Int32,
            Kind::Int64 => Value::Int64,
            Kind::Uint32 => Value::Uint32,
            Kind::Uint64 => Value::Uint64,
            Kind::Sint32 => Value::Sint32,
            Kind::Sint64 => Value::Sint64,
            Kind::Fixed32 => Value::Fixed32,
            Kind::Fixed64 => Value::Fixed64,
            Kind::Sfixed32 => Value::Sfixed32,
            Kind::Sfixed64 => Value::Sfixed64,
            Kind::Float => Value::Float,
            Kind::Double => Value::Double,
            Kind::String => Value::String,
            Kind::Bytes => Value::Bytes,
            Kind::Enum(it) if it.full_name() == "google.protobuf.NullValue" => Value::Null,
            Kind::Enum(it) => Value::Enum(enums[it.full_name()]),
            Kind::Message(it) => Value::Message(messages[it.full_name()]),
        };
        let count = match field.cardinality() {
            _ if field.is_map() => Count::Map,
            Cardinality::Repeated => Count::List,
            Cardinality::Required => Count::Required,
            _ if field.parent_message().is_map_entry() || !field.supports_presence() => {
                Count::ZeroIfAbsent
            }
            Cardinality::Optional => Count::NullIfAbsent,
        };
        let oneof = field.containing_oneof().filter(|it| it.fields().len() > 1);
        Self {
            name: Name::new(field.name()),
            number: field.number(),
            oneof: oneof.and_then(|it| Some(it.fields().next()?.number())),
            value,
            count,
        }
    }
}
