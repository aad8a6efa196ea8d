//! Infers the types of columns from records. Pure.
//!
//! A type widens to hold every value so far, until a file has it. From then on it is fixed, because readers take the type of a column
//! from one file, and would round the values of the others.
//!
//! **Invariant:** a record that was admitted fits the columns from then on, unless another worker fixes other types first.
//! One that is rejected changes nothing.

use std::borrow::Cow;

use anabranch_formats::FieldType as Type;
use anabranch_pipes_records::RecordError;
use anabranch_pipes_records::json::{Kind, Node, Number, Tape};
use anabranch_pipes_records::mapping::{Column, Columns, DataType};
use serde::{Deserialize, Serialize};

/// The most columns, including nested ones. Each takes memory in a Parquet writer.
const COLUMNS_MAX: usize = 1_000;
/// The names are stored in the state of the pipe. A long one counts as several columns.
const NAME_BYTES_PER_COLUMN: usize = 64;
/// Deeper lists and objects are JSON text.
const DEPTH_MAX: usize = 16;
/// The types of numbers, in the order of preference.
const NUMBERS: [Type; 3] = [Type::Bigint, Type::Decimal, Type::Double];
const DECIMAL_DIGITS: u8 = 38;
/// A double holds each number of this length that has no exponent.
const SHORT_NUMBER_BYTES: usize = 15;

/// The fixed columns, as the state of the pipe has them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct InferredColumns {
    pub(super) columns: Vec<(String, Type)>,
}

/// The types of all fields that records have had so far.
#[derive(Clone, Debug, Default)]
pub(super) struct Inference(Fields);

type Fields = Vec<(String, Slot)>;

/// For each of [`NUMBERS`], whether it is still possible.
type Candidates = [bool; 3];

/// The type of one field.
#[derive(Clone, Debug, Default)]
struct Slot {
    shape: Shape,
    /// Whether a file has this type.
    is_fixed: bool,
}

#[derive(Clone, Debug, Default)]
enum Shape {
    /// The field has had only nulls so far.
    #[default]
    Unknown,
    Boolean,
    /// Which of [`NUMBERS`] hold all values so far.
    Number(Candidates),
    String,
    List(Box<Slot>),
    Struct(Fields),
    /// A type that only a schema gives. The stream has lost its format since.
    OfSchema(Type),
}

impl Inference {
    pub(super) fn new(stored: &InferredColumns) -> Self {
        Self(fixed_fields(&stored.columns))
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Widens the types for the fields of a record. Rejects a value that a fixed type cannot hold exactly.
    pub(super) fn admit(&mut self, fields: &[(Cow<'_, str>, Node<'_>)]) -> Result<(), RecordError> {
        if covers_fields(&self.0, fields.iter().map(|(name, node)| (name, *node))) {
            return Ok(());
        }
        let mut widened = self.0.clone();
        let mut room = COLUMNS_MAX.saturating_sub(weight(&widened));
        for (name, node) in fields {
            widen_field(&mut widened, name, *node, 0, &mut room)?;
        }
        self.0 = widened;
        Ok(())
    }

    /// Takes the types of the files that another worker has written. Its columns come first.
    pub(super) fn merge(&mut self, stored: &InferredColumns) {
        self.0 = merge_fields(std::mem::take(&mut self.0), &stored.columns);
    }

    /// Fixes the types for a file. A field that was always null has no column yet, unless a file `needs_column` and has none.
    pub(super) fn fix(&mut self, needs_column: bool) -> InferredColumns {
        let mut columns = fix_fields(&mut self.0);
        if columns.is_empty()
            && needs_column
            && let Some((name, slot)) = self.0.first_mut()
        {
            columns.push((name.clone(), slot.fix_as_string()));
        }
        InferredColumns { columns }
    }
}

/// `kind` as the only one of [`NUMBERS`].
fn only(kind: &Type) -> Candidates {
    NUMBERS.map(|other| other == *kind)
}

pub(super) fn column_of(kind: &Type, name: &str) -> Column {
    let kind = match kind {
        Type::Boolean => DataType::Boolean,
        Type::Int => DataType::Int,
        Type::Bigint => DataType::BigInt,
        Type::Decimal => DataType::Decimal {
            precision: DECIMAL_DIGITS,
            scale: 0,
        },
        &Type::Numeric { precision, scale } => DataType::Decimal { precision, scale },
        Type::Float => DataType::Float,
        Type::Double => DataType::Double,
        Type::String => DataType::Text,
        Type::Binary => DataType::Binary,
        Type::Date => DataType::Date,
        Type::Time => DataType::Time,
        Type::Timestamp => DataType::Timestamp,
        Type::TimestampNanos => DataType::TimestampNanos,
        Type::List(element) => DataType::List(column_of(element, "item").into()),
        Type::Map(value) => {
            let key = Column {
                is_required: true,
                ..column_of(&Type::String, "key")
            };
            DataType::Map([key, column_of(value, "value")].into())
        }
        Type::Struct(fields) => {
            let columns = fields.iter().map(|(name, kind)| column_of(kind, name));
            DataType::Struct(Columns::new(columns.collect()))
        }
    };
    Column::optional(name, kind)
}

/// Whether a column of the type `kind` holds the number `text` exactly.
fn holds(kind: &Type, text: &str, is_fixed: bool) -> bool {
    // A producer that writes `10.0` will also write `10.5`.
    let is_integer = || is_fixed || !text.contains(['.', 'e', 'E']);
    let number = || Number::parse(text);
    match kind {
        Type::Bigint => {
            text.parse::<i64>().is_ok() || is_fixed && number().and_then(Number::to_i64).is_some()
        }
        Type::Decimal if text.parse::<i64>().is_ok() => true,
        Type::Decimal => {
            let value = number()
                .filter(|_| is_integer())
                .and_then(|number| number.scaled(0));
            value.is_some_and(|value| value.unsigned_abs() < 10_u128.pow(DECIMAL_DIGITS.into()))
        }
        _ => {
            text.len() <= SHORT_NUMBER_BYTES && !text.contains(['e', 'E'])
                || number().and_then(Number::to_f64).is_some()
        }
    }
}

impl Slot {
    fn fixed(kind: &Type) -> Self {
        let shape = match kind {
            Type::Boolean => Shape::Boolean,
            Type::Bigint | Type::Decimal | Type::Double => Shape::Number(only(kind)),
            Type::String => Shape::String,
            Type::List(element) => Shape::List(Self::fixed(element).into()),
            Type::Struct(fields) => Shape::Struct(fixed_fields(fields)),
            other => Shape::OfSchema(other.clone()),
        };
        Self {
            shape,
            is_fixed: true,
        }
    }

