//! Turns a message into JSON text.
//!
//! The fields of a message can come in any order and repeatedly. So a first pass notes where they are, and a second one writes them.

use std::ops::Range;

use jiff::SignedDuration;

use super::{
    BITS_32, BITS_64, Count, DELIMITED, Field, Form, GROUP, GROUP_END, Message, Schema, VARINT,
    Value,
};
use crate::error::{DEPTH_MAX, DecodeError, Decoding, misfit, within};
use crate::writer::{Input, TimeKind, Writer, from_zigzag};

/// Bounds the memory of the first pass to 32 MiB.
const OCCURRENCES_MAX: usize = 1 << 20;

/// One value on the wire. The default is the zero of every type.
#[derive(Clone, Copy, Default)]
struct Occurrence<'a> {
    /// An index of [`Message::fields`].
    field: u32,
    wire_type: u8,
    bits: u64,
    bytes: &'a [u8],
}

struct Decoder<'a, 'b> {
    schema: &'b Schema,
    writer: &'b mut Writer,
    /// The values of the messages that are being written, from the outermost one on.
    found: Vec<Occurrence<'a>>,
}

impl Schema {
    /// Leaves out the fields of the message that are not `wanted`.
    pub(crate) fn decode(
        &self,
        message: usize,
        data: &[u8],
        wanted: Option<&[String]>,
        writer: &mut Writer,
    ) -> Decoding {
        let mut decoder = Decoder {
            schema: self,
            writer,
            found: Vec::with_capacity(32),
        };
        let bytes = data;
        decoder.found.push(Occurrence {
            bytes,
            ..Occurrence::default()
        });
        decoder.message(message, 0..1, wanted)
    }
}

