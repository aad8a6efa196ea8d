//! Reads the text of an Avro schema. Like the libraries of Avro, it ignores a logical type that it does not know, or that is invalid.

use std::collections::{HashMap, HashSet};

use serde_json::Value;

use super::{Branch, Definition, Field, Meaning, Named, PRECISION_MAX, Schema, TimeType, Type};
use crate::error::DEPTH_MAX;
use crate::writer::{Name, TimeKind};

const DAY_NANOS: i64 = 86_400_000_000_000;

struct Parser<'a> {
    schema: Schema,
    indexes: HashMap<String, usize>,
    /// The texts that may define a name that the schema only uses.
    others: &'a [&'a str],
    depth: usize,
}

impl Schema {
    /// The error says what is wrong in `text`.
    pub(crate) fn parse(text: &str, others: &[&str]) -> Result<Self, String> {
        let mut parser = Parser {
            schema: Self {
                root: Type::Null,
                named: Vec::new(),
            },
            indexes: HashMap::new(),
            others,
            depth: 0,
        };
        let value = json(text).map_err(|error| format!("it is not JSON: {error}"))?;
        parser.schema.root = parser.parse(&value, "")?;
        Ok(parser.schema)
    }
}

fn json(text: &str) -> serde_json::Result<Value> {
    serde_json::from_str(text.trim_start_matches('\u{feff}'))
}

impl Parser<'_> {
    fn parse(&mut self, value: &Value, namespace: &str) -> Result<Type, String> {
        self.depth += 1;
        if self.depth > DEPTH_MAX {
            return Err(format!("it has more than {DEPTH_MAX} levels"));
        }
        let kind = match (value, &value["type"]) {
            (Value::Array(branches), _) => self.union(branches, namespace),
            (Value::String(name), _) | (_, Value::String(name)) => {
                self.of_name(name, value, namespace)
            }
            (_, Value::Null) => Err("a type is missing".to_owned()),
            (_, inner) => self.parse(inner, namespace),
        };
        self.depth -= 1;
        kind
    }

    fn of_name(&mut self, name: &str, value: &Value, namespace: &str) -> Result<Type, String> {
        Ok(match name {
            "null" => Type::Null,
            "boolean" => Type::Boolean,
            "int" => time(name, value).unwrap_or(Type::Int),
            "long" => time(name, value).unwrap_or(Type::Long),
            "float" => Type::Float,
            "double" => Type::Double,
            "bytes" => Type::Bytes(meaning(value, None)),
            "string" => Type::String,
            "array" => Type::Array(self.parse(&value["items"], namespace)?.into()),
            "map" => Type::Map(self.parse(&value["values"], namespace)?.into()),
            "record" | "error" | "enum" | "fixed" => self.define(name, value, namespace)?,
            _ => self.reference(name, namespace)?,
        })
    }

    fn reference(&mut self, name: &str, namespace: &str) -> Result<Type, String> {
        for name in [qualified(name, namespace), name.to_owned()] {
            if let Some(index) = self.indexes.get(&name) {
                return Ok(Type::Named(*index));
            }
            for other in self.others.iter().filter_map(|text| json(text).ok()) {
                if let Some((definition, namespace)) = find_definition(&other, "", &name) {
                    return self.parse(definition, &namespace);
                }
            }
        }
        Err(format!("no file defines the type {name}"))
    }

    fn define(&mut self, kind: &str, value: &Value, namespace: &str) -> Result<Type, String> {
        let name = full_name(value, namespace).ok_or_else(|| format!("a {kind} needs a name"))?;
        // Several files may each have their copy of a shared type.
        if let Some(index) = self.indexes.get(&name) {
            return Ok(Type::Named(*index));
        }
        let index = self.schema.named.len();
        self.indexes.insert(name.clone(), index);
        self.schema.named.push(Named {
            full_name: name.clone(),
            definition: Definition::Record(Vec::new()),
        });

        let lacks = |member: &str| format!("the {kind} {name} needs {member}");
        self.schema.named[index].definition = match kind {
            "fixed" => {
                let size = value["size"].as_u64().ok_or_else(|| lacks("a size"))?;
                Definition::Fixed(size, meaning(value, Some(size)))
            }
            "enum" => {
                let symbols = value["symbols"].as_array().and_then(|symbols| {
                    let names = symbols.iter().map(|it| it.as_str().map(Name::new));
                    names.collect()
                });
                Definition::Enum(symbols.ok_or_else(|| lacks("a list of symbols"))?)
            }
            _ => {
                let listed = value["fields"].as_array();
                let mut names = HashSet::new();
                let mut fields = Vec::new();
                for field in listed.ok_or_else(|| lacks("a list of fields"))? {
                    let own = field["name"].as_str().filter(|own| names.insert(*own));
                    let own = own.ok_or_else(|| lacks("a different name for each field"))?;
                    let kind = self.parse(&field["type"], namespace_of(&name));
                    fields.push(Field {
                        name: Name::new(own),
                        kind: kind.map_err(|reason| format!("{own}: {reason}"))?,
                        default: field.get("default").map(Value::to_string),
                    });
                }
                Definition::Record(fields)
            }
        };
        Ok(Type::Named(index))
    }

    fn union(&mut self, branches: &[Value], namespace: &str) -> Result<Type, String> {
        let kinds = branches.iter().map(|branch| self.parse(branch, namespace));
        let kinds: Vec<Type> = kinds.collect::<Result<_, _>>()?;
        let is_value = |kind: &&Type| !matches!(kind, Type::Null);
        let has_tags = kinds.iter().filter(is_value).count() > 1;
        let short = |kind| {
            self.schema
                .name_of(kind)
                .rsplit('.')
                .next()
                .unwrap_or_default()
        };
        let is_clear = kinds.iter().map(short).collect::<HashSet<_>>().len() == kinds.len();
        let branches = kinds.iter().map(|kind| {
            let tag = if is_clear {
                short(kind)
            } else {
                self.schema.name_of(kind)
            };
            Branch {
                tag: (has_tags && is_value(&kind)).then(|| Name::new(tag)),
                kind: kind.clone(),
            }
        });
        Ok(Type::Union(branches.collect()))
    }
}

