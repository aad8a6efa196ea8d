//! Infers the types of columns from records. Pure.
//!
//! A type is open until a file has it, and widens to hold every value so far. Then it is fixed, so that all files agree.
//!
//! **Invariant:** a record that was admitted fits the columns from then on. One that is rejected changes nothing.

use std::borrow::Cow;

use serde::{Deserialize, Serialize};

use crate::decode::RecordError;
use crate::json::{Kind, Node, Number};
use crate::mapping::{Column, Columns, DataType, misfit};

/// With the nested ones. Each takes memory in a Parquet writer.
const COLUMNS_MAX: usize = 1_000;
/// The names are stored in the state of the pipe. A long one counts as several columns.
const NAME_BYTES_PER_COLUMN: usize = 64;
/// Deeper lists and objects are JSON text.
const DEPTH_MAX: usize = 16;
/// In the order of preference.
const NUMBERS: [Type; 3] = [Type::Bigint, Type::Decimal, Type::Double];
const DECIMAL_DIGITS: u8 = 38;

/// The fixed columns, as the state of the pipe has them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct InferredColumns {
    pub(super) columns: Vec<(String, Type)>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Type {
    Boolean,
    Bigint,
    /// An integer of up to 38 digits.
    Decimal,
    Double,
    /// Takes any value. One that is not a string arrives as JSON text.
    String,
    List(Box<Self>),
    Struct(Vec<(String, Self)>),
}

#[derive(Clone, Debug, Default)]
pub(super) struct Inference(Fields);

type Fields = Vec<(String, Slot)>;

#[derive(Clone, Debug, Default)]
struct Slot {
    shape: Shape,
    is_fixed: bool,
}

#[derive(Clone, Debug, Default)]
enum Shape {
    /// Only nulls so far.
    #[default]
    Unknown,
    Boolean,
    /// Which of [`NUMBERS`] hold all values so far.
    Number([bool; 3]),
    String,
    List(Box<Slot>),
    Struct(Fields),
}

impl Inference {
    pub(super) fn new(stored: &InferredColumns) -> Self {
        Self(fixed_fields(&stored.columns))
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Widens the types for the fields of a record.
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

impl Type {
    pub(super) fn column(&self, name: &str) -> Column {
        let kind = match self {
            Self::Boolean => DataType::Boolean,
            Self::Bigint => DataType::BigInt,
            Self::Decimal => DataType::Decimal {
                precision: DECIMAL_DIGITS,
                scale: 0,
            },
            Self::Double => DataType::Double,
            Self::String => DataType::Text,
            Self::List(element) => DataType::List(element.column("item").into()),
            Self::Struct(fields) => {
                let columns = fields.iter().map(|(name, kind)| kind.column(name));
                DataType::Struct(Columns::new(columns.collect()))
            }
        };
        Column::optional(name, kind)
    }

    fn holds(&self, text: &str, is_fixed: bool) -> bool {
        // Whoever writes `10.0` will also write `10.5`.
        let is_integer = || is_fixed || !text.contains(['.', 'e', 'E']);
        let number = || Number::parse(text);
        match self {
            Self::Bigint => {
                text.parse::<i64>().is_ok()
                    || is_fixed && number().and_then(Number::to_i64).is_some()
            }
            Self::Decimal => {
                let value = number()
                    .filter(|_| is_integer())
                    .and_then(|it| it.scaled(0));
                value.is_some_and(|it| it.unsigned_abs() < 10_u128.pow(DECIMAL_DIGITS.into()))
            }
            _ => number().and_then(Number::to_f64).is_some(),
        }
    }
}

impl Slot {
    fn fixed(kind: &Type) -> Self {
        let shape = match kind {
            Type::Boolean => Shape::Boolean,
            Type::Bigint | Type::Decimal | Type::Double => {
                Shape::Number(NUMBERS.map(|it| it == *kind))
            }
            Type::String => Shape::String,
            Type::List(element) => Shape::List(Self::fixed(element).into()),
            Type::Struct(fields) => Shape::Struct(fixed_fields(fields)),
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
            (Shape::Number(candidates), Kind::Number) => {
                self.narrow(*candidates, node) == *candidates
            }
            (Shape::List(element), Kind::List) => node.elements().all(|it| element.covers(it)),
            (Shape::Struct(fields), Kind::Object) => covers_fields(fields, node.fields()),
            _ => false,
        }
    }

    fn narrow(&self, candidates: [bool; 3], node: Node<'_>) -> [bool; 3] {
        std::array::from_fn(|at| candidates[at] && NUMBERS[at].holds(node.raw(), self.is_fixed))
    }

    /// `room` is the number of columns that may still be added.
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
        if let (Shape::Number(candidates), Kind::Number) = (&self.shape, node.kind()) {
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
                    .try_for_each(|it| element.widen(name, it, depth + 1, room));
            }
            (Shape::Struct(fields), Kind::Object) => {
                let mut given = node.fields();
                return given
                    .try_for_each(|(name, it)| widen_field(fields, &name, it, depth + 1, room));
            }
            (_, Kind::String) if node.text().is_none() => {
                return Err(misfit(name, node.raw(), &DataType::Text));
            }
            _ => {}
        }
        if self.covers(node) {
            return Ok(());
        }
        if self.is_fixed {
            let kind = self.fix().unwrap_or(Type::String).column(name).kind;
            let expected = format!("{kind}, as in earlier files (set its type in columns)");
            return Err(misfit(name, node.raw(), &expected));
        }
        self.shape = Shape::String;
        Ok(())
    }

    fn fix(&mut self) -> Option<Type> {
        let kind = match &mut self.shape {
            Shape::Unknown => return None,
            Shape::Boolean => Type::Boolean,
            Shape::Number(candidates) => {
                let first = candidates.iter().position(|it| *it)?;
                *candidates = std::array::from_fn(|at| at == first);
                NUMBERS[first].clone()
            }
            Shape::String => Type::String,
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
    let fields = fields.iter();
    fields
        .map(|(name, kind)| (name.clone(), Slot::fixed(kind)))
        .collect()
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
    fields[index].1.widen(name, node, depth, room)
}

fn fix_fields(fields: &mut Fields) -> Vec<(String, Type)> {
    let fields = fields.iter_mut();
    fields
        .filter_map(|(name, slot)| Some((name.clone(), slot.fix()?)))
        .collect()
}

fn weight(fields: &Fields) -> usize {
    fields
        .iter()
        .map(|(name, slot)| name_weight(name) + slot.weight())
        .sum()
}

fn name_weight(name: &str) -> usize {
    1 + name.len() / NAME_BYTES_PER_COLUMN
}
