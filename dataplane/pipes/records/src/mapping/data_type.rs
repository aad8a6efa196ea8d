//! The types of columns, and their names in manifests and in SQL.

use std::collections::HashMap;
use std::fmt;

use super::path::plain_letters;

/// The most decimal digits that 128 bits hold.
const PRECISION_MAX: u8 = 38;
/// How deeply a manifest may nest lists, maps and structs.
const DEPTH_MAX: usize = 16;
/// PostgreSQL cuts a longer value of its type `name`.
const NAME_BYTES_MAX: usize = 63;

/// The type of a column.
#[derive(Clone, Debug, PartialEq)]
pub enum DataType {
    Boolean,
    SmallInt,
    Int,
    BigInt,
    Float,
    Double,
    Decimal {
        precision: u8,
        scale: u8,
    },
    /// A database's decimal number that 128 bits do not hold, or whose scale is negative. The database checks its size.
    WideDecimal {
        scale: i32,
    },
    Text,
    /// Text of at most this many characters.
    VarChar(usize),
    /// Text of at most this many bytes.
    VarBytes(usize),
    Binary,
    /// Exactly this many bytes. A UUID has 16.
    Fixed(usize),
    Date,
    Time,
    Timestamp,
    /// A database's timestamp without a time zone. It gets times in UTC.
    LocalTimestamp,
    /// Nanoseconds in 64 bits, so a time between the years 1677 and 2262.
    TimestampNanos,
    /// Any value, unchanged. Also stands for a type that only the database knows.
    Json,
    List(Box<Column>),
    /// The columns of the key and of the value.
    Map(Box<[Column; 2]>),
    Struct(Columns),
}

#[derive(Clone, Debug, PartialEq)]
pub struct Column {
    pub name: String,
    pub kind: DataType,
    /// Whether a document without a value for it is rejected.
    pub is_required: bool,
}

/// The columns of a table or a struct.
#[derive(Clone, Debug, PartialEq)]
pub struct Columns {
    list: Vec<Column>,
    by_name: HashMap<String, usize>,
    by_lowercase_name: HashMap<String, usize>,
    by_plain_name: HashMap<String, usize>,
}

/// How a database defines a type that has a name of its own. Types are as `format_type` prints them.
#[derive(Clone, Debug)]
pub enum SqlDefinition {
    /// It holds values of this type, as a domain does.
    Alias(String),
    /// The names and types of its fields.
    Composite(Vec<[String; 2]>),
}

impl Column {
    pub fn optional(name: &str, kind: DataType) -> Self {
        Self {
            name: name.to_owned(),
            kind,
            is_required: false,
        }
    }
}

impl Columns {
    pub fn new(list: Vec<Column>) -> Self {
        let names = || list.iter().map(|column| &column.name).enumerate().rev();
        Self {
            by_name: names().map(|(at, name)| (name.clone(), at)).collect(),
            by_lowercase_name: names()
                .map(|(at, name)| (name.to_lowercase(), at))
                .collect(),
            by_plain_name: names()
                .map(|(at, name)| (plain_letters(name).collect(), at))
                .collect(),
            list,
        }
    }

    pub fn list(&self) -> &[Column] {
        &self.list
    }

    /// The column with exactly this name. Fields tend to come in the order of the columns, so `guess` is tried first.
    pub(super) fn exact(&self, name: &str, guess: usize) -> Option<usize> {
        let is_guessed = self
            .list
            .get(guess)
            .is_some_and(|column| column.name == name);
        let found = is_guessed.then_some(guess);
        found.or_else(|| self.by_name.get(name).copied())
    }

    pub fn ignoring_case(&self, name: &str) -> Option<usize> {
        self.by_lowercase_name.get(&name.to_lowercase()).copied()
    }

    /// Also ignores underscores and hyphens.
    pub(super) fn ignoring_separators(&self, name: &str) -> Option<usize> {
        let plain: String = plain_letters(name).collect();
        self.by_plain_name.get(&plain).copied()
    }
}

impl DataType {
    /// Parses a type of a manifest, such as `list<struct<sku:string,price:decimal(10,2)>>`.
    pub fn parse(text: &str) -> Option<Self> {
        Self::parse_nested(text, DEPTH_MAX)
    }

    fn parse_nested(text: &str, depth_left: usize) -> Option<Self> {
        let text = text.trim();
        let Some((name, inner)) = text.strip_suffix('>').and_then(|rest| rest.split_once('<'))
        else {
            return Some(match text {
                "boolean" => Self::Boolean,
                "int" => Self::Int,
                "bigint" => Self::BigInt,
                "float" => Self::Float,
                "double" => Self::Double,
                "string" => Self::Text,
                "binary" => Self::Binary,
                "date" => Self::Date,
                "timestamp" => Self::Timestamp,
                _ => decimal(arguments(text, "decimal")?)?,
            });
        };
        let column = |name: &str, kind: &str| {
            let kind = Self::parse_nested(kind, depth_left.checked_sub(1)?)?;
            Some(Column::optional(name.trim(), kind))
        };
        match (name, &split_arguments(inner)[..]) {
            ("list" | "array", [element]) => Some(Self::List(column("element", element)?.into())),
            ("map", [key, value]) => {
                let mut key = column("key", key)?;
                key.is_required = true;
                Some(Self::Map([key, column("value", value)?].into()))
            }
            ("struct", fields) => {
                let fields = fields.iter().map(|field| {
                    let (name, kind) = field.split_once(':')?;
                    column(name, kind).filter(|column| !column.name.is_empty())
                });
                let columns = Columns::new(fields.collect::<Option<_>>()?);
                (columns.by_name.len() == columns.list.len()).then_some(Self::Struct(columns))
            }
            _ => None,
        }
    }

