//! Apache Avro. Source: <https://avro.apache.org/docs/1.12.0/specification/>
//!
//! `apache-avro` is not used here. It builds a tree of values for each record, allocates the lengths that a record claims, and
//! forgets whether a UUID is a string or a `fixed`.

pub(crate) mod container;
mod decode;
mod encode;
mod parse;

use serde_json::json;

use crate::FieldType;
use crate::field_type::Nesting;
use crate::writer::{Name, TimeKind};

/// The most digits of a decimal. PostgreSQL has the same limit for a declared precision.
const PRECISION_MAX: usize = 1_000;
const DURATION_PARTS: [&str; 3] = ["months", "days", "milliseconds"];

#[derive(Debug)]
pub(crate) struct Schema {
    root: Type,
    /// The records, enums and fixed types.
    named: Vec<Named>,
}

#[derive(Clone, Debug)]
enum Type {
    Null,
    Boolean,
    Int,
    Long,
    Float,
    Double,
    Bytes(Meaning),
    String,
    Time(TimeType),
    Array(Box<Self>),
    Map(Box<Self>),
    Union(Vec<Branch>),
    /// An index of [`Schema::named`].
    Named(usize),
}

#[derive(Clone, Copy, Debug)]
struct TimeType {
    kind: TimeKind,
    unit_nanos: i64,
    is_int: bool,
}

/// The logical type of `bytes` or of a `fixed`.
#[derive(Clone, Copy, Debug)]
enum Meaning {
    Bytes,
    Decimal { precision: usize, scale: usize },
    BigDecimal,
    Uuid,
    Duration,
}

#[derive(Clone, Debug)]
struct Branch {
    /// The field that holds the value, unless the branch is `null` or the only other one.
    tag: Option<Name>,
    kind: Type,
}

#[derive(Debug)]
struct Named {
    full_name: String,
    definition: Definition,
}

#[derive(Debug)]
enum Definition {
    Record(Vec<Field>),
    Enum(Vec<Name>),
    Fixed(u64, Meaning),
}

#[derive(Debug)]
struct Field {
    name: Name,
    kind: Type,
    /// As JSON text.
    default: Option<String>,
}

impl Schema {
    /// CRC-64-AVRO of the Parsing Canonical Form.
    pub(crate) fn fingerprint(&self) -> u64 {
        const EMPTY: u64 = 0xC15D_213A_A4D7_A795;
        let text = self.canonical(&self.root, &mut vec![false; self.named.len()]);
        text.bytes().fold(EMPTY, |sum, byte| {
            let shift = |sum: u64, _| (sum >> 1) ^ (EMPTY & (sum & 1).wrapping_neg());
            (0..8).fold(sum ^ u64::from(byte), shift)
        })
    }

    fn canonical(&self, kind: &Type, is_defined: &mut [bool]) -> String {
        let index = match kind {
            Type::Named(index) => *index,
            Type::Array(items) => {
                let items = self.canonical(items, is_defined);
                return format!(r#"{{"type":"array","items":{items}}}"#);
            }
            Type::Map(values) => {
                let values = self.canonical(values, is_defined);
                return format!(r#"{{"type":"map","values":{values}}}"#);
            }
            Type::Union(branches) => {
                let each = branches.iter();
                let each = each.map(|branch| self.canonical(&branch.kind, is_defined));
                return format!("[{}]", each.collect::<Vec<_>>().join(","));
            }
            primitive => return json!(self.name_of(primitive)).to_string(),
        };
        let name = json!(self.named[index].full_name);
        if std::mem::replace(&mut is_defined[index], true) {
            return name.to_string();
        }
        let rest = match &self.named[index].definition {
            Definition::Fixed(size, _) => format!(r#""fixed","size":{size}"#),
            Definition::Enum(symbols) => {
                let symbols: Vec<_> = symbols.iter().map(|it| &it.text).collect();
                format!(r#""enum","symbols":{}"#, json!(symbols))
            }
            Definition::Record(fields) => {
                let each = fields.iter().map(|field| {
                    let kind = self.canonical(&field.kind, is_defined);
                    format!(r#"{{"name":{},"type":{kind}}}"#, json!(field.name.text))
                });
                let fields = each.collect::<Vec<_>>().join(",");
                format!(r#""record","fields":[{fields}]"#)
            }
        };
        format!(r#"{{"name":{name},"type":{rest}}}"#)
    }

    fn name_of(&self, kind: &Type) -> &str {
        match kind {
            Type::Null => "null",
            Type::Boolean => "boolean",
            Type::Int | Type::Time(TimeType { is_int: true, .. }) => "int",
            Type::Long | Type::Time(_) => "long",
            Type::Float => "float",
            Type::Double => "double",
            Type::Bytes(_) => "bytes",
            Type::String => "string",
            Type::Array(_) => "array",
            Type::Map(_) => "map",
            Type::Union(_) => "union",
            Type::Named(index) => &self.named[*index].full_name,
        }
    }

    pub(crate) fn field_type(&self) -> FieldType {
        self.type_of(&self.root, &mut Nesting::default())
    }

    fn type_of(&self, kind: &Type, nesting: &mut Nesting) -> FieldType {
        match kind {
            Type::Boolean => FieldType::Boolean,
            Type::Int => FieldType::Int,
            Type::Long => FieldType::Bigint,
            Type::Float => FieldType::Float,
            Type::Double => FieldType::Double,
            Type::Null | Type::String => FieldType::String,
            Type::Bytes(meaning) => meaning.field_type(),
            Type::Time(time) => match time.kind {
                TimeKind::Date => FieldType::Date,
                TimeKind::TimeOfDay => FieldType::Time,
                _ if time.unit_nanos == 1 => FieldType::TimestampNanos,
                TimeKind::Utc | TimeKind::Local => FieldType::Timestamp,
            },
            Type::Array(items) => FieldType::List(self.type_of(items, nesting).into()),
            Type::Map(values) => FieldType::Map(self.type_of(values, nesting).into()),
            Type::Union(branches) => {
                let mut tagged = Vec::new();
                for Branch { tag, kind } in branches {
                    match (tag, kind) {
                        (_, Type::Null) => {}
                        (None, only) => return self.type_of(only, nesting),
                        (Some(tag), _) => {
                            tagged.push((tag.text.clone(), self.type_of(kind, nesting)));
                        }
                    }
                }
                if tagged.is_empty() {
                    return FieldType::String;
                }
                FieldType::Struct(tagged)
            }
            Type::Named(index) => match &self.named[*index].definition {
                Definition::Enum(_) => FieldType::String,
                Definition::Fixed(_, meaning) => meaning.field_type(),
                Definition::Record(fields) => nesting.of_struct(*index, |nesting| {
                    let typed =
                        |it: &Field| (it.name.text.clone(), self.type_of(&it.kind, nesting));
                    fields.iter().map(typed).collect()
                }),
            },
        }
    }
}

impl Meaning {
    fn field_type(self) -> FieldType {
        match self {
            Self::Bytes => FieldType::Binary,
            Self::Decimal { precision, scale } => match (precision.try_into(), scale.try_into()) {
                (Ok(precision @ ..=38), Ok(scale)) => FieldType::Numeric { precision, scale },
                _ => FieldType::String,
            },
            Self::BigDecimal | Self::Uuid => FieldType::String,
            Self::Duration => {
                let parts = DURATION_PARTS.map(|name| (name.to_owned(), FieldType::Bigint));
                FieldType::Struct(parts.into())
            }
        }
    }
}
