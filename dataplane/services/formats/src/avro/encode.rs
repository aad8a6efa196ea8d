//! Turns JSON into the binary encoding of Avro. It takes what the decoder writes, and changes no value.

use std::collections::HashMap;

use anabranch_json::{Kind, Node, Number, Tape};
use num_bigint::{BigInt, Sign};
use uuid::Uuid;

use super::{
    Branch, DURATION_PARTS, Definition, Field, Meaning, PRECISION_MAX, Schema, TimeType, Type,
};
use crate::EncodeError;
use crate::error::DEPTH_MAX;
use crate::json_input::{double, entries, float, nanos_of};
use crate::writer::write_zigzag;

type Encoding = Result<(), EncodeError>;

/// Where a value is.
#[derive(Clone, Copy, Default)]
struct Place {
    depth: usize,
    /// The default of a field has its own spelling of bytes and unions.
    is_default: bool,
}

impl Schema {
    pub(crate) fn encode(&self, document: Node<'_>, output: &mut Vec<u8>) -> Encoding {
        self.write(&self.root, document, Place::default(), output)
    }

    fn write(
        &self,
        kind: &Type,
        node: Node<'_>,
        mut place: Place,
        output: &mut Vec<u8>,
    ) -> Encoding {
        // A level of a record can have a union too.
        place.depth += 1;
        if place.depth > 2 * DEPTH_MAX {
            return Err(EncodeError::new(format!(
                "it has more than {DEPTH_MAX} levels"
            )));
        }
        let written = match (kind, node.kind()) {
            (Type::Union(branches), _) => return self.write_union(branches, node, place, output),
            (Type::Array(items), Kind::List) => {
                write_count(node.elements().count(), output);
                for item in node.elements() {
                    self.write(items, item, place, output)?;
                }
                output.extend(node.elements().next().map(|_| 0));
                Some(())
            }
            (Type::Map(values), Kind::Object) if let Some(entries) = entries(node) => {
                write_count(entries.len(), output);
                for (key, value) in entries {
                    write_bytes(key.as_bytes(), output);
                    self.write(values, value, place, output)?;
                }
                output.extend(node.fields().next().map(|_| 0));
                Some(())
            }
            (Type::Named(index), _) => match &self.named[*index].definition {
                Definition::Record(fields) if node.kind() == Kind::Object => {
                    return self.write_record(fields, node, place, output);
                }
                Definition::Record(_) => None,
                Definition::Enum(symbols) => {
                    let text = node.text();
                    let index = symbols
                        .iter()
                        .position(|it| Some(&*it.text) == text.as_deref());
                    index.map(|index| write_count(index, output))
                }
                Definition::Fixed(size, meaning) => binary(node, *meaning, place)
                    .and_then(|bytes| fixed(bytes, *size, *meaning))
                    .map(|bytes| output.extend(bytes)),
            },
            _ => scalar(kind, node, place, output),
        };
        written.ok_or_else(|| {
            let expected = match kind {
                Type::Time(_) => {
                    "a time of this precision, with an offset only if its type has a time zone"
                }
                Type::Bytes(Meaning::Bytes) => "Base64",
                Type::Bytes(_) => "a decimal of this precision and scale",
                _ => &format!("a value of the type {}", self.name_of(kind)),
            };
            EncodeError::new(format!("{:.60} is not {expected}", node.raw()))
        })
    }

    fn write_record(
        &self,
        fields: &[Field],
        node: Node<'_>,
        place: Place,
        output: &mut Vec<u8>,
    ) -> Encoding {
        let mut given: HashMap<_, _> = node.fields().collect();
        for Field {
            name,
            kind,
            default,
        } in fields
        {
            let written = if let Some(value) = given.remove(name.text.as_str()) {
                self.write(kind, value, place, output)
            } else {
                let text = default.as_deref().unwrap_or("null").as_bytes();
                let tape = Tape::parse(text).expect("serde_json has written it");
                let place = Place {
                    is_default: true,
                    ..place
                };
                let written = self.write(kind, tape.root(text), place, output);
                written
                    .map_err(|_| EncodeError::new("the field is missing, and has no valid default"))
            };
            written.map_err(|error| error.within(&name.text))?;
        }
        match given.keys().min() {
            Some(name) => Err(EncodeError::new("the schema has no such field").within(name)),
            None => Ok(()),
        }
    }

    fn write_union(
        &self,
        branches: &[Branch],
        node: Node<'_>,
        place: Place,
        output: &mut Vec<u8>,
    ) -> Encoding {
        let start = output.len();
        let mut error = None;
        for (index, Branch { tag, kind }) in branches.iter().enumerate() {
            let value = match tag {
                Some(tag) if !place.is_default => {
                    node.get(&tag.text).filter(|_| node.fields().count() == 1)
                }
                _ => {
                    Some(node).filter(|_| matches!(kind, Type::Null) == (node.kind() == Kind::Null))
                }
            };
            let Some(value) = value else { continue };
            write_count(index, output);
            match self.write(kind, value, place, output) {
                Ok(()) => return Ok(()),
                Err(failure) => error = Some(failure),
            }
            output.truncate(start);
        }
        Err(error.unwrap_or_else(|| {
            let tags = branches
                .iter()
                .filter_map(|it| Some(it.tag.as_ref()?.text.as_str()));
            EncodeError::new(match tags.collect::<Vec<_>>().join(", ").as_str() {
                "" => format!("the union has no branch for {:.60}", node.raw()),
                tags => format!("a value of this union is an object with one of the fields {tags}"),
            })
        }))
    }
}