    /// Whether the value fits without a change.
    fn covers(&self, node: Node<'_>) -> bool {
        match (&self.shape, node.kind()) {
            (Shape::String, Kind::String) => node.text().is_some(),
            (_, Kind::Null) | (Shape::String, _) | (Shape::Boolean, Kind::True | Kind::False) => {
                true
            }
            (Shape::Boolean, Kind::String) => {
                self.is_fixed && matches!(node.raw(), "\"true\"" | "\"false\"")
            }
            (Shape::Number(candidates), _) => self.narrow(*candidates, node) == *candidates,
            (Shape::List(element), Kind::List) => node.elements().all(|item| element.covers(item)),
            (Shape::Struct(fields), Kind::Object) => covers_fields(fields, node.fields()),
            _ => false,
        }
    }

    /// The candidates that also hold the value `node`.
    fn narrow(&self, candidates: Candidates, node: Node<'_>) -> Candidates {
        let text = match node.kind() {
            Kind::Number => Some(node.raw()),
            Kind::String if self.is_fixed => quoted_number(node.raw()),
            _ => None,
        };
        let fits = |kind: &Type| text.is_some_and(|text| holds(kind, text, self.is_fixed));
        std::array::from_fn(|at| candidates[at] && fits(&NUMBERS[at]))
    }

    /// The stored type, with the further fields of this one.
    fn merge(self, stored: &Type) -> Self {
        let shape = match (self.shape, stored) {
            (Shape::List(own), Type::List(stored)) => Shape::List(own.merge(stored).into()),
            (Shape::Struct(own), Type::Struct(stored)) => Shape::Struct(merge_fields(own, stored)),
            _ => return Self::fixed(stored),
        };
        Self {
            shape,
            is_fixed: true,
        }
    }

    /// Widens the type until it holds `node`. `room` is the number of columns that may still be added.
    fn widen(
        &mut self,
        name: &str,
        node: Node<'_>,
        depth: usize,
        room: &mut usize,
    ) -> Result<(), RecordError> {
        if matches!(self.shape, Shape::Unknown) {
            self.shape = match node.kind() {
                Kind::Null => return Ok(()),
                Kind::True | Kind::False => Shape::Boolean,
                Kind::Number => Shape::Number([true; 3]),
                Kind::List if depth < DEPTH_MAX => Shape::List(Box::default()),
                Kind::Object if depth < DEPTH_MAX => Shape::Struct(Vec::new()),
                _ => Shape::String,
            };
        }

        if let Shape::Number(candidates) = &self.shape {
            let candidates = self.narrow(*candidates, node);
            if candidates.contains(&true) {
                self.shape = Shape::Number(candidates);
                return Ok(());
            }
        }

        match (&mut self.shape, node.kind()) {
            (Shape::List(element), Kind::List) => {
                return node
                    .elements()
                    .try_for_each(|item| element.widen(name, item, depth + 1, room));
            }
            (Shape::Struct(fields), Kind::Object) => {
                let mut given = node.fields();
                return given.try_for_each(|(name, value)| {
                    widen_field(fields, &name, value, depth + 1, room)
                });
            }
            (_, Kind::String) if node.text().is_none() => {
                return Err(RecordError::misfit(name, node.raw(), &DataType::Text));
            }
            _ => {}
        }

        if self.covers(node) {
            return Ok(());
        }
        if self.is_fixed
            && let Some(kind) = self.fix()
        {
            let expected = column_of(&kind, name).kind;
            let advice =
                format!("{expected}, as in the earlier files (set columns for another type)");
            return Err(RecordError::misfit(name, node.raw(), &advice));
        }
        self.shape = Shape::String;
        Ok(())
    }

