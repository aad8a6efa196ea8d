//! The types of the columns that hold the fields of records.

use serde::{Deserialize, Serialize};

/// The most nested fields that a schema gives a type. Each takes memory in a Parquet writer.
const FIELDS_MAX: usize = 1_000;
const DEPTH_MAX: usize = 16;

/// Names with their types, in the order of the schema.
pub type FieldTypes = Vec<(String, FieldType)>;

/// Pipes store these types, so the names of the variants never change.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum FieldType {
    Boolean,
    Int,
    Bigint,
    /// An integer of up to 38 digits.
    Decimal,
    Numeric {
        precision: u8,
        scale: u8,
    },
    Float,
    Double,
    /// Takes any value. One that is not a string arrives as JSON text.
    String,
    Binary,
    Date,
    Time,
    Timestamp,
    TimestampNanos,
    List(Box<Self>),
    /// The type of the values. The keys are strings.
    Map(Box<Self>),
    Struct(FieldTypes),
}

/// Bounds the types of a schema, which can be recursive, or grow exponentially if it reuses its parts.
#[derive(Default)]
pub(crate) struct Nesting {
    /// The indexes of the records or messages that contain the current field.
    open: Vec<usize>,
    fields: usize,
}

impl Nesting {
    /// The struct with the `fields` of the definition at `index`. It is JSON text if it contains itself, or is beyond a limit.
    pub(crate) fn of_struct(
        &mut self,
        index: usize,
        fields: impl FnOnce(&mut Self) -> FieldTypes,
    ) -> FieldType {
        if self.open.contains(&index) || self.open.len() >= DEPTH_MAX || self.fields >= FIELDS_MAX {
            return FieldType::String;
        }
        self.open.push(index);
        let fields = fields(self);
        self.open.pop();
        self.fields += fields.len();
        // Parquet has no struct without fields.
        if fields.is_empty() {
            return FieldType::String;
        }
        FieldType::Struct(fields)
    }
}
