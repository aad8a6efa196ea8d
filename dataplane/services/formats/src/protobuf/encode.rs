//! Turns JSON into a message. It takes what the decoder writes, and changes no value.

use anabranch_json::{Kind, Node, Number};
use prost::encoding::encode_varint;
use prost_reflect::FieldDescriptor;

use super::{Count, DELIMITED, Field, Form, GROUP, GROUP_END, Message, Schema, Value};
use crate::EncodeError;
use crate::error::DEPTH_MAX;
use crate::json_input::{double, entries, float, nanos_of};
use crate::writer::{TimeKind, write_zigzag};

type Encoding = Result<(), EncodeError>;

const SECOND_NANOS: i128 = 1_000_000_000;

impl Schema {
    /// The caller checks that the decoder accepts the result, which covers required fields and the bytes in `__unknown`.
    pub(crate) fn encode(
        &self,
        index: usize,
        node: Node<'_>,
        depth: usize,
        output: &mut Vec<u8>,
    ) -> Encoding {
        if depth > DEPTH_MAX {
            return Err(EncodeError::new(format!(
                "it has more than {DEPTH_MAX} levels"
            )));
        }
        let message = &self.messages[index];
        match message.form {
            Form::Object | Form::Entry => self.write_object(message, node, None, depth, output),
            Form::Timestamp | Form::Duration => {
                let parts = node
                    .text()
                    .and_then(|text| seconds_and_nanos(&text, message.form));
                let parts = parts.ok_or_else(|| is_not(node.raw(), message.descriptor.name()))?;
                for (part, number) in parts.into_iter().zip(1..).filter(|(part, _)| *part != 0) {
                    write_tag(number, Value::Int64.wire_type(), output);
                    encode_varint(part.cast_unsigned(), output);
                }
                Ok(())
            }
            Form::Any => self.write_any(node, depth, output),
            Form::Unwrapped => {
                // The fields of `Value` have this order. The other types have one field.
                let of_value = match node.kind() {
                    Kind::Null => 0,
                    Kind::Number => 1,
                    Kind::String => 2,
                    Kind::True | Kind::False => 3,
                    Kind::Object => 4,
                    Kind::List => 5,
                };
                let field = message.fields.get(of_value).or(message.fields.first());
                field.map_or(Ok(()), |field| {
                    self.write_field(message, field, node, depth, output)
                })
            }
        }
    }

    /// A member that is `null` is absent.
    fn write_object(
        &self,
        message: &Message,
        node: Node<'_>,
        ignored: Option<&str>,
        depth: usize,
        output: &mut Vec<u8>,
    ) -> Encoding {
        if node.kind() != Kind::Object {
            return Err(is_not(node.raw(), message.descriptor.name()));
        }
        let mut set = Vec::new();
        for (name, value) in node.fields().filter(|(name, _)| Some(&**name) != ignored) {
            let descriptor = &message.descriptor;
            let named = descriptor.get_field_by_name(&name);
            let named = named.or_else(|| descriptor.get_field_by_json_name(&name));
            let field = named.and_then(|it| {
                message
                    .fields
                    .iter()
                    .find(|field| field.number == it.number())
            });
            let written = match field {
                None if name == "__unknown" => base64(value).map(|bytes| output.extend(bytes)),
                None => Err(EncodeError::new("the schema has no such field")),
                Some(_) if value.kind() == Kind::Null => Ok(()),
                Some(field) if set.contains(&field.oneof.unwrap_or(field.number)) => Err(
                    EncodeError::new("the field, or another one of its oneof, already has a value"),
                ),
                Some(field) => {
                    set.push(field.oneof.unwrap_or(field.number));
                    self.write_field(message, field, value, depth, output)
                }
            };
            written.map_err(|error| error.within(&name))?;
        }
        Ok(())
    }

