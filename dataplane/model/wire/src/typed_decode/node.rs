//! Serde's side of the type check: one visitor for both codecs. It knows the expected shape of each value.

use std::borrow::Cow;
use std::fmt;

use serde::de::{DeserializeSeed, Error, IgnoredAny, MapAccess, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer};

use super::collect::{Entries, Members};
use super::scalar::Scalar;
use super::{MapShape, TypedDecoder, WireValue};
use crate::schema::{Shape, Structure};

/// The maximum number of list elements to preallocate: the largest list of the model.
const PREALLOCATED_ELEMENTS_MAX: usize = 500;

/// The whole body, which must be a structure. A scalar here is malformed.
pub(super) struct Root<'c, 'b> {
    pub(super) table: &'static Structure,
    pub(super) decoder: &'c mut TypedDecoder<'b>,
}

impl<'b> DeserializeSeed<'b> for Root<'_, 'b> {
    type Value = WireValue<'b>;

    fn deserialize<D: Deserializer<'b>>(self, deserializer: D) -> Result<WireValue<'b>, D::Error> {
        deserializer.deserialize_any(self)
    }
}

impl<'b> Visitor<'b> for Root<'_, 'b> {
    type Value = WireValue<'b>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a map or a list")
    }

    fn visit_seq<A: SeqAccess<'b>>(self, elements: A) -> Result<WireValue<'b>, A::Error> {
        self.decoder
            .set_wrong_type(super::scalar::LIST_NOT_EXPECTED.to_owned());
        skip_elements(elements)
    }

    fn visit_map<A: MapAccess<'b>>(self, entries: A) -> Result<WireValue<'b>, A::Error> {
        members(Members::new(self.table), self.decoder, entries)
    }
}

/// One value and its expected shape.
struct Node<'c, 'b> {
    shape: &'static Shape,
    decoder: &'c mut TypedDecoder<'b>,
}

impl<'b> DeserializeSeed<'b> for Node<'_, 'b> {
    type Value = WireValue<'b>;

    fn deserialize<D: Deserializer<'b>>(self, deserializer: D) -> Result<WireValue<'b>, D::Error> {
        if !self.decoder.count_value() {
            return Err(D::Error::custom("too many values"));
        }
        deserializer.deserialize_any(self)
    }
}