    /// Parses a type as `format_type` of PostgreSQL and Redshift prints it.
    pub fn of_sql(text: &str) -> Self {
        Self::of_defined_sql(text, &HashMap::new())
    }

    /// Also resolves the types in `definitions`. No type of PostgreSQL can contain itself.
    pub fn of_defined_sql(text: &str, definitions: &HashMap<String, SqlDefinition>) -> Self {
        let resolve = |text: &str| Self::of_defined_sql(text, definitions);
        match definitions.get(text) {
            Some(SqlDefinition::Alias(base)) => return resolve(base),
            Some(SqlDefinition::Composite(fields)) => {
                let column = |[name, kind]: &[String; 2]| Column::optional(name, resolve(kind));
                return Self::Struct(Columns::new(fields.iter().map(column).collect()));
            }
            None => {}
        }

        let length = || {
            let length = arguments(text, "character varying");
            length.or(arguments(text, "character"))?.parse().ok()
        };
        let is_local = text.ends_with(" without time zone");
        match text {
            "boolean" => Self::Boolean,
            "smallint" => Self::SmallInt,
            "integer" => Self::Int,
            "bigint" => Self::BigInt,
            "real" => Self::Float,
            "double precision" => Self::Double,
            "text" | "character varying" => Self::Text,
            "\"char\"" => Self::VarBytes(1),
            "name" => Self::VarBytes(NAME_BYTES_MAX),
            "bytea" => Self::Binary,
            "date" => Self::Date,
            _ if text.ends_with("[]") => match resolve(&text[..text.len() - 2]) {
                Self::Json => Self::Json,
                element => Self::List(Column::optional("element", element).into()),
            },
            _ if text.starts_with("timestamp") && is_local => Self::LocalTimestamp,
            _ if text.starts_with("timestamp") && text.ends_with(" time zone") => Self::Timestamp,
            _ if text.starts_with("time") && is_local => Self::Time,
            _ => arguments(text, "numeric")
                .and_then(|arguments| decimal(arguments).or_else(|| wide_decimal(arguments)))
                .or_else(|| length().map(Self::VarChar))
                .unwrap_or(Self::Json),
        }
    }

    /// Whether the type, or a part of it, has a fixed number of decimal places.
    pub(super) fn has_scale(&self) -> bool {
        match self {
            Self::Decimal { .. } | Self::WideDecimal { .. } => true,
            Self::List(element) => element.kind.has_scale(),
            Self::Struct(columns) => columns.list.iter().any(|column| column.kind.has_scale()),
            _ => false,
        }
    }
}

/// What is in the brackets of `name(…)`.
fn arguments<'a>(text: &'a str, name: &str) -> Option<&'a str> {
    let rest = text.strip_prefix(name)?;
    rest.strip_prefix('(')?.strip_suffix(')')
}

fn decimal(arguments: &str) -> Option<DataType> {
    let (precision, scale) = arguments.split_once(',').unwrap_or((arguments, "0"));
    let precision = precision.trim().parse().ok()?;
    let scale = scale.trim().parse().ok()?;
    let is_valid = (1..=PRECISION_MAX).contains(&precision) && scale <= precision;
    is_valid.then_some(DataType::Decimal { precision, scale })
}

fn wide_decimal(arguments: &str) -> Option<DataType> {
    let scale = arguments.split_once(',')?.1.parse().ok()?;
    Some(DataType::WideDecimal { scale })
}

/// Splits at the commas outside of brackets.
fn split_arguments(text: &str) -> Vec<&str> {
    let mut depth = 0_i32;
    let is_separator = |letter| {
        depth += i32::from(matches!(letter, '<' | '(')) - i32::from(matches!(letter, '>' | ')'));
        letter == ',' && depth == 0
    };
    text.split(is_separator).collect()
}

/// Describes the values of the type, for the reason of a rejection.
impl fmt::Display for DataType {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Boolean => "true or false",
            Self::SmallInt => "an integer of 16 bits",
            Self::Int => "an integer of 32 bits",
            Self::BigInt => "an integer of 64 bits",
            Self::Float => "a number that a float holds without losing digits",
            Self::Double => "a number that a double holds without losing digits",
            Self::Decimal { precision, scale } => {
                let whole = precision.saturating_sub(*scale);
                return write!(f, "at most {whole} digits before the point and {scale} after it");
            }
            Self::WideDecimal { scale } => return write!(f, "a multiple of 1e{}", -scale),
            Self::Text | Self::Json => "valid Unicode",
            Self::VarChar(length) => return write!(f, "text of at most {length} characters"),
            Self::VarBytes(length) => return write!(f, "text of at most {length} bytes"),
            Self::Binary => "Base64 or hexadecimal text (set encoding for text that can be both)",
            Self::Fixed(16) => "a UUID, or 16 bytes as Base64 or hexadecimal text",
            Self::Fixed(length) => return write!(f, "{length} bytes as Base64 or hexadecimal text"),
            Self::Date => "a date without a time of day, such as 2026-01-31",
            Self::Time => "a time of day, such as 12:00:00",
            Self::Timestamp | Self::LocalTimestamp | Self::TimestampNanos => {
                "a time such as 2026-01-31T12:00:00Z, or an epoch number (set epochUnit for times before 1980)"
            }
            Self::List(_) => "a list",
            Self::Map(_) | Self::Struct(_) => "an object",
        })
    }
}
