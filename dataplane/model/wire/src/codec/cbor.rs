//! CBOR 1.1: reads and writes.

mod deserializer;
mod writer;

pub(super) use deserializer::CborDeserializer;
pub(super) use writer::CborWriter;
