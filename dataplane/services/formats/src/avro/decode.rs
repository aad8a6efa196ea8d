//! Turns the binary encoding of Avro into JSON text.

use jiff::SignedDuration;
use num_bigint::BigInt;
use uuid::Uuid;

use super::{DURATION_PARTS, Definition, Field, Meaning, PRECISION_MAX, Schema, TimeType, Type};
use crate::error::{Decoding, misfit, within};
use crate::writer::{Input, Name, Writer};

const SECOND_NANOS: i64 = 1_000_000_000;

impl Schema {
    /// Decodes the next value. If it is a record, leaves out the fields that are not `wanted`.
    pub(crate) fn decode(
        &self,
        input: &mut Input<'_>,
        wanted: Option<&[String]>,
        writer: &mut Writer,
    ) -> Decoding {
        if let Type::Named(index) = self.root
            && let Definition::Record(fields) = &self.named[index].definition
        {
            return self.record(fields, wanted, input, writer);
        }
        self.value(&self.root, input, writer)
    }

    fn record(
        &self,
        fields: &[Field],
        wanted: Option<&[String]>,
        input: &mut Input<'_>,
        writer: &mut Writer,
    ) -> Decoding {
        writer.open(b'{')?;
        for Field { name, kind, .. } in fields {
            if wanted.is_some_and(|wanted| !wanted.contains(&name.text)) {
                let length = writer.text.len();
                writer.is_muted = true;
                within(&name.text, self.value(kind, input, writer))?;
                writer.is_muted = false;
                writer.text.truncate(length);
                continue;
            }
            writer.key(name);
            within(&name.text, self.value(kind, input, writer))?;
            writer.comma()?;
        }
        writer.close(b'}');
        Ok(())
    }

    fn value(&self, kind: &Type, input: &mut Input<'_>, writer: &mut Writer) -> Decoding {
        match kind {
            Type::Null => writer.raw(b"null"),
            Type::Boolean => match input.array()? {
                [byte @ (0 | 1)] => writer.boolean(byte == 1),
                _ => return misfit("a boolean is neither 0 nor 1"),
            },
            Type::Int => writer.integer(int(input)?),
            Type::Long => writer.integer(input.zigzag()?),
            Type::Float => writer.float(f32::from_le_bytes(input.array()?)),
            Type::Double => writer.float(f64::from_le_bytes(input.array()?)),
            Type::Bytes(meaning) => binary(bytes(input)?, *meaning, writer)?,
            Type::String => writer.string(bytes(input)?)?,
            Type::Time(time) => writer.time(since_epoch(*time, input)?, time.kind),
            Type::Array(items) => {
                writer.open(b'[')?;
                each_item(input, |input| {
                    self.value(items, input, writer)?;
                    writer.comma()
                })?;
                writer.close(b']');
            }
            Type::Map(values) => {
                writer.open(b'{')?;
                each_item(input, |input| {
                    writer.string(bytes(input)?)?;
                    writer.raw(b":");
                    self.value(values, input, writer)?;
                    writer.comma()
                })?;
                writer.close(b'}');
            }
            Type::Union(branches) => {
                let branch = choose(branches, input, "the union has no such branch")?;
                let Some(tag) = &branch.tag else {
                    return self.value(&branch.kind, input, writer);
                };
                writer.open(b'{')?;
                writer.key(tag);
                self.value(&branch.kind, input, writer)?;
                writer.close(b'}');
            }
            Type::Named(index) => match &self.named[*index].definition {
                Definition::Record(fields) => self.record(fields, None, input, writer)?,
                Definition::Enum(symbols) => {
                    writer.raw(&choose(symbols, input, "the enum has no such symbol")?.quoted);
                }
                Definition::Fixed(size, meaning) => binary(input.take(*size)?, *meaning, writer)?,
            },
        }
        Ok(())
    }
}

fn int(input: &mut Input<'_>) -> Decoding<i32> {
    let value = i32::try_from(input.zigzag()?);
    value.or_else(|_| misfit("an int has more than 32 bits"))
}

pub(super) fn bytes<'a>(input: &mut Input<'a>) -> Decoding<&'a [u8]> {
    let length = u64::try_from(input.zigzag()?).or_else(|_| misfit("a length is negative"))?;
    input.take(length)
}

fn choose<'a, T>(all: &'a [T], input: &mut Input<'_>, otherwise: &'static str) -> Decoding<&'a T> {
    let index = usize::try_from(input.zigzag()?).unwrap_or(usize::MAX);
    all.get(index).map_or_else(|| misfit(otherwise), Ok)
}

/// Calls `read` for each item in the blocks of an array or a map.
pub(super) fn each_item<'a>(
    input: &mut Input<'a>,
    mut read: impl FnMut(&mut Input<'a>) -> Decoding,
) -> Decoding {
    loop {
        let count = input.zigzag()?;
        if count == 0 {
            return Ok(());
        }
        // Such a block also has its size in bytes.
        if count < 0 {
            input.zigzag()?;
        }
        (0..count.unsigned_abs()).try_for_each(|_| read(input))?;
    }
}

fn since_epoch(time: TimeType, input: &mut Input<'_>) -> Decoding<SignedDuration> {
    let count = if time.is_int {
        int(input)?.into()
    } else {
        input.zigzag()?
    };
    if time.unit_nanos > SECOND_NANOS {
        return Ok(SignedDuration::from_hours(count * 24));
    }
    let per_second = SECOND_NANOS / time.unit_nanos;
    let fraction = SignedDuration::from_nanos(count % per_second * time.unit_nanos);
    Ok(SignedDuration::from_secs(count / per_second) + fraction)
}

fn binary(data: &[u8], meaning: Meaning, writer: &mut Writer) -> Decoding {
    let mut input = Input(data);
    match meaning {
        Meaning::Bytes => writer.bytes(data),
        Meaning::Uuid => writer.quoted(Uuid::from_bytes(input.array()?)),
        Meaning::Decimal { scale, .. } => decimal(data, scale, writer)?,
        Meaning::BigDecimal => {
            let unscaled = bytes(&mut input)?;
            let scale = int(&mut input)?;
            if let Ok(scale @ ..=PRECISION_MAX) = usize::try_from(scale) {
                return decimal(unscaled, scale, writer);
            }
            decimal(unscaled, 0, writer)?;
            writer.raw(b"e");
            writer.integer(-i64::from(scale));
        }
        Meaning::Duration => {
            writer.open(b'{')?;
            for part in DURATION_PARTS {
                writer.key(&Name::new(part));
                writer.integer(u32::from_le_bytes(input.array()?));
                writer.comma()?;
            }
            writer.close(b'}');
        }
    }
    Ok(())
}

/// `data` is in two's complement, with the highest byte first.
fn decimal(data: &[u8], scale: usize, writer: &mut Writer) -> Decoding {
    // Printing takes quadratic time, and a byte has more than two digits.
    if data.len() > PRECISION_MAX / 2 {
        return misfit("a decimal has too many digits");
    }
    if writer.is_muted {
        return Ok(());
    }
    if data.len() > size_of::<i64>() {
        writer.decimal(&BigInt::from_signed_bytes_be(data).to_string(), scale);
        return Ok(());
    }
    let sign = -i64::from(data.first().is_some_and(|byte| *byte >= 0x80));
    let value = data
        .iter()
        .fold(sign, |value, byte| value << 8 | i64::from(*byte));
    writer.decimal(itoa::Buffer::new().format(value), scale);
    Ok(())
}
