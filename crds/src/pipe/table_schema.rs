//! The columns of a table that follow from a JSON Schema. Pure.
//!
//! Source: <https://docs.aws.amazon.com/streams/latest/dev/data-delivery-st-about.html>

use std::collections::{HashMap, HashSet};

// Unlike that of `serde_json`, this value keeps the order of properties, which becomes that of the columns.
use serde_yaml::Value;

/// As in AWS Glue Schema Registry.
const SCHEMA_BYTES_MAX: usize = 170_000;
const DEPTH_MAX: usize = 16;
/// Properties, alternatives and references, each as often as it is used. References can multiply them.
const PARTS_MAX: usize = 30_000;
/// References and alternatives between a property and its type.
const HOPS_MAX: usize = 32;
/// The precision of every decimal column: the most that Iceberg has.
pub const DECIMAL_PRECISION: u32 = 38;

/// A column, or a part of a nested one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Field {
    /// The name of the property.
    pub name: String,
    /// Its type.
    pub kind: FieldType,
    /// Whether each row has a value.
    pub is_required: bool,
}

/// A type of Apache Iceberg.
#[derive(Clone, Debug, PartialEq, Eq)]
#[allow(missing_docs, reason = "the names are those of Iceberg")]
pub enum FieldType {
    Boolean,
    Int,
    Long,
    Double,
    Decimal {
        scale: u32,
    },
    String,
    Binary,
    Uuid,
    Date,
    Time,
    Timestamptz,
    List(Box<Self>),
    /// Its keys are strings.
    Map(Box<Self>),
    Struct(Vec<Field>),
}

/// Why a schema describes no table.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[allow(missing_docs, reason = "the messages explain them")]
pub enum InvalidSchema {
    #[error("the schema may have {SCHEMA_BYTES_MAX} bytes")]
    TooLarge,
    #[error("the schema is not JSON: {0}")]
    NotJson(String),
    #[error("the schema must describe an object, with a column for each of its properties")]
    NoProperties,
    #[error("the schema is nested more than {DEPTH_MAX} times, or refers to itself")]
    TooDeep,
    #[error("the schema has more than {PARTS_MAX} parts once its references are resolved")]
    TooWide,
    #[error("{0} is not in the schema: a reference must have the form #/definitions/NAME")]
    Reference(String),
    #[error("multipleOf may have at most 37 digits after the point")]
    Scale,
    #[error(
        "the partition column {0} must be a property of the type string with the format date-time"
    )]
    Partition(String),
}

/// The columns for `schema`. The column `partition`, a name or a path, is required whatever the schema says.
pub fn columns(schema: &str, partition: Option<&str>) -> Result<Vec<Field>, InvalidSchema> {
    if schema.len() > SCHEMA_BYTES_MAX {
        return Err(InvalidSchema::TooLarge);
    }
    let root: Value =
        serde_json::from_str(schema).map_err(|error| InvalidSchema::NotJson(error.to_string()))?;
    let mut reader = Reader {
        root: &root,
        parts: 0,
    };
    let whole = Part {
        node: &root,
        is_certain: true,
    };
    let FieldType::Struct(mut fields) = reader.read(&[whole], 0)?.kind else {
        return Err(InvalidSchema::NoProperties);
    };
    match partition {
        Some(path) if !require_time(&mut fields, path) => {
            Err(InvalidSchema::Partition(path.to_owned()))
        }
        _ => Ok(fields),
    }
}

/// Makes the timestamp column at `path` required, with the structs around it. Returns whether there is such a column.
fn require_time(fields: &mut [Field], path: &str) -> bool {
    fields.iter_mut().any(|field| {
        let is_found = match (&mut field.kind, path.strip_prefix(&field.name)) {
            (FieldType::Timestamptz, Some("")) => true,
            (FieldType::Struct(inner), Some(rest)) => {
                (rest.strip_prefix('.')).is_some_and(|rest| require_time(inner, rest))
            }
            _ => false,
        };
        field.is_required |= is_found;
        is_found
    })
}