impl<'b> Visitor<'b> for Node<'_, 'b> {
    type Value = WireValue<'b>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a value")
    }

    fn visit_unit<E>(self) -> Result<WireValue<'b>, E> {
        Ok(WireValue::Absent)
    }

    fn visit_bool<E>(self, flag: bool) -> Result<WireValue<'b>, E> {
        Ok(self.decoder.scalar(self.shape, Scalar::Boolean(flag)))
    }

    fn visit_i64<E>(self, number: i64) -> Result<WireValue<'b>, E> {
        Ok(self.decoder.scalar(self.shape, Scalar::Integer(number)))
    }

    #[allow(
        clippy::cast_precision_loss,
        reason = "past 2^63 a number is only clamped or refused"
    )]
    fn visit_u64<E>(self, number: u64) -> Result<WireValue<'b>, E> {
        let number = i64::try_from(number).map_or(Scalar::Float(number as f64), Scalar::Integer);
        Ok(self.decoder.scalar(self.shape, number))
    }

    fn visit_f64<E>(self, number: f64) -> Result<WireValue<'b>, E> {
        Ok(self.decoder.scalar(self.shape, Scalar::Float(number)))
    }

    fn visit_borrowed_str<E>(self, text: &'b str) -> Result<WireValue<'b>, E> {
        Ok(self
            .decoder
            .scalar(self.shape, Scalar::Text(Cow::Borrowed(text))))
    }

    fn visit_str<E>(self, text: &str) -> Result<WireValue<'b>, E> {
        Ok(self
            .decoder
            .scalar(self.shape, Scalar::Text(Cow::Owned(text.to_owned()))))
    }

    fn visit_borrowed_bytes<E>(self, bytes: &'b [u8]) -> Result<WireValue<'b>, E> {
        Ok(self
            .decoder
            .scalar(self.shape, Scalar::Bytes(Cow::Borrowed(bytes))))
    }

    fn visit_byte_buf<E>(self, bytes: Vec<u8>) -> Result<WireValue<'b>, E> {
        Ok(self
            .decoder
            .scalar(self.shape, Scalar::Bytes(Cow::Owned(bytes))))
    }

    fn visit_seq<A: SeqAccess<'b>>(self, mut elements: A) -> Result<WireValue<'b>, A::Error> {
        let Some(shape) = self.decoder.list(self.shape) else {
            return skip_elements(elements);
        };
        // The hint comes from the client. The bound keeps a false hint from allocating much memory.
        let mut list = Vec::with_capacity(
            elements
                .size_hint()
                .unwrap_or(0)
                .min(PREALLOCATED_ELEMENTS_MAX),
        );
        while let Some(element) = elements.next_element_seed(Node {
            shape,
            decoder: &mut *self.decoder,
        })? {
            list.push(element);
        }
        Ok(WireValue::List(list))
    }

    fn visit_map<A: MapAccess<'b>>(self, mut entries: A) -> Result<WireValue<'b>, A::Error> {
        match self.decoder.map(self.shape) {
            Some(MapShape::Members(table)) => members(Members::new(table), self.decoder, entries),
            Some(MapShape::Entries(rules)) => {
                let mut kept = Entries::default();
                while let Some(Key(key)) = entries.next_key()? {
                    let node = Node {
                        shape: rules.value,
                        decoder: &mut *self.decoder,
                    };
                    kept.insert(key, entries.next_value_seed(node)?);
                }
                Ok(kept.into_value())
            }
            None => {
                while entries.next_entry::<IgnoredAny, IgnoredAny>()?.is_some() {}
                Ok(WireValue::Absent)
            }
        }
    }
}

fn members<'b, A: MapAccess<'b>>(
    mut members: Members<'b>,
    decoder: &mut TypedDecoder<'b>,
    mut entries: A,
) -> Result<WireValue<'b>, A::Error> {
    while let Some(position) = entries.next_key_seed(Position(members.table))? {
        match position {
            Some(position) => {
                let shape = members.table.members[position].shape;
                members.set(
                    position,
                    entries.next_value_seed(Node {
                        shape,
                        decoder: &mut *decoder,
                    })?,
                );
            }
            None => drop(entries.next_value::<IgnoredAny>()?),
        }
    }
    Ok(members.into_value())
}

fn skip_elements<'b, A: SeqAccess<'b>>(mut elements: A) -> Result<WireValue<'b>, A::Error> {
    while elements.next_element::<IgnoredAny>()?.is_some() {}
    Ok(WireValue::Absent)
}

/// A key of a map. Borrowed if the body holds it without escapes.
#[derive(Deserialize)]
struct Key<'a>(#[serde(borrow)] Cow<'a, str>);

/// Reads a member's name as its index in the table; `None` for an unknown member.
struct Position(&'static Structure);

impl<'b> DeserializeSeed<'b> for Position {
    type Value = Option<usize>;

    fn deserialize<D: Deserializer<'b>>(self, deserializer: D) -> Result<Option<usize>, D::Error> {
        deserializer.deserialize_identifier(self)
    }
}

impl Visitor<'_> for Position {
    type Value = Option<usize>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a member's name")
    }

    fn visit_str<E: Error>(self, name: &str) -> Result<Option<usize>, E> {
        self.visit_bytes(name.as_bytes())
    }

    fn visit_bytes<E: Error>(self, name: &[u8]) -> Result<Option<usize>, E> {
        Ok(self
            .0
            .members
            .iter()
            .position(|member| member.name.as_bytes() == name))
    }
}