impl<'a> Decoder<'a, '_> {
    /// Writes the message that results from merging the values at `parts` of `found`.
    fn message(
        &mut self,
        index: usize,
        parts: Range<usize>,
        wanted: Option<&[String]>,
    ) -> Decoding {
        let message = &self.schema.messages[index];
        let start = self.found.len();
        let mut unknown = Vec::new();
        for part in parts {
            self.scan(message, self.found[part].bytes, start, &mut unknown)?;
        }
        if !self.found[start..].is_sorted_by_key(|it| it.field) {
            self.found[start..].sort_by_key(|it| it.field);
        }
        let own = start..self.found.len();
        let last = |field| {
            let found = self.found[own.clone()].iter().rfind(|it| it.field == field);
            found.copied().unwrap_or_default()
        };

        match message.form {
            Form::Object => self.object(message, own, wanted, &unknown)?,
            Form::Timestamp => self.writer.time(duration(last(0), last(1))?, TimeKind::Utc),
            Form::Duration => {
                let nanos = duration(last(0), last(1))?.as_nanos();
                // Protobuf's own JSON has no, three, six or nine decimal places.
                let units = [(1_000_000_000, 0), (1_000_000, 3), (1_000, 6)];
                let fitting = units.into_iter().find(|(unit, _)| nanos % unit == 0);
                let (unit, places) = fitting.unwrap_or((1, 9));
                self.writer.raw(b"\"");
                self.writer.decimal(&(nanos / unit).to_string(), places);
                self.writer.raw(b"s\"");
            }
            Form::Any => self.any(last(0).bytes, last(1))?,
            Form::Entry => {
                let keys = self.of_field(0, &own);
                self.key(&message.fields[0], keys.clone())?;
                self.field(&message.fields[1], keys.end..own.end)?;
            }
            Form::Unwrapped => {
                self.writer.descend()?;
                let set = self.found.get(start).map_or(0, |it| it.field);
                match message.fields.get(set as usize) {
                    Some(field) => self.field(field, self.of_field(set, &own))?,
                    None => self.writer.raw(b"null"),
                }
                self.writer.ascend();
            }
        }
        self.found.truncate(start);
        Ok(())
    }

    /// Adds the values in `data` to those of their message, which begin at `start`.
    fn scan(
        &mut self,
        message: &Message,
        data: &'a [u8],
        start: usize,
        unknown: &mut Vec<u8>,
    ) -> Decoding {
        let fields = &message.fields;
        let mut input = Input(data);
        while !input.0.is_empty() {
            let before = input.0;
            let (number, wire_type) = tag(&mut input)?;
            let mut occurrence = read(&mut input, number, wire_type, 0)?;
            let guess = number as usize - 1;
            let index = match fields.get(guess) {
                Some(field) if field.number == number => Ok(guess),
                _ => fields.binary_search_by_key(&number, |field| field.number),
            };
            let Ok(index) = index else {
                unknown.extend_from_slice(&before[..before.len() - input.0.len()]);
                continue;
            };
            let field = &fields[index];
            if !field.takes(wire_type) {
                return within(&field.name.text, misfit("the value has another type"));
            }
            occurrence.field =
                u32::try_from(index).expect("fields have different numbers of 32 bits");
            if field.oneof.is_some() {
                self.clear_oneof(fields, occurrence.field, start);
            }
            if self.found.len() == OCCURRENCES_MAX {
                return Err(DecodeError::TooLarge.into());
            }
            self.found.push(occurrence);
        }
        Ok(())
    }

    /// Removes the values of the other fields in the `oneof` of the field `set`.
    fn clear_oneof(&mut self, fields: &[Field], set: u32, start: usize) {
        let oneof = fields[set as usize].oneof;
        let is_member = |it: &Occurrence<'_>| fields[it.field as usize].oneof == oneof;
        // The members that remain are all of one field, so the search ends at the last one.
        while let Some(at) = self.found[start..].iter().rposition(is_member)
            && self.found[start + at].field != set
        {
            self.found.remove(start + at);
        }
    }

    /// The values of `field`, if `rest` begins with them.
    fn of_field(&self, field: u32, rest: &Range<usize>) -> Range<usize> {
        let values = self.found[rest.clone()].iter();
        rest.start..rest.start + values.take_while(|it| it.field == field).count()
    }

    fn object(
        &mut self,
        message: &Message,
        mut rest: Range<usize>,
        wanted: Option<&[String]>,
        unknown: &[u8],
    ) -> Decoding {
        self.writer.open(b'{')?;
        for (field, index) in message.fields.iter().zip(0..) {
            let values = self.of_field(index, &rest);
            rest.start = values.end;
            if wanted.is_none_or(|wanted| wanted.contains(&field.name.text)) {
                self.writer.key(&field.name);
                within(&field.name.text, self.field(field, values))?;
                self.writer.comma()?;
            }
        }
        if !unknown.is_empty() {
            self.writer.raw(br#""__unknown":"#);
            self.writer.bytes(unknown);
        }
        self.writer.close(b'}');
        Ok(())
    }

    fn field(&mut self, field: &Field, values: Range<usize>) -> Decoding {
        let [opening, closing] = match (field.count, field.value) {
            (Count::List, _) => *b"[]",
            (Count::Map, _) => *b"{}",
            (Count::Required, _) if values.is_empty() => {
                return misfit("the required field is missing");
            }
            (Count::NullIfAbsent, _) if values.is_empty() => {
                return self.scalar(Value::Null, Occurrence::default());
            }
            (_, Value::Message(index)) => return self.message(index, values, None),
            (_, value) => {
                let last = self.found[values].last().copied();
                return self.scalar(value, last.unwrap_or_default());
            }
        };
        self.writer.open(opening)?;
        for at in values {
            let occurrence = self.found[at];
            let wire_type = field.value.wire_type();
            if let Value::Message(index) = field.value {
                self.message(index, at..at + 1, None)?;
            } else if occurrence.wire_type == wire_type {
                self.scalar(field.value, occurrence)?;
            } else {
                let mut packed = Input(occurrence.bytes);
                while !packed.0.is_empty() {
                    self.scalar(field.value, read(&mut packed, field.number, wire_type, 0)?)?;
                    self.writer.comma()?;
                }
                continue;
            }
            self.writer.comma()?;
        }
        self.writer.close(closing);
        Ok(())
    }

    /// Writes the key of a map's entry.
    fn key(&mut self, field: &Field, values: Range<usize>) -> Decoding {
        let quote: &[u8] = if field.value == Value::String {
            b""
        } else {
            b"\""
        };
        self.writer.raw(quote);
        self.field(field, values)?;
        self.writer.raw(quote);
        self.writer.raw(b":");
        Ok(())
    }

    #[expect(
        clippy::cast_possible_truncation,
        reason = "types of 32 bits are defined as the low bits"
    )]
    fn scalar(&mut self, value: Value, Occurrence { bits, bytes, .. }: Occurrence<'_>) -> Decoding {
        let writer = &mut *self.writer;
        let low = bits as u32;
        match value {
            Value::Bool => writer.boolean(bits != 0),
            Value::Int32 | Value::Sfixed32 => writer.integer(low.cast_signed()),
            Value::Int64 | Value::Sfixed64 => writer.integer(bits.cast_signed()),
            Value::Uint32 | Value::Fixed32 => writer.integer(low),
            Value::Uint64 | Value::Fixed64 => writer.integer(bits),
            Value::Sint32 => writer.integer(from_zigzag(low.into())),
            Value::Sint64 => writer.integer(from_zigzag(bits)),
            Value::Float => writer.float(f32::from_bits(low)),
            Value::Double => writer.float(f64::from_bits(bits)),
            Value::String => writer.string(bytes)?,
            Value::Bytes => writer.bytes(bytes),
            Value::Enum(index) => match self.schema.enums[index].get(&low.cast_signed()) {
                Some(name) => writer.raw(&name.quoted),
                None => writer.integer(low.cast_signed()),
            },
            Value::Null | Value::Message(_) => writer.raw(b"null"),
        }
        Ok(())
    }

    /// Writes `@type` beside the fields of the message. A well-known type, or the bytes of an unknown one, are in `value`.
    fn any(&mut self, url: &[u8], packed: Occurrence<'a>) -> Decoding {
        let name = url.rsplit(|byte| *byte == b'/').next().unwrap_or_default();
        let index = str::from_utf8(name)
            .ok()
            .and_then(|name| self.schema.indexes.get(name));
        self.writer.open(b'{')?;
        self.writer.raw(br#""@type":"#);
        self.writer.string(url)?;
        let has_fields =
            index.is_some_and(|index| self.schema.messages[*index].form == Form::Object);
        if !has_fields {
            self.writer.raw(br#","value":"#);
        }
        let start = self.writer.text.len();
        match index.filter(|index| self.schema.messages[**index].form != Form::Entry) {
            None => self.writer.bytes(packed.bytes),
            Some(index) => {
                self.found.push(packed);
                self.message(*index, self.found.len() - 1..self.found.len(), None)?;
            }
        }
        if has_fields {
            // The fields lose their own braces.
            self.writer.text[start] = b',';
            self.writer.text.pop();
        }
        self.writer.close(b'}');
        Ok(())
    }
}

impl Field {
    fn takes(&self, wire_type: u8) -> bool {
        wire_type == self.value.wire_type()
            || wire_type == DELIMITED && self.count == Count::List
            || wire_type == GROUP && matches!(self.value, Value::Message(_))
    }
}

fn duration(seconds: Occurrence<'_>, nanos: Occurrence<'_>) -> Decoding<SignedDuration> {
    let whole = SignedDuration::from_secs(seconds.bits.cast_signed());
    let sum = whole.checked_add(SignedDuration::from_nanos(nanos.bits.cast_signed()));
    sum.map_or_else(|| misfit("the time is out of range"), Ok)
}

/// The number and the wire type of the next field.
fn tag(input: &mut Input<'_>) -> Decoding<(u32, u8)> {
    let tag = input.varint()?;
    match u32::try_from(tag >> 3) {
        Ok(number @ 1..) => Ok((number, (tag & 7) as u8)),
        _ => misfit("a field has no valid number"),
    }
}

/// Reads the value behind a tag, within `groups` groups.
fn read<'a>(
    input: &mut Input<'a>,
    number: u32,
    wire_type: u8,
    groups: usize,
) -> Decoding<Occurrence<'a>> {
    let mut value = Occurrence {
        wire_type,
        ..Occurrence::default()
    };
    match wire_type {
        VARINT => value.bits = input.varint()?,
        BITS_64 => value.bits = u64::from_le_bytes(input.array()?),
        BITS_32 => value.bits = u32::from_le_bytes(input.array()?).into(),
        DELIMITED => {
            let length = input.varint()?;
            value.bytes = input.take(length)?;
        }
        GROUP if groups == DEPTH_MAX => return Err(DecodeError::TooDeep.into()),
        GROUP => {
            let all = input.0;
            loop {
                value.bytes = &all[..all.len() - input.0.len()];
                match tag(input)? {
                    (ended, GROUP_END) if ended == number => break,
                    (inner, wire_type) => read(input, inner, wire_type, groups + 1)?,
                };
            }
        }
        _ => return misfit("a field has no valid wire type"),
    }
    Ok(value)
}
