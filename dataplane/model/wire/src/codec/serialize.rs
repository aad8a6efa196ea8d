//! One serde serializer for both codecs.
//!
//! `serde_json` supports neither blobs nor times, and a CBOR crate would need a second serializer. This module
//! therefore maps the part of serde's data model that responses use onto the few operations of [`Writer`], which each
//! codec implements.

use std::fmt;

use serde::ser::{self, Impossible, Serialize};

use crate::timestamp::TIMESTAMP_TOKEN;

/// The output operations of a codec. They write directly into its buffer.
pub(super) trait Writer {
    fn null(&mut self);
    fn boolean(&mut self, flag: bool);
    fn integer(&mut self, number: i64);
    fn text(&mut self, text: &str);
    fn blob(&mut self, bytes: &[u8]);
    fn timestamp(&mut self, millis: i64);
    fn begin_list(&mut self, length: usize);
    fn end_list(&mut self);
    fn begin_map(&mut self, length: usize);
    fn end_map(&mut self);
    /// Called before each element of a list and each key of a map.
    fn separate(&mut self, is_first: bool);
    /// Called between a key and its value.
    fn separate_value(&mut self);
}

/// A struct holds a type that AWS's model does not have.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub(super) struct UnsupportedType(String);

impl ser::Error for UnsupportedType {
    fn custom<T: fmt::Display>(message: T) -> Self {
        UnsupportedType(message.to_string())
    }
}

fn unsupported<T>(kind: &str) -> Result<T, UnsupportedType> {
    Err(UnsupportedType(format!("AWS's model has no {kind}")))
}

/// Connects serde to a [`Writer`].
pub(super) struct Serializer<'w, W> {
    writer: &'w mut W,
    /// Whether the next number is a time. Serde passes the newtype's name one step before its number.
    number_kind: NumberKind,
}

#[derive(Clone, Copy)]
enum NumberKind {
    Plain,
    Time,
}

impl<'w, W: Writer> Serializer<'w, W> {
    pub(super) fn new(writer: &'w mut W) -> Self {
        Serializer {
            writer,
            number_kind: NumberKind::Plain,
        }
    }
}

/// A list, map or structure that is being written.
pub(super) struct Collection<'w, W> {
    writer: &'w mut W,
    is_empty: bool,
}

impl<'w, W: Writer> Collection<'w, W> {
    fn new(writer: &'w mut W) -> Self {
        Collection {
            writer,
            is_empty: true,
        }
    }

    fn value<T: Serialize + ?Sized>(&mut self, value: &T) -> Result<(), UnsupportedType> {
        value.serialize(Serializer::new(self.writer))
    }

    fn separate(&mut self) {
        self.writer.separate(self.is_empty);
        self.is_empty = false;
    }
}

/// Smaller integers are written as `i64`.
macro_rules! integers {
    ($($method:ident: $type:ty),*) => {
        $(fn $method(self, number: $type) -> Result<(), UnsupportedType> {
            self.serialize_i64(i64::from(number))
        })*
    };
}

/// Types that AWS's model does not have.
macro_rules! unsupported_types {
    ($($method:ident($($argument:ty),*) -> $result:ty: $kind:literal;)*) => {
        $(fn $method(self, $(_: $argument),*) -> Result<$result, UnsupportedType> {
            unsupported($kind)
        })*
    };
}

impl<'w, W: Writer> ser::Serializer for Serializer<'w, W> {
    type Ok = ();
    type Error = UnsupportedType;
    type SerializeSeq = Collection<'w, W>;
    type SerializeTuple = Impossible<(), UnsupportedType>;
    type SerializeTupleStruct = Impossible<(), UnsupportedType>;
    type SerializeTupleVariant = Impossible<(), UnsupportedType>;
    type SerializeMap = Collection<'w, W>;
    type SerializeStruct = Collection<'w, W>;
    type SerializeStructVariant = Impossible<(), UnsupportedType>;

    integers!(serialize_i8: i8, serialize_i16: i16, serialize_i32: i32, serialize_u8: u8, serialize_u16: u16, serialize_u32: u32);