    fn write_field(
        &self,
        message: &Message,
        field: &Field,
        node: Node<'_>,
        depth: usize,
        output: &mut Vec<u8>,
    ) -> Encoding {
        let descriptor = descriptor_of(message, field);
        match (field.count, field.value, node.kind()) {
            (Count::List, _, Kind::List) if descriptor.is_packed() => {
                let mut packed = Vec::new();
                for item in node.elements() {
                    write_scalar(&descriptor, field.value, item, &mut packed)?;
                }
                if !packed.is_empty() {
                    write_delimited(field.number, &packed, output);
                }
            }
            (Count::List, _, Kind::List) => {
                for item in node.elements() {
                    self.write_value(&descriptor, field, item, depth, output)?;
                }
            }
            (Count::Map, Value::Message(index), Kind::Object)
                if let Some(entries) = entries(node) =>
            {
                for (key, value) in entries {
                    let entry = self.entry(&self.messages[index], &key, value, depth);
                    write_delimited(field.number, &entry.map_err(|it| it.within(&key))?, output);
                }
            }
            (Count::List, ..) => return Err(is_not(node.raw(), "list")),
            (Count::Map, ..) => return Err(is_not(node.raw(), "map")),
            _ => self.write_value(&descriptor, field, node, depth, output)?,
        }
        Ok(())
    }

    fn entry(
        &self,
        entry: &Message,
        key: &str,
        value: Node<'_>,
        depth: usize,
    ) -> Result<Vec<u8>, EncodeError> {
        let [key_field, value_field] = &entry.fields[..] else {
            return Err(EncodeError::new("the schema of the map is invalid"));
        };
        let mut bytes = Vec::new();
        write_tag(key_field.number, key_field.value.wire_type(), &mut bytes);
        scalar(key_field.value, key, &mut bytes).ok_or_else(|| is_not(key, "key of this map"))?;
        self.write_field(entry, value_field, value, depth, &mut bytes)?;
        Ok(bytes)
    }

    /// Writes one value with its tag, unless it is the zero that an absent field stands for.
    fn write_value(
        &self,
        descriptor: &FieldDescriptor,
        field: &Field,
        node: Node<'_>,
        depth: usize,
        output: &mut Vec<u8>,
    ) -> Encoding {
        let mut bytes = Vec::new();
        let Value::Message(index) = field.value else {
            write_scalar(descriptor, field.value, node, &mut bytes)?;
            if field.count != Count::ZeroIfAbsent || bytes.iter().any(|byte| *byte != 0) {
                write_tag(field.number, field.value.wire_type(), output);
                output.extend(bytes);
            }
            return Ok(());
        };
        self.encode(index, node, depth + 1, &mut bytes)?;
        if descriptor.is_group() {
            write_tag(field.number, GROUP, output);
            output.extend(bytes);
            write_tag(field.number, GROUP_END, output);
        } else {
            write_delimited(field.number, &bytes, output);
        }
        Ok(())
    }

    fn write_any(&self, node: Node<'_>, depth: usize, output: &mut Vec<u8>) -> Encoding {
        let url = node.get("@type").and_then(Node::text);
        let url = url.ok_or_else(|| is_not(node.raw(), "message with a @type"))?;
        let index = self.indexes.get(url.rsplit('/').next().unwrap_or_default());
        let known = index.map(|index| (*index, &self.messages[*index]));
        let value = node.get("value").filter(|_| node.fields().count() == 2);
        let mut packed = Vec::new();
        match (known.filter(|(_, it)| it.form != Form::Entry), value) {
            (Some((_, message)), _) if message.form == Form::Object => {
                self.write_object(message, node, Some("@type"), depth + 1, &mut packed)?;
            }
            (Some((index, _)), Some(value)) => self.encode(index, value, depth + 1, &mut packed)?,
            (None, Some(value)) => packed = base64(value)?,
            (_, None) => return Err(is_not(node.raw(), "message with a @type and a value")),
        }
        write_delimited(1, url.as_bytes(), output);
        write_delimited(2, &packed, output);
        Ok(())
    }
}

fn descriptor_of(message: &Message, field: &Field) -> FieldDescriptor {
    let descriptor = message.descriptor.get_field(field.number);
    descriptor.expect("the fields come from this descriptor")
}

fn is_not(json: &str, expected: &str) -> EncodeError {
    EncodeError::new(format!("{json:.60} is not a {expected}"))
}

