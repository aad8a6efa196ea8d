//! Decodes a request's body to the struct of its operation.

use std::fmt;
use std::marker::PhantomData;

use bytes::Bytes;
use serde::de::{Deserialize, Deserializer, IgnoredAny, MapAccess, SeqAccess, Visitor};

use crate::action::Action;
use crate::codec::{self, Codec};
use crate::constraint::{self, Bounds};
use crate::error::{ApiError, ErrorKind};
use crate::field::SchemaMismatch;
use crate::request::Request;
use crate::typed_decode::{self, TypedDecodeError};

/// Decodes a request: type check, constraint check, conversion to its struct. The first stage that fails determines the
/// error.
pub fn decode(action: Action, codec: Codec, body: &Bytes) -> Result<Request, ApiError> {
    decode_within(action, codec, body, Bounds::AWS)
}

/// As [`decode`], with configured bounds instead of AWS's.
pub fn decode_within(
    action: Action,
    codec: Codec,
    body: &Bytes,
    bounds: Bounds,
) -> Result<Request, ApiError> {
    let table = action.input_structure();
    let members = typed_decode::read(table, codec, body).map_err(|error| match error {
        TypedDecodeError::Malformed => MALFORMED,
        TypedDecodeError::WrongType(text) => ApiError::new(ErrorKind::SerializationException, text),
    })?;
    constraint::check(action, &members, bounds)?;
    Request::from_wire(action, members, body)
        .map_err(|SchemaMismatch| ApiError::bare(ErrorKind::InternalFailure))
}

const MALFORMED: ApiError = ApiError::bare(ErrorKind::SerializationException);

/// Whether the body is a valid document of its codec. AWS checks this before the signature.
pub(crate) fn is_well_formed(codec: Codec, body: &[u8]) -> bool {
    codec::read(codec, body, PhantomData::<AnyDocument>).is_ok()
}

/// Reads a map or a list with any content and drops it.
struct AnyDocument;

impl<'de> Deserialize<'de> for AnyDocument {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(AnyDocumentVisitor)
    }
}

struct AnyDocumentVisitor;

impl<'de> Visitor<'de> for AnyDocumentVisitor {
    type Value = AnyDocument;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a map or a list")
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut elements: A) -> Result<AnyDocument, A::Error> {
        while elements.next_element::<IgnoredAny>()?.is_some() {}
        Ok(AnyDocument)
    }

    fn visit_map<A: MapAccess<'de>>(self, mut entries: A) -> Result<AnyDocument, A::Error> {
        while entries.next_entry::<IgnoredAny, IgnoredAny>()?.is_some() {}
        Ok(AnyDocument)
    }
}