fn time(base: &str, value: &Value) -> Option<Type> {
    let (kind, unit_nanos) = match (base, value["logicalType"].as_str()?) {
        ("int", "date") => (TimeKind::Date, DAY_NANOS),
        ("int", "time-millis") => (TimeKind::TimeOfDay, 1_000_000),
        ("long", "time-micros") => (TimeKind::TimeOfDay, 1_000),
        ("long", "timestamp-millis") => (TimeKind::Utc, 1_000_000),
        ("long", "timestamp-micros") => (TimeKind::Utc, 1_000),
        ("long", "timestamp-nanos") => (TimeKind::Utc, 1),
        ("long", "local-timestamp-millis") => (TimeKind::Local, 1_000_000),
        ("long", "local-timestamp-micros") => (TimeKind::Local, 1_000),
        ("long", "local-timestamp-nanos") => (TimeKind::Local, 1),
        _ => return None,
    };
    Some(Type::Time(TimeType {
        kind,
        unit_nanos,
        is_int: base == "int",
    }))
}

/// `size` is that of a `fixed`.
fn meaning(value: &Value, size: Option<u64>) -> Meaning {
    let number = |name: &str| usize::try_from(value[name].as_u64()?).ok();
    let (precision, scale) = (
        number("precision").unwrap_or(0),
        number("scale").unwrap_or(0),
    );
    match (value["logicalType"].as_str(), size) {
        (Some("decimal"), _) if (scale.max(1)..=PRECISION_MAX).contains(&precision) => {
            Meaning::Decimal { precision, scale }
        }
        (Some("big-decimal"), None) => Meaning::BigDecimal,
        (Some("uuid"), Some(16)) => Meaning::Uuid,
        (Some("duration"), Some(12)) => Meaning::Duration,
        _ => Meaning::Bytes,
    }
}

fn qualified(name: &str, namespace: &str) -> String {
    if name.contains('.') || namespace.is_empty() {
        return name.trim_start_matches('.').to_owned();
    }
    format!("{namespace}.{name}")
}

fn full_name(definition: &Value, enclosing: &str) -> Option<String> {
    let namespace = definition["namespace"].as_str().unwrap_or(enclosing);
    Some(qualified(definition["name"].as_str()?, namespace))
}

fn namespace_of(full_name: &str) -> &str {
    full_name.rsplit_once('.').unwrap_or_default().0
}

/// The definition of the type `wanted` at or below `value`, with the namespace around it.
fn find_definition<'a>(
    value: &'a Value,
    namespace: &str,
    wanted: &str,
) -> Option<(&'a Value, String)> {
    if let Value::Array(parts) = value {
        return parts
            .iter()
            .find_map(|part| find_definition(part, namespace, wanted));
    }
    let is_named = matches!(
        value["type"].as_str(),
        Some("record" | "error" | "enum" | "fixed")
    );
    let name = full_name(value, namespace).filter(|_| is_named);
    if name.as_deref() == Some(wanted) {
        return Some((value, namespace.to_owned()));
    }
    let inner = name.as_deref().map_or(namespace, namespace_of);
    let mut parts = ["type", "fields", "items", "values"].into_iter();
    parts.find_map(|part| find_definition(value.get(part)?, inner, wanted))
}