    /// Chooses the type for a file. `None` if the field has had only nulls.
    fn fix(&mut self) -> Option<Type> {
        let kind = match &mut self.shape {
            Shape::Unknown => return None,
            Shape::Boolean => Type::Boolean,
            Shape::Number(candidates) => {
                let first =
                    NUMBERS[candidates.iter().position(|is_possible| *is_possible)?].clone();
                *candidates = only(&first);
                first
            }
            Shape::String => Type::String,
            Shape::OfSchema(kind) => kind.clone(),
            Shape::List(element) => Type::List(
                element
                    .fix()
                    .unwrap_or_else(|| element.fix_as_string())
                    .into(),
            ),
            Shape::Struct(fields) => match fix_fields(fields) {
                // Parquet has no struct without fields.
                fields if fields.is_empty() => self.fix_as_string(),
                fields => Type::Struct(fields),
            },
        };
        self.is_fixed = true;
        Some(kind)
    }

    fn fix_as_string(&mut self) -> Type {
        *self = Self::fixed(&Type::String);
        Type::String
    }

    fn weight(&self) -> usize {
        match &self.shape {
            Shape::List(element) => element.weight(),
            Shape::Struct(fields) => weight(fields),
            _ => 0,
        }
    }
}

fn fixed_fields(fields: &[(String, Type)]) -> Fields {
    fields
        .iter()
        .map(|(name, kind)| (name.clone(), Slot::fixed(kind)))
        .collect()
}

fn merge_fields(mut own: Fields, stored: &[(String, Type)]) -> Fields {
    let mut merged = Fields::with_capacity(own.len().max(stored.len()));
    for (name, kind) in stored {
        let found = own.iter().position(|(known, _)| known == name);
        let slot = found.map_or_else(Slot::default, |at| {
            let (_, slot) = own.remove(at);
            slot
        });
        merged.push((name.clone(), slot.merge(kind)));
    }
    merged.append(&mut own);
    merged
}

/// The content of a string such as `"42"`. `"007"` and `" 1"` are no numbers of JSON, and would lose characters.
fn quoted_number(raw: &str) -> Option<&str> {
    let text = &raw[1..raw.len() - 1];
    let is_number = Number::parse(text).is_some() && Tape::parse(text.as_bytes()).is_ok();
    is_number.then_some(text)
}

fn covers_fields<'a>(
    fields: &Fields,
    mut given: impl Iterator<Item = (impl AsRef<str>, Node<'a>)>,
) -> bool {
    // Fields tend to come in the same order, so each search starts after the last one.
    let mut next = 0;
    given.all(|(name, node)| {
        let found = (next..fields.len())
            .chain(0..next)
            .find(|at| fields[*at].0 == name.as_ref());
        next = found.map_or(0, |at| at + 1);
        found.is_some_and(|at| fields[at].1.covers(node))
    })
}

fn widen_field(
    fields: &mut Fields,
    name: &str,
    node: Node<'_>,
    depth: usize,
    room: &mut usize,
) -> Result<(), RecordError> {
    let index = fields
        .iter()
        .position(|(known, _)| known == name)
        .unwrap_or(fields.len());
    if index == fields.len() {
        let left = room.checked_sub(name_weight(name));
        *room = left.ok_or(RecordError::TooManyColumns(COLUMNS_MAX))?;
        fields.push((name.to_owned(), Slot::default()));
    }
    let (_, slot) = &mut fields[index];
    slot.widen(name, node, depth, room)
}

fn fix_fields(fields: &mut Fields) -> Vec<(String, Type)> {
    fields
        .iter_mut()
        .filter_map(|(name, slot)| Some((name.clone(), slot.fix()?)))
        .collect()
}

/// How many of the [`COLUMNS_MAX`] columns the fields use.
fn weight(fields: &Fields) -> usize {
    fields
        .iter()
        .map(|(name, slot)| name_weight(name) + slot.weight())
        .sum()
}

fn name_weight(name: &str) -> usize {
    1 + name.len() / NAME_BYTES_PER_COLUMN
}
