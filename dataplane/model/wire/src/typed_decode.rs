//! The type check: reads a body with the schema table of its operation.
//!
//! This module owns AWS's messages for members of the wrong type. AWS reports a malformed document first, then the
//! first wrong type, then constraints. The decoder therefore remembers the first wrong type and reads the body to its
//! end. It skips unknown members and nulls, truncates and clamps numbers, decodes blobs and converts times to
//! milliseconds. Values that pass have the right type, but can still violate constraints.

mod base64;
mod collect;
mod node;
mod scalar;

use std::borrow::Cow;

use base64::BlobBuffer;
use bytes::Bytes;
use node::Root;
use scalar::Scalar;

use crate::codec::{self, Codec};
use crate::schema::{MapRules, Shape, Structure};
use crate::timestamp::Timestamp;

/// The maximum number of values in a body. The largest valid request has about 2,500. A list that is far too long must
/// still be read, because AWS reports it as a constraint violation. At about 64 bytes per value, a request is bounded
/// to about 8 MiB.
pub(crate) const VALUES_MAX: usize = 131_072;

/// A value of a request, converted to the type that the schema table requires.
#[derive(Debug, Clone, PartialEq)]
pub(crate) enum WireValue<'a> {
    Absent,
    Boolean(bool),
    Number(i64),
    Text(Cow<'a, str>),
    Blob(Bytes),
    Timestamp(Timestamp),
    List(Vec<WireValue<'a>>),
    Map(Vec<(Cow<'a, str>, WireValue<'a>)>),
    /// One slot per member, in the order of the table.
    Structure(Vec<WireValue<'a>>),
}

/// Why a body was refused.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum TypedDecodeError {
    /// The body is not a document of its codec, or has too many values.
    Malformed,
    /// A member has the wrong type. Holds AWS's message.
    WrongType(String),
}

/// Reads the members of a request with its table.
pub(crate) fn read<'b>(
    table: &'static Structure,
    codec: Codec,
    body: &'b Bytes,
) -> Result<WireValue<'b>, TypedDecodeError> {
    let mut decoder = TypedDecoder {
        codec,
        body,
        blobs: BlobBuffer::for_body(body.len()),
        wrong_type: None,
        values_left: VALUES_MAX,
    };
    let root = Root {
        table,
        decoder: &mut decoder,
    };
    let members = codec::read(codec, body, root).map_err(|_| TypedDecodeError::Malformed)?;
    match decoder.wrong_type {
        Some(text) => Err(TypedDecodeError::WrongType(text)),
        None => Ok(members),
    }
}

/// What a map on the wire stands for: a structure with its table, or a map with its rules.
enum MapShape {
    Members(&'static Structure),
    Entries(&'static MapRules),
}

/// The state of one body's type check.
struct TypedDecoder<'b> {
    codec: Codec,
    body: &'b Bytes,
    blobs: BlobBuffer,
    /// AWS's message for the first value of the wrong type.
    wrong_type: Option<String>,
    values_left: usize,
}

impl<'b> TypedDecoder<'b> {
    /// Counts one value; false when the body has too many.
    fn count_value(&mut self) -> bool {
        self.values_left = self.values_left.saturating_sub(1);
        self.values_left > 0
    }

    fn scalar(&mut self, shape: &'static Shape, scalar: Scalar<'b>) -> WireValue<'b> {
        self.convert(shape, scalar).unwrap_or_else(|text| {
            self.set_wrong_type(text);
            WireValue::Absent
        })
    }

    /// The shape of a list's elements. `None` if the schema has no list here, or if a wrong type was found before: the
    /// rest of the body is then only checked for syntax.
    fn list(&mut self, shape: &'static Shape) -> Option<&'static Shape> {
        let Shape::List(rules) = shape else {
            self.set_wrong_type(scalar::LIST_NOT_EXPECTED.to_owned());
            return None;
        };
        Some(rules.element).filter(|_| self.wrong_type.is_none())
    }

    /// As [`list`](Self::list), for a structure or a map.
    fn map(&mut self, shape: &'static Shape) -> Option<MapShape> {
        let map_shape = match shape {
            Shape::Structure(table) => MapShape::Members(table()),
            Shape::Map(rules) => MapShape::Entries(rules),
            _ => {
                self.set_wrong_type(scalar::MAP_NOT_EXPECTED.to_owned());
                return None;
            }
        };
        Some(map_shape).filter(|_| self.wrong_type.is_none())
    }

    fn set_wrong_type(&mut self, text: String) {
        self.wrong_type.get_or_insert(text);
    }
}