fn scalar(kind: &Type, node: Node<'_>, place: Place, output: &mut Vec<u8>) -> Option<()> {
    let text = node.text();
    let digits = text.as_deref().unwrap_or(node.raw());
    let number = || Number::parse(digits);
    match (kind, node.kind()) {
        (Type::Null, Kind::Null) => {}
        (Type::Boolean, Kind::True | Kind::False) => {
            output.push(u8::from(node.kind() == Kind::True));
        }
        (Type::Int, _) => write_zigzag(i32::try_from(number()?.to_i64()?).ok()?.into(), output),
        (Type::Long, _) => write_zigzag(number()?.to_i64()?, output),
        (Type::Float, _) => output.extend(float(digits)?.to_le_bytes()),
        (Type::Double, _) => output.extend(double(digits)?.to_le_bytes()),
        (Type::String, _) => write_bytes(text?.as_bytes(), output),
        (Type::Bytes(meaning), _) => write_bytes(&binary(node, *meaning, place)?, output),
        (Type::Time(time), _) => {
            let count = match &text {
                Some(text) => count_of(text, *time)?,
                None => number()?.to_i64()?,
            };
            (!time.is_int || i32::try_from(count).is_ok()).then(|| write_zigzag(count, output))?;
        }
        _ => return None,
    }
    Some(())
}

/// A time in the unit of its type, if that loses nothing.
fn count_of(text: &str, time: TimeType) -> Option<i64> {
    let nanos = nanos_of(text, time.kind)?;
    let unit = i128::from(time.unit_nanos);
    i64::try_from(nanos / unit)
        .ok()
        .filter(|_| nanos % unit == 0)
}

fn binary(node: Node<'_>, meaning: Meaning, place: Place) -> Option<Vec<u8>> {
    let text = node.text();
    if place.is_default {
        return text?
            .chars()
            .map(|letter| u8::try_from(letter).ok())
            .collect();
    }
    let digits = text.as_deref().unwrap_or(node.raw());
    Some(match meaning {
        Meaning::Bytes => base64_simd::STANDARD.decode_to_vec(text?.as_bytes()).ok()?,
        Meaning::Uuid => text?.parse::<Uuid>().ok()?.as_bytes().to_vec(),
        Meaning::Decimal { precision, scale } => {
            let (value, own_scale) = unscaled(digits)?;
            let shift = i32::try_from(scale).ok()? - own_scale;
            let factor = BigInt::from(10).pow(shift.unsigned_abs());
            let value = if shift >= 0 {
                value * factor
            } else {
                ((&value % &factor).sign() == Sign::NoSign).then(|| value / factor)?
            };
            (value.magnitude().to_string().len() <= precision)
                .then(|| value.to_signed_bytes_be())?
        }
        Meaning::BigDecimal => {
            let (value, scale) = unscaled(digits)?;
            let mut bytes = Vec::new();
            write_bytes(&value.to_signed_bytes_be(), &mut bytes);
            write_zigzag(scale.into(), &mut bytes);
            bytes
        }
        Meaning::Duration => {
            let part = |name| Some(node.get(name)?.raw().parse::<u32>().ok()?.to_le_bytes());
            DURATION_PARTS
                .into_iter()
                .map(part)
                .collect::<Option<Vec<_>>>()?
                .concat()
        }
    })
}

/// The digits of a number, and how many of them are behind the point.
fn unscaled(text: &str) -> Option<(BigInt, i32)> {
    Number::parse(text).filter(|_| text.len() <= 2 * PRECISION_MAX)?;
    let (mantissa, exponent) = text.split_once(['e', 'E']).unwrap_or((text, "0"));
    let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
    let scale = i32::try_from(fraction.len()).ok()? - i32::from(exponent.parse::<i16>().ok()?);
    Some((format!("{whole}{fraction}").parse().ok()?, scale))
}

fn fixed(bytes: Vec<u8>, size: u64, meaning: Meaning) -> Option<Vec<u8>> {
    let missing = usize::try_from(size).ok()?.checked_sub(bytes.len())?;
    if missing == 0 {
        return Some(bytes);
    }
    let sign = if *bytes.first()? >= 0x80 { 0xFF } else { 0 };
    let is_padded = matches!(meaning, Meaning::Decimal { .. }) && missing <= PRECISION_MAX;
    is_padded.then(|| [vec![sign; missing], bytes].concat())
}

fn write_count(count: usize, output: &mut Vec<u8>) {
    write_zigzag((count as u64).cast_signed(), output);
}

fn write_bytes(bytes: &[u8], output: &mut Vec<u8>) {
    write_count(bytes.len(), output);
    output.extend_from_slice(bytes);
}
