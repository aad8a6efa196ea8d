//! The columns of a table that follow from a JSON Schema. Pure.
//!
//! Source: <https://docs.aws.amazon.com/streams/latest/dev/data-delivery-st-about.html>

// Unlike that of `serde_json`, this value keeps the order of properties, which becomes that of the columns.
use serde_yaml::Value;

/// As in AWS Glue Schema Registry.
const SCHEMA_BYTES_MAX: usize = 170_000;
const DEPTH_MAX: usize = 16;
/// With the nested ones. References can multiply them.
const COLUMNS_MAX: usize = 10_000;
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
    #[error("the schema has more than {COLUMNS_MAX} columns")]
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

impl FieldType {
    /// Whether it is binary, or has a part that is.
    pub fn has_binary(&self) -> bool {
        match self {
            Self::List(inner) | Self::Map(inner) => inner.has_binary(),
            Self::Struct(fields) => fields.iter().any(|it| it.kind.has_binary()),
            other => *other == Self::Binary,
        }
    }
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
        columns: 0,
    };
    let (FieldType::Struct(mut fields), _) = reader.read(&root, 0)? else {
        return Err(InvalidSchema::NoProperties);
    };
    match partition {
        Some(path) if !require_time(&mut fields, path) => {
            Err(InvalidSchema::Partition(path.to_owned()))
        }
        _ => Ok(fields),
    }
}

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

struct Reader<'a> {
    root: &'a Value,
    columns: usize,
}

impl<'a> Reader<'a> {
    /// The type, and whether the schema allows null. A value without one type is stored as its JSON text.
    fn read(&mut self, node: &'a Value, depth: usize) -> Result<(FieldType, bool), InvalidSchema> {
        self.columns += 1;
        if self.columns > COLUMNS_MAX {
            return Err(InvalidSchema::TooWide);
        }
        if depth > DEPTH_MAX {
            return Err(InvalidSchema::TooDeep);
        }
        let (node, has_null_alternative) = self.resolve(node)?;
        let mut types = type_names(node);
        let is_nullable = has_null_alternative || types.is_empty() || types.contains(&"null");
        types.retain(|it| *it != "null");
        let kind = match types[..] {
            _ if node.get("enum").is_some() => FieldType::String,
            ["boolean"] => FieldType::Boolean,
            ["integer"] => integer(node),
            ["number"] | ["integer", "number"] | ["number", "integer"] => number(node)?,
            ["string"] => string(node),
            ["array"] => FieldType::List(self.read(&node["items"], depth + 1)?.0.into()),
            ["object"] => self.object(node, depth)?,
            [] if node.get("properties").is_some() => self.object(node, depth)?,
            _ => FieldType::String,
        };
        Ok((kind, is_nullable))
    }

    fn object(&mut self, node: &'a Value, depth: usize) -> Result<FieldType, InvalidSchema> {
        let Some(properties) = node["properties"].as_mapping().filter(|it| !it.is_empty()) else {
            let (value, _) = self.read(&node["additionalProperties"], depth + 1)?;
            return Ok(FieldType::Map(value.into()));
        };
        let required = node["required"].as_sequence();
        let fields = properties.iter().map(|(name, property)| {
            let (kind, is_nullable) = self.read(property, depth + 1)?;
            Ok(Field {
                name: name.as_str().unwrap_or_default().to_owned(),
                kind,
                is_required: !is_nullable && required.is_some_and(|it| it.contains(name)),
            })
        });
        fields.collect::<Result<_, _>>().map(FieldType::Struct)
    }

    /// Follows references, and alternatives of which only one is not null. Returns whether there was a null.
    fn resolve(&self, mut node: &'a Value) -> Result<(&'a Value, bool), InvalidSchema> {
        let mut has_null = false;
        for _ in 0..HOPS_MAX {
            if let Some(reference) = node["$ref"].as_str() {
                let missing = || InvalidSchema::Reference(reference.to_owned());
                node = self.find(reference).ok_or_else(missing)?;
                continue;
            }
            let choices = ["anyOf", "oneOf", "allOf"].into_iter();
            let choices = choices.filter_map(|it| node[it].as_sequence()).flatten();
            let (nulls, others): (Vec<_>, Vec<_>) = choices.partition(|it| it["type"] == "null");
            let is_described = node.get("type").or(node.get("properties")).is_some();
            match others[..] {
                [only] if !is_described => (node, has_null) = (only, has_null || !nulls.is_empty()),
                _ => return Ok((node, has_null)),
            }
        }
        Err(InvalidSchema::TooDeep)
    }

    fn find(&self, reference: &str) -> Option<&'a Value> {
        let mut names = reference.split('/');
        let root = (names.next() == Some("#")).then_some(self.root)?;
        names.try_fold(root, |node, name| {
            node.get(name.replace("~1", "/").replace("~0", "~"))
        })
    }
}

fn type_names(node: &Value) -> Vec<&str> {
    match &node["type"] {
        Value::Sequence(names) => names.iter().filter_map(Value::as_str).collect(),
        name => name.as_str().into_iter().collect(),
    }
}

fn integer(node: &Value) -> FieldType {
    let range = f64::from(i32::MIN)..=f64::from(i32::MAX);
    let fits = |bound: &str| node[bound].as_f64().map(|it| range.contains(&it));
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
        .map_or(0, |(_, it)| it.len());
    let scale = u32::try_from(digits)
        .ok()
        .filter(|it| *it < DECIMAL_PRECISION);
    let scale = scale.ok_or(InvalidSchema::Scale)?;
    Ok(FieldType::Decimal { scale })
}

fn string(node: &Value) -> FieldType {
    let encodings = [&node["contentEncoding"], &node["media"]["binaryEncoding"]];
    match node["format"].as_str() {
        _ if encodings.iter().any(|it| it.as_str() == Some("base64")) => FieldType::Binary,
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
