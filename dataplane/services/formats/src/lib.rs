//! The formats of records: Avro and Protobuf, bare or in the framing of a schema registry.
//!
//! ```text
//! gzip or zstd → framing, which names the schema → Avro or Protobuf → JSON text
//! ```
//!
//! Searches, pipes and commands all read a record with [`Format::decode`], and everything after that sees only JSON. Only gateways
//! read `ConfigMap`s and registries, through [`Formats`]. The others ask a gateway, with the operation in [`api`].
//!
//! **Invariants:** the same data and schema always give the same text. A length in a record allocates nothing before its bytes
//! are there.

pub mod api;
mod avro;
mod error;
mod field_type;
mod format;
#[cfg(test)]
mod format_test;
mod framing;
mod json_input;
mod protobuf;
mod schema;
mod schema_id;
mod served;
mod writer;

pub use error::{DecodeError, EncodeError, SchemaError};
pub use field_type::{FieldType, FieldTypes};
pub use format::{Encoder, Format, SchemaSource};
pub use framing::after_glue_header;
pub use schema::Decoded;
pub use schema_id::SchemaId;
pub use served::{FormatObjects, Formats, LookupError, Registries};
