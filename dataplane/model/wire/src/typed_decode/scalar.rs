//! Converts single values to the expected type, with AWS's messages for values that do not convert.

use std::borrow::Cow;

use bytes::Bytes;

use super::{TypedDecoder, WireValue};
use crate::codec::Codec;
use crate::schema::Shape;
use crate::timestamp::Timestamp;

pub(super) const LIST_NOT_EXPECTED: &str = "Start of list found where not expected";
pub(super) const MAP_NOT_EXPECTED: &str = "Start of structure or map found where not expected.";

/// A single value as the codec delivers it.
#[derive(Debug)]
pub(super) enum Scalar<'a> {
    Boolean(bool),
    Integer(i64),
    /// A number with a fraction, or one that does not fit an `i64`.
    Float(f64),
    Text(Cow<'a, str>),
    /// Only in CBOR.
    Bytes(Cow<'a, [u8]>),
}

impl<'b> TypedDecoder<'b> {
    /// Converts a value to the type of `shape`. The error is AWS's message.
    pub(super) fn convert(
        &mut self,
        shape: &Shape,
        scalar: Scalar<'b>,
    ) -> Result<WireValue<'b>, String> {
        match shape {
            Shape::String(_) => self.text(scalar),
            Shape::Integer(_) => {
                integer(&scalar, "Integer", i64::from(i32::MIN), i64::from(i32::MAX))
            }
            Shape::Long(_) => integer(&scalar, "Long", i64::MIN, i64::MAX),
            Shape::Boolean => boolean(&scalar),
            Shape::Timestamp => self.timestamp(&scalar),
            Shape::Blob(_) => self.blob(scalar),
            Shape::List(_) => Err("Expected list or null".to_owned()),
            Shape::Map(_) => Err("Expected map or null".to_owned()),
            Shape::Structure(_) => Err("Expected null".to_owned()),
        }
    }

    fn text(&self, scalar: Scalar<'b>) -> Result<WireValue<'b>, String> {
        match (scalar, self.codec) {
            (Scalar::Text(text), _) => Ok(WireValue::Text(text)),
            (other, Codec::Json) => Err(not_convertible(&other, "an String")),
            (other, Codec::Cbor) => Err(not_convertible_cbor(&other, "a CharSequence")),
        }
    }

    /// Borrows the bytes from the body where possible. Only JSON uses base64: text in CBOR is not a blob.
    fn blob(&mut self, scalar: Scalar<'b>) -> Result<WireValue<'b>, String> {
        match (scalar, self.codec) {
            (Scalar::Bytes(Cow::Borrowed(bytes)), _) => {
                Ok(WireValue::Blob(self.body.slice_ref(bytes)))
            }
            (Scalar::Bytes(Cow::Owned(bytes)), _) => Ok(WireValue::Blob(Bytes::from(bytes))),
            (Scalar::Text(text), Codec::Json) => self.blobs.decode(&text).map(WireValue::Blob),
            (other, Codec::Json) => Err(not_convertible(&other, "a Blob")),
            (other, Codec::Cbor) => Err(not_convertible_cbor(&other, "a ByteBuffer")),
        }
    }

    /// JSON has seconds. CBOR has integer milliseconds from AWS's own SDKs, and float seconds from clients that follow
    /// the RFC.
    fn timestamp(&self, scalar: &Scalar<'b>) -> Result<WireValue<'b>, String> {
        let time = match *scalar {
            Scalar::Integer(millis) if self.codec == Codec::Cbor => Timestamp(millis),
            Scalar::Integer(seconds) => Timestamp(seconds.saturating_mul(1000)),
            Scalar::Float(seconds) => Timestamp::from_seconds(seconds),
            _ => return Err(not_convertible(scalar, "milliseconds since epoch")),
        };
        Ok(WireValue::Timestamp(time))
    }
}

#[allow(
    clippy::cast_possible_truncation,
    reason = "`as` saturates, which is what AWS does with a number out of range"
)]
fn integer(
    scalar: &Scalar<'_>,
    target: &str,
    min: i64,
    max: i64,
) -> Result<WireValue<'static>, String> {
    match *scalar {
        Scalar::Integer(number) => Ok(WireValue::Number(number.clamp(min, max))),
        Scalar::Float(number) => Ok(WireValue::Number((number.floor() as i64).clamp(min, max))),
        _ => Err(not_convertible(scalar, &format!("an {target}"))),
    }
}

/// AWS accepts several words as a boolean, in any case, and numbers with a fraction, but no integers.
fn boolean(scalar: &Scalar<'_>) -> Result<WireValue<'static>, String> {
    match scalar {
        Scalar::Boolean(flag) => Ok(WireValue::Boolean(*flag)),
        Scalar::Float(number) => Ok(WireValue::Boolean(*number != 0.0)),
        Scalar::Text(text) => match text.to_uppercase().as_str() {
            "TRUE" | "YES" | "1" => Ok(WireValue::Boolean(true)),
            "FALSE" | "NO" | "0" => Ok(WireValue::Boolean(false)),
            other => Err(format!("'{other}' can not be converted to an Boolean")),
        },
        other => Err(not_convertible(other, "an Boolean")),
    }
}

/// In CBOR, AWS prints the value and not its class. A recording of 2026 shows this for text and blobs; other types use
/// the messages of JSON.
fn not_convertible_cbor(scalar: &Scalar<'_>, target: &str) -> String {
    let value: &dyn std::fmt::Display = match scalar {
        Scalar::Boolean(flag) => flag,
        Scalar::Integer(number) => number,
        Scalar::Float(number) => number,
        Scalar::Text(text) => text,
        Scalar::Bytes(_) => return not_convertible(scalar, target),
    };
    format!("'{value}' can not be converted to {target}")
}

fn not_convertible(scalar: &Scalar<'_>, target: &str) -> String {
    let class = match scalar {
        Scalar::Boolean(_) => "java.lang.Boolean",
        Scalar::Integer(_) | Scalar::Float(_) => {
            "com.amazon.coral.value.json.numbers.TruncatingBigNumber"
        }
        Scalar::Bytes(_) => "java.nio.HeapByteBuffer",
        Scalar::Text(_) => "java.lang.String",
    };
    format!("class {class} can not be converted to {target}")
}
