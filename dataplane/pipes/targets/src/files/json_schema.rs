//! Checks documents against a JSON Schema. Pure: a schema cannot refer to a file or a URL.

use std::fmt;

use anabranch_domain::with_causes;
use anabranch_pipes_records::{RecordError, UserRecord};
use boon::{Compiler, Draft, Format, SchemaIndex, Schemas, SchemeUrlLoader};
use serde_json::Value;

/// The name of the schema for the library.
const URL: &str = "https://anabranch.dev/schema.json";
/// The most characters of a reason. The library quotes values at any length.
const REASON_CHARS_MAX: usize = 200;

pub(super) struct JsonSchema {
    schemas: Schemas,
    root: SchemaIndex,
}

impl JsonSchema {
    /// The error says what is wrong with the schema.
    pub(super) fn compile(text: &str) -> Result<Self, String> {
        let mut schema = serde_json::from_str(text).map_err(|error| error.to_string())?;
        remove_fractional_multiples(&mut schema);
        let mut compiler = Compiler::new();
        let mut schemas = Schemas::new();
        compiler.set_default_draft(Draft::V7);
        // The default loader reads files.
        compiler.use_loader(Box::new(SchemeUrlLoader::new()));
        // RFC 3339 demands an offset, which a column of Iceberg does not have. The column judges the value.
        compiler.register_format(Format {
            name: "time",
            func: |_| Ok(()),
        });
        compiler
            .add_resource(URL, schema)
            .map_err(|error| with_causes(&error))?;
        let root = compiler
            .compile(URL, &mut schemas)
            .map_err(|error| with_causes(&error))?;
        Ok(Self { schemas, root })
    }

    pub(super) fn check(&self, record: &UserRecord) -> Result<(), RecordError> {
        let document: Value = serde_json::from_str(record.object()?.raw())
            .map_err(|error| RecordError::Schema(error.to_string()))?;
        self.schemas.validate(&document, self.root).map_err(|all| {
            let mut first = &all;
            while let Some(cause) = first.causes.first() {
                first = cause;
            }
            let reason = format!("at '{}': {}", first.instance_location, first.kind);
            RecordError::Schema(reason.chars().take(REASON_CHARS_MAX).collect())
        })
    }
}

impl fmt::Debug for JsonSchema {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("JsonSchema").finish_non_exhaustive()
    }
}

/// Removes each `multipleOf` with a fraction. The library divides doubles, so that 19.99 is no multiple of 0.01. The decimal column
/// checks the digits exactly.
fn remove_fractional_multiples(schema: &mut Value) {
    match schema {
        Value::Object(members) => {
            let is_fraction =
                |value: &Value| value.as_f64().is_some_and(|number| number.fract() != 0.0);
            members.retain(|name, value| name != "multipleOf" || !is_fraction(value));
            members.values_mut().for_each(remove_fractional_multiples);
        }
        Value::Array(elements) => elements.iter_mut().for_each(remove_fractional_multiples),
        _ => {}
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_schema_reads_no_file() {
        let file = std::fs::canonicalize("../../../charts/anabranch/values.schema.json");
        let url = format!("file://{}", file.expect("a schema").display());
        let schema = serde_json::json!({ "not": { "$ref": url } });
        let error = JsonSchema::compile(&schema.to_string()).expect_err("refused");
        assert!(error.contains("file://"), "{error}");
    }

    #[test]
    fn a_rejection_names_the_place_and_a_price_is_a_multiple_of_a_cent() {
        let text =
            r#"{"properties": {"a": {"multipleOf": 0.01, "minimum": 0}, "b": {"multipleOf": 2}}}"#;
        let schema = JsonSchema::compile(text).expect("valid");
        let check = |data| schema.check(&UserRecord::of(data));
        assert_eq!(check(r#"{"a": 19.99, "b": 4}"#), Ok(()));
        for (data, place) in [(r#"{"a": -1}"#, "at '/a'"), (r#"{"b": 3}"#, "at '/b'")] {
            let error = check(data).expect_err(data).to_string();
            assert!(error.contains(place), "{error}");
        }
    }
}