fn base64(node: Node<'_>) -> Result<Vec<u8>, EncodeError> {
    let decoded = node
        .text()
        .and_then(|text| base64_simd::STANDARD.decode_to_vec(text.as_bytes()).ok());
    decoded.ok_or_else(|| is_not(node.raw(), "text in Base64"))
}

/// The fraction of a `Timestamp` is never negative, and that of a `Duration` has the sign of its seconds.
fn seconds_and_nanos(text: &str, form: Form) -> Option<[i64; 2]> {
    let parts = if form == Form::Timestamp {
        let nanos = nanos_of(text, TimeKind::Utc)?;
        [
            nanos.div_euclid(SECOND_NANOS),
            nanos.rem_euclid(SECOND_NANOS),
        ]
    } else {
        let nanos = Number::parse(text.strip_suffix('s')?)?.scaled(9)?;
        [nanos / SECOND_NANOS, nanos % SECOND_NANOS]
    };
    Some([parts[0].try_into().ok()?, parts[1].try_into().ok()?])
}

fn write_scalar(
    descriptor: &FieldDescriptor,
    value: Value,
    node: Node<'_>,
    output: &mut Vec<u8>,
) -> Encoding {
    let kind = descriptor.kind();
    let written = match (value, node.text()) {
        (Value::String | Value::Bytes, None) => None,
        (Value::Enum(_), Some(name)) => {
            let named = kind.as_enum().and_then(|it| it.get_value_by_name(&name));
            named.map(|it| encode_varint(i64::from(it.number()).cast_unsigned(), output))
        }
        (_, text) => scalar(value, text.as_deref().unwrap_or(node.raw()), output),
    };
    written.ok_or_else(|| is_not(node.raw(), &format!("value of the type {kind:?}")))
}

/// Writes a value without a tag. `text` is the content of a string, or the JSON of another value.
fn scalar(value: Value, text: &str, output: &mut Vec<u8>) -> Option<()> {
    fn integer<T: TryFrom<i128>>(text: &str) -> Option<T> {
        Number::parse(text)?.scaled(0)?.try_into().ok()
    }
    match value {
        Value::Bool => output.push(text.parse::<bool>().ok()?.into()),
        Value::Null => (text == "null").then(|| output.push(0))?,
        Value::Int32 | Value::Enum(_) => {
            encode_varint(i64::from(integer::<i32>(text)?).cast_unsigned(), output);
        }
        Value::Int64 => encode_varint(integer::<i64>(text)?.cast_unsigned(), output),
        Value::Uint32 => encode_varint(integer::<u32>(text)?.into(), output),
        Value::Uint64 => encode_varint(integer(text)?, output),
        Value::Sint32 => write_zigzag(integer::<i32>(text)?.into(), output),
        Value::Sint64 => write_zigzag(integer(text)?, output),
        Value::Fixed32 => output.extend(integer::<u32>(text)?.to_le_bytes()),
        Value::Fixed64 => output.extend(integer::<u64>(text)?.to_le_bytes()),
        Value::Sfixed32 => output.extend(integer::<i32>(text)?.to_le_bytes()),
        Value::Sfixed64 => output.extend(integer::<i64>(text)?.to_le_bytes()),
        Value::Float => output.extend(float(text)?.to_le_bytes()),
        Value::Double => output.extend(double(text)?.to_le_bytes()),
        Value::String => write_bytes(text.as_bytes(), output),
        Value::Bytes => write_bytes(&base64_simd::STANDARD.decode_to_vec(text).ok()?, output),
        Value::Message(_) => return None,
    }
    Some(())
}

fn write_tag(number: u32, wire_type: u8, output: &mut Vec<u8>) {
    encode_varint(u64::from(number) << 3 | u64::from(wire_type), output);
}

fn write_delimited(number: u32, bytes: &[u8], output: &mut Vec<u8>) {
    write_tag(number, DELIMITED, output);
    write_bytes(bytes, output);
}

fn write_bytes(bytes: &[u8], output: &mut Vec<u8>) {
    encode_varint(bytes.len() as u64, output);
    output.extend_from_slice(bytes);
}