/// A schema that applies to a value.
#[derive(Clone, Copy)]
struct Part<'a> {
    node: &'a Value,
    /// Whether it applies to every value. An alternative and a condition do not.
    is_certain: bool,
}

/// What one schema says about the type of a value.
#[derive(PartialEq, Eq)]
enum Shape {
    Scalar(FieldType),
    Array,
    Object,
}

/// The type of a value, according to all schemas that apply to it.
struct ValueType {
    kind: FieldType,
    is_nullable: bool,
}

struct Reader<'a> {
    /// The whole schema, in which references are resolved.
    root: &'a Value,
    /// The number of parts that were read so far.
    parts: usize,
}

impl<'a> Reader<'a> {
    /// The type of a value that all of `given` describe. A value without a single type is stored as its JSON text.
    fn read(&mut self, given: &[Part<'a>], depth: usize) -> Result<ValueType, InvalidSchema> {
        if depth > DEPTH_MAX {
            return Err(InvalidSchema::TooDeep);
        }
        let mut parts = Vec::new();
        for part in given {
            self.expand(*part, 0, &mut parts)?;
        }
        let mut certain = parts
            .iter()
            .filter(|part| part.is_certain)
            .map(|part| type_names(part.node));
        let is_nullable = certain.all(|types| types.is_empty() || types.contains(&"null"));
        let kind = match shape_of_all(&parts)? {
            Shape::Scalar(kind) => kind,
            Shape::Array => FieldType::List(self.member(&parts, "items", depth)?),
            Shape::Object => self.object(&parts, depth)?,
        };
        Ok(ValueType { kind, is_nullable })
    }

    /// The type of the elements of a list or a map, whose schema is under `keyword`.
    fn member(
        &mut self,
        parts: &[Part<'a>],
        keyword: &str,
        depth: usize,
    ) -> Result<Box<FieldType>, InvalidSchema> {
        let members: Vec<_> = parts
            .iter()
            .filter_map(|part| {
                Some(Part {
                    node: part.node.get(keyword)?,
                    ..*part
                })
            })
            .collect();
        Ok(Box::new(self.read(&members, depth + 1)?.kind))
    }

    /// Each property of any part becomes a field, so that no value which the schema names is dropped.
    fn object(&mut self, parts: &[Part<'a>], depth: usize) -> Result<FieldType, InvalidSchema> {
        let mut names = Vec::new();
        let mut properties = HashMap::<_, Vec<_>>::new();
        for part in parts {
            for (name, node) in part.node["properties"].as_mapping().into_iter().flatten() {
                let known = properties.entry(name).or_default();
                names.extend(known.is_empty().then_some(name));
                known.push(Part { node, ..*part });
            }
        }
        if names.is_empty() {
            return self
                .member(parts, "additionalProperties", depth)
                .map(FieldType::Map);
        }

        let required: HashSet<_> = parts
            .iter()
            .filter(|part| part.is_certain)
            .filter_map(|part| part.node["required"].as_sequence())
            .flatten()
            .collect();
        let fields = names.into_iter().map(|name| {
            let ValueType { kind, is_nullable } = self.read(&properties[name], depth + 1)?;
            Ok(Field {
                name: name.as_str().unwrap_or_default().to_owned(),
                kind,
                is_required: !is_nullable && required.contains(name),
            })
        });
        fields.collect::<Result<_, _>>().map(FieldType::Struct)
    }

    /// Adds `part`, or what it refers to, and the schemas that it combines.
    fn expand(
        &mut self,
        part: Part<'a>,
        hops: usize,
        parts: &mut Vec<Part<'a>>,
    ) -> Result<(), InvalidSchema> {
        self.parts += 1;
        if self.parts > PARTS_MAX {
            return Err(InvalidSchema::TooWide);
        }
        if hops > HOPS_MAX {
            return Err(InvalidSchema::TooDeep);
        }
        let Part { node, is_certain } = part;
        if let Some(reference) = node["$ref"].as_str() {
            let missing = || InvalidSchema::Reference(reference.to_owned());
            let node = self.find(reference).ok_or_else(missing)?;
            return self.expand(Part { node, is_certain }, hops + 1, parts);
        }
        parts.push(part);

        let listed = |keyword| node[keyword].as_sequence().into_iter().flatten();
        let dependent = node["dependencies"]
            .as_mapping()
            .into_iter()
            .flat_map(|dependencies| dependencies.values());
        let conditional = ["if", "then", "else"]
            .into_iter()
            .filter_map(|keyword| node.get(keyword));
        let possible = listed("anyOf")
            .chain(listed("oneOf"))
            .chain(conditional)
            .chain(dependent);
        for node in listed("allOf") {
            self.expand(Part { node, is_certain }, hops + 1, parts)?;
        }
        for node in possible {
            self.expand(
                Part {
                    node,
                    is_certain: false,
                },
                hops + 1,
                parts,
            )?;
        }
        Ok(())
    }

    fn find(&self, reference: &str) -> Option<&'a Value> {
        let mut names = reference.split('/');
        let root = (names.next() == Some("#")).then_some(self.root)?;
        names.try_fold(root, |node, name| {
            node.get(name.replace("~1", "/").replace("~0", "~"))
        })
    }
}

/// The shape of the first certain part that has one. Otherwise the shape that all other parts agree on, or else a string.
fn shape_of_all(parts: &[Part<'_>]) -> Result<Shape, InvalidSchema> {
    let mut possible = Vec::new();
    for part in parts {
        match shape(part.node)? {
            Some(shape) if part.is_certain => return Ok(shape),
            shape => possible.extend(shape),
        }
    }
    possible.dedup();
    let agreed = possible.pop().filter(|_| possible.is_empty());
    Ok(agreed.unwrap_or(Shape::Scalar(FieldType::String)))
}

/// `None` if the schema allows any type, or only null.
fn shape(node: &Value) -> Result<Option<Shape>, InvalidSchema> {
    let mut types = type_names(node);
    types.retain(|it| *it != "null");
    Ok(Some(Shape::Scalar(match types[..] {
        _ if node.get("enum").is_some() => FieldType::String,
        [] => return Ok(node.get("properties").map(|_| Shape::Object)),
        ["object"] => return Ok(Some(Shape::Object)),
        ["array"] => return Ok(Some(Shape::Array)),
        ["boolean"] => FieldType::Boolean,
        ["integer"] => integer(node),
        ["number"] | ["integer", "number"] | ["number", "integer"] => number(node)?,
        ["string"] => string(node),
        _ => FieldType::String,
    })))
}

fn type_names(node: &Value) -> Vec<&str> {
    match &node["type"] {
        Value::Sequence(names) => names.iter().filter_map(Value::as_str).collect(),
        name => name.as_str().into_iter().collect(),
    }
}

fn integer(node: &Value) -> FieldType {
    let range = f64::from(i32::MIN)..=f64::from(i32::MAX);
    let fits = |bound: &str| node[bound].as_f64().map(|value| range.contains(&value));
    if fits("maximum") == Some(true) && fits("minimum") != Some(false) {
        FieldType::Int
    } else {
        FieldType::Long
    }
}

fn number(node: &Value) -> Result<FieldType, InvalidSchema> {
    let Some(step) = node["multipleOf"].as_f64() else {
        return Ok(FieldType::Double);
    };
    // Rust prints the shortest digits that identify a double, and no exponent.
    let digits = step
        .to_string()
        .split_once('.')
        .map_or(0, |(_, fraction)| fraction.len());
    let scale = u32::try_from(digits)
        .ok()
        .filter(|scale| *scale < DECIMAL_PRECISION)
        .ok_or(InvalidSchema::Scale)?;
    Ok(FieldType::Decimal { scale })
}

fn string(node: &Value) -> FieldType {
    let encodings = [&node["contentEncoding"], &node["media"]["binaryEncoding"]];
    match node["format"].as_str() {
        _ if encodings
            .iter()
            .any(|encoding| encoding.as_str() == Some("base64")) =>
        {
            FieldType::Binary
        }
        Some("date-time") => FieldType::Timestamptz,
        Some("date") => FieldType::Date,
        Some("time") => FieldType::Time,
        Some("uuid") => FieldType::Uuid,
        _ => FieldType::String,
    }
}

#[cfg(test)]
mod tests {
    use super::FieldType as T;
    use super::*;

    fn column(property: &str) -> Result<(FieldType, bool), InvalidSchema> {
        let definitions =
            r##"{"flag": {"type": "boolean"}, "loop": {"$ref": "#/definitions/loop"}}"##;
        let schema = format!(
            r#"{{"properties": {{"a": {property}}}, "required": ["a"], "definitions": {definitions}}}"#
        );
        let field = columns(&schema, None)?.remove(0);
        Ok((field.kind, field.is_required))
    }

    #[test]
    fn each_property_has_its_type() {
        for (property, kind, is_required) in [
            (
                r#"{"type": "integer", "maximum": 2147483647}"#,
                T::Int,
                true,
            ),
            (
                r#"{"type": "integer", "maximum": 2147483648}"#,
                T::Long,
                true,
            ),
            (
                r#"{"type": "integer", "maximum": 0, "minimum": -1e10}"#,
                T::Long,
                true,
            ),
            (
                r#"{"type": "number", "multipleOf": 1e-7}"#,
                T::Decimal { scale: 7 },
                true,
            ),
            (r#"{"type": ["number", "null"]}"#, T::Double, false),
            (r#"{"type": ["number", "string"]}"#, T::String, true),
            (r#"{"type": "integer", "enum": [1]}"#, T::String, true),
            (r#"{"type": "array"}"#, T::List(T::String.into()), true),
            (
                r#"{"type": "object", "additionalProperties": {"type": "number"}}"#,
                T::Map(T::Double.into()),
                true,
            ),
            (
                r##"{"oneOf": [{"type": "null"}, {"$ref": "#/definitions/flag"}]}"##,
                T::Boolean,
                false,
            ),
            ("true", T::String, false),
        ] {
            assert_eq!(column(property), Ok((kind, is_required)), "{property}");
        }
    }

    #[test]
    fn the_properties_of_combined_schemas_are_fields() {
        let property = r#"{
            "properties": {"own": {}},
            "allOf": [{"required": ["all"], "properties": {"all": {"type": "integer"}, "own": {"type": "boolean"}}}],
            "oneOf": [{"required": ["one"], "properties": {"one": {"type": "number"}, "both": {"type": "number"}}},
                      {"properties": {"both": {"type": "boolean"}}}],
            "then": {"properties": {"then": {"type": "boolean"}}},
            "dependencies": {"own": {"properties": {"dependent": {"type": "boolean"}}}, "all": ["own"]}}"#;
        let expected = [
            ("own", T::Boolean),
            ("all", T::Long),
            ("one", T::Double),
            ("both", T::String),
            ("then", T::Boolean),
            ("dependent", T::Boolean),
        ];
        let expected = expected.map(|(name, kind)| Field {
            name: name.to_owned(),
            kind,
            is_required: name == "all",
        });
        assert_eq!(column(property), Ok((T::Struct(expected.into()), false)));
    }

    #[test]
    fn references_stay_in_the_schema_and_end() {
        let file = InvalidSchema::Reference("file:///a".to_owned());
        assert_eq!(column(r#"{"$ref": "file:///a"}"#), Err(file));
        for reference in ["#", "#/definitions/loop"] {
            let found = column(&format!(r#"{{"$ref": "{reference}"}}"#));
            assert_eq!(found, Err(InvalidSchema::TooDeep));
        }
    }

    #[test]
    fn columns_keep_their_order_and_the_partition_is_required() {
        let schema = r#"{"properties": {"z": {"properties": {"at": {"type": "string", "format": "date-time"}}}, "a": {}}}"#;
        let found = columns(schema, Some("z.at")).expect("a table");
        let found: Vec<_> = found
            .iter()
            .map(|it| (it.name.as_str(), it.is_required))
            .collect();
        assert_eq!(found, [("z", true), ("a", false)]);
        for path in ["z", "a", "z.a", "at"] {
            let expected = InvalidSchema::Partition(path.to_owned());
            assert_eq!(columns(schema, Some(path)), Err(expected));
        }
    }
}
