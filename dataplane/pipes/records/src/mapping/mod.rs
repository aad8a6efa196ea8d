//! Turns a document into the typed values of a table's columns. Pure, and the same for all targets.
//!
//! **Invariant:** a value arrives unchanged, or its document is rejected with the reason. The exceptions are the part of a
//! time that is finer than its column, the last digits of a small number in a floating-point column, and what `round` allows.

mod added_fields;
mod change_event;
mod convert;
mod data_type;
mod empty_columns;
mod mapper;
#[cfg(test)]
mod mapping_test;
mod path;
mod source;
mod time;
mod unmapped;
mod value;

pub use added_fields::AddedFields;
pub(crate) use change_event::is_notice;
pub use change_event::{ChangeEvent, ChangeKind, ChangedRow, DoubtfulKey, FieldUse, FieldUses};
pub use data_type::{Column, Columns, DataType, SqlDefinition};
pub use mapper::{Mapper, MappingError, Row};
pub use path::FieldPath;
pub use source::{Found, Notation, Source};
pub use time::{EPOCH, event_time};
pub use unmapped::{UnmappedFields, UnmappedSummary};
pub use value::Value;
