//! The shapes of the model and the constraints that each can have.

use super::{Pattern, Structure};

/// A type of the model with its constraints.
#[derive(Debug)]
pub enum Shape {
    String(StringRules),
    /// 32 bits.
    Integer(Range),
    /// 64 bits.
    Long(Range),
    Boolean,
    Timestamp,
    Blob(Length),
    List(ListRules),
    /// Text keys; all values have one shape.
    Map(MapRules),
    /// Named members. A function, because each table is declared next to its struct.
    Structure(fn() -> &'static Structure),
}

/// Inclusive bounds of a length; `None` where the model has no bound.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Length {
    pub min: Option<usize>,
    pub max: Option<usize>,
}

/// Inclusive bounds of a number; `None` where the model has no bound.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Range {
    pub min: Option<i64>,
    pub max: Option<i64>,
}

/// Constraints of a string.
#[derive(Debug)]
pub struct StringRules {
    /// In characters.
    pub length: Length,
    /// The whole string must match it.
    pub pattern: Option<Pattern>,
    /// The allowed values, in the order in which AWS prints them. Empty: all values are allowed.
    pub values: &'static [&'static str],
}

/// Constraints of a list.
#[derive(Debug)]
pub struct ListRules {
    /// In elements.
    pub length: Length,
    pub element: &'static Shape,
}

/// Constraints of a map.
#[derive(Debug)]
pub struct MapRules {
    /// In entries.
    pub length: Length,
    pub key: &'static Shape,
    pub value: &'static Shape,
}

impl Length {
    pub(crate) const ANY: Length = Length {
        min: None,
        max: None,
    };

    pub(crate) const fn between(min: usize, max: usize) -> Length {
        Length {
            min: Some(min),
            max: Some(max),
        }
    }
}

impl Shape {
    pub(crate) const TEXT: Shape = Shape::String(StringRules {
        length: Length::ANY,
        pattern: None,
        values: &[],
    });

    pub(crate) const fn text(min: usize, max: usize) -> Shape {
        Shape::String(StringRules {
            length: Length::between(min, max),
            pattern: None,
            values: &[],
        })
    }

    pub(crate) const fn matching(length: Length, pattern: Pattern) -> Shape {
        Shape::String(StringRules {
            length,
            pattern: Some(pattern),
            values: &[],
        })
    }

    pub(crate) const fn one_of(values: &'static [&'static str]) -> Shape {
        Shape::String(StringRules {
            length: Length::ANY,
            pattern: None,
            values,
        })
    }

    pub(crate) const fn integer(min: i64, max: i64) -> Shape {
        Shape::Integer(Range {
            min: Some(min),
            max: Some(max),
        })
    }

    pub(crate) const fn integer_from(min: i64) -> Shape {
        Shape::Integer(Range {
            min: Some(min),
            max: None,
        })
    }

    pub(crate) const fn long_from(min: i64) -> Shape {
        Shape::Long(Range {
            min: Some(min),
            max: None,
        })
    }

    pub(crate) const fn list(length: Length, element: &'static Shape) -> Shape {
        Shape::List(ListRules { length, element })
    }
    pub(crate) const fn map(length: Length, key: &'static Shape, value: &'static Shape) -> Shape {
        Shape::Map(MapRules { length, key, value })
    }
}
