//! Converts a checked value to a field of a request's struct.
//!
//! The value was checked against the table that declares the field, so a mismatch can only be a mistake in a table.
//! Tests of the tables exclude it. A request that still meets one fails with `InternalFailure`.

use std::borrow::Cow;
use std::collections::BTreeMap;

use bytes::Bytes;

use crate::blob::Blob;
use crate::text::Text;
use crate::timestamp::Timestamp;
use crate::typed_decode::WireValue;

/// A table and its struct disagree.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct SchemaMismatch;

/// A type that a member of a request can have.
pub(crate) trait Field: Sized {
    /// Whether a request may omit the member.
    const OPTIONAL: bool = false;

    /// Converts the value. Borrowed text points into `body`.
    fn from_wire(value: WireValue<'_>, body: &Bytes) -> Result<Self, SchemaMismatch>;

    /// Whether serialization omits the member.
    fn is_absent(&self) -> bool {
        false
    }

    fn as_text(&self) -> Option<&str> {
        None
    }
}

impl<T: Field> Field for Option<T> {
    const OPTIONAL: bool = true;

    fn from_wire(value: WireValue<'_>, body: &Bytes) -> Result<Self, SchemaMismatch> {
        match value {
            WireValue::Absent => Ok(None),
            value => T::from_wire(value, body).map(Some),
        }
    }

    fn is_absent(&self) -> bool {
        self.is_none()
    }

    fn as_text(&self) -> Option<&str> {
        self.as_ref()?.as_text()
    }
}

impl Field for String {
    fn from_wire(value: WireValue<'_>, _: &Bytes) -> Result<Self, SchemaMismatch> {
        match value {
            WireValue::Text(text) => Ok(text.into_owned()),
            _ => Err(SchemaMismatch),
        }
    }

    fn as_text(&self) -> Option<&str> {
        Some(self)
    }
}

impl Field for Text {
    fn from_wire(value: WireValue<'_>, body: &Bytes) -> Result<Self, SchemaMismatch> {
        match value {
            WireValue::Text(Cow::Borrowed(text)) => Ok(Text::shared(text, body)),
            WireValue::Text(Cow::Owned(text)) => Ok(Text::from(text)),
            _ => Err(SchemaMismatch),
        }
    }

    fn as_text(&self) -> Option<&str> {
        Some(self)
    }
}

impl Field for bool {
    fn from_wire(value: WireValue<'_>, _: &Bytes) -> Result<Self, SchemaMismatch> {
        match value {
            WireValue::Boolean(flag) => Ok(flag),
            _ => Err(SchemaMismatch),
        }
    }
}

impl Field for i64 {
    fn from_wire(value: WireValue<'_>, _: &Bytes) -> Result<Self, SchemaMismatch> {
        match value {
            WireValue::Number(number) => Ok(number),
            _ => Err(SchemaMismatch),
        }
    }
}

impl Field for i32 {
    fn from_wire(value: WireValue<'_>, body: &Bytes) -> Result<Self, SchemaMismatch> {
        i64::from_wire(value, body)?
            .try_into()
            .map_err(|_| SchemaMismatch)
    }
}

impl Field for Timestamp {
    fn from_wire(value: WireValue<'_>, _: &Bytes) -> Result<Self, SchemaMismatch> {
        match value {
            WireValue::Timestamp(time) => Ok(time),
            _ => Err(SchemaMismatch),
        }
    }
}

impl Field for Blob {
    fn from_wire(value: WireValue<'_>, _: &Bytes) -> Result<Self, SchemaMismatch> {
        match value {
            WireValue::Blob(bytes) => Ok(Blob(bytes)),
            _ => Err(SchemaMismatch),
        }
    }
}

impl<T: Field> Field for Vec<T> {
    fn from_wire(value: WireValue<'_>, body: &Bytes) -> Result<Self, SchemaMismatch> {
        match value {
            WireValue::List(elements) => {
                // `collect` does not know the length of a list of results.
                let mut fields = Vec::with_capacity(elements.len());
                for element in elements {
                    fields.push(T::from_wire(element, body)?);
                }
                Ok(fields)
            }
            _ => Err(SchemaMismatch),
        }
    }
}

impl<T: Field> Field for BTreeMap<String, T> {
    fn from_wire(value: WireValue<'_>, body: &Bytes) -> Result<Self, SchemaMismatch> {
        match value {
            WireValue::Map(entries) => entries
                .into_iter()
                .map(|(key, value)| Ok((key.into_owned(), T::from_wire(value, body)?)))
                .collect(),
            _ => Err(SchemaMismatch),
        }
    }
}

/// Finds a request's members by their wire names. Code that serves many operations reads their common members this way.
pub(crate) trait Members {
    /// `None` if the member is absent or is not text.
    fn text(&self, name: &str) -> Option<&str>;
}