    unsupported_types! {
        serialize_f32(f32) -> (): "float";
        serialize_f64(f64) -> (): "float";
        serialize_char(char) -> (): "single character";
        serialize_unit_struct(&'static str) -> (): "empty structure";
        serialize_tuple(usize) -> Self::SerializeTuple: "tuple";
        serialize_tuple_struct(&'static str, usize) -> Self::SerializeTupleStruct: "tuple";
        serialize_tuple_variant(&'static str, u32, &'static str, usize) -> Self::SerializeTupleVariant: "variant";
        serialize_struct_variant(&'static str, u32, &'static str, usize) -> Self::SerializeStructVariant: "variant";
    }

    fn serialize_bool(self, flag: bool) -> Result<(), UnsupportedType> {
        self.writer.boolean(flag);
        Ok(())
    }

    fn serialize_i64(self, number: i64) -> Result<(), UnsupportedType> {
        match self.number_kind {
            NumberKind::Plain => self.writer.integer(number),
            NumberKind::Time => self.writer.timestamp(number),
        }
        Ok(())
    }

    fn serialize_u64(self, number: u64) -> Result<(), UnsupportedType> {
        match i64::try_from(number) {
            Ok(number) => self.serialize_i64(number),
            Err(_) => unsupported("number past 2^63"),
        }
    }

    fn serialize_str(self, text: &str) -> Result<(), UnsupportedType> {
        self.writer.text(text);
        Ok(())
    }

    fn serialize_bytes(self, bytes: &[u8]) -> Result<(), UnsupportedType> {
        self.writer.blob(bytes);
        Ok(())
    }

    fn serialize_none(self) -> Result<(), UnsupportedType> {
        self.writer.null();
        Ok(())
    }

    fn serialize_some<T: Serialize + ?Sized>(self, value: &T) -> Result<(), UnsupportedType> {
        value.serialize(self)
    }

    /// The response of an operation without output: zero bytes, as on AWS. `null` would not be a structure.
    fn serialize_unit(self) -> Result<(), UnsupportedType> {
        Ok(())
    }

    fn serialize_unit_variant(
        self,
        _: &'static str,
        _: u32,
        variant: &'static str,
    ) -> Result<(), UnsupportedType> {
        self.serialize_str(variant)
    }

    fn serialize_newtype_struct<T: Serialize + ?Sized>(
        self,
        name: &'static str,
        value: &T,
    ) -> Result<(), UnsupportedType> {
        if name == TIMESTAMP_TOKEN {
            return value.serialize(Serializer {
                writer: self.writer,
                number_kind: NumberKind::Time,
            });
        }
        value.serialize(self)
    }

    fn serialize_newtype_variant<T: Serialize + ?Sized>(
        self,
        _: &'static str,
        _: u32,
        _: &'static str,
        _: &T,
    ) -> Result<(), UnsupportedType> {
        unsupported("variant")
    }

    fn serialize_seq(self, length: Option<usize>) -> Result<Self::SerializeSeq, UnsupportedType> {
        let Some(length) = length else {
            return unsupported("list of unknown length");
        };
        self.writer.begin_list(length);
        Ok(Collection::new(self.writer))
    }

    fn serialize_map(self, length: Option<usize>) -> Result<Self::SerializeMap, UnsupportedType> {
        let Some(length) = length else {
            return unsupported("map of unknown length");
        };
        self.writer.begin_map(length);
        Ok(Collection::new(self.writer))
    }

    fn serialize_struct(
        self,
        _: &'static str,
        length: usize,
    ) -> Result<Self::SerializeStruct, UnsupportedType> {
        self.serialize_map(Some(length))
    }
}

impl<W: Writer> ser::SerializeSeq for Collection<'_, W> {
    type Ok = ();
    type Error = UnsupportedType;

    fn serialize_element<T: Serialize + ?Sized>(
        &mut self,
        value: &T,
    ) -> Result<(), UnsupportedType> {
        self.separate();
        self.value(value)
    }

    fn end(self) -> Result<(), UnsupportedType> {
        self.writer.end_list();
        Ok(())
    }
}

impl<W: Writer> ser::SerializeMap for Collection<'_, W> {
    type Ok = ();
    type Error = UnsupportedType;

    fn serialize_key<T: Serialize + ?Sized>(&mut self, key: &T) -> Result<(), UnsupportedType> {
        self.separate();
        self.value(key)
    }

    fn serialize_value<T: Serialize + ?Sized>(&mut self, value: &T) -> Result<(), UnsupportedType> {
        self.writer.separate_value();
        self.value(value)
    }

    fn end(self) -> Result<(), UnsupportedType> {
        self.writer.end_map();
        Ok(())
    }
}

impl<W: Writer> ser::SerializeStruct for Collection<'_, W> {
    type Ok = ();
    type Error = UnsupportedType;

    fn serialize_field<T: Serialize + ?Sized>(
        &mut self,
        name: &'static str,
        value: &T,
    ) -> Result<(), UnsupportedType> {
        self.separate();
        self.writer.text(name);
        self.writer.separate_value();
        self.value(value)
    }

    fn end(self) -> Result<(), UnsupportedType> {
        self.writer.end_map();
        Ok(())
    }
}
