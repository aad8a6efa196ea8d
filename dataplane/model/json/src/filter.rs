//! Decides which records a pipe delivers or a search finds, by event patterns as in the event filters of AWS Lambda.
//!
//! A pattern repeats the structure of the record's JSON data. Each field has a list of allowed values or operators. All
//! fields of a pattern must match, and one pattern of a filter.
//! Source: <https://docs.aws.amazon.com/eventbridge/latest/userguide/eb-create-pattern-operators.html>

#[cfg(test)]
mod filter_test;
mod operator;
mod pattern;

use serde_json::Value;

pub use self::operator::lower_case;
use self::pattern::Pattern;
use crate::{Node, Tape};

/// The field of a pattern that stands for the data of a record.
const DATA: &str = "data";

const NO_PATTERN: &str = "a filter must be an event pattern: an object with the key data, and a list of values for each field, such as {data: {type: [card]}}";

/// The patterns of a pipe. Without patterns, all records match.
#[derive(Debug, Default)]
pub struct Filter {
    patterns: Vec<Pattern>,
}

/// What a filter says about the data of a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FilterVerdict {
    Match,
    NoMatch,
    /// The filter cannot read the data, so the record does not pass.
    Unreadable,
}

/// A pattern that no filter can have.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{pattern}: {reason}")]
pub struct InvalidPattern {
    pattern: String,
    reason: String,
}

impl Filter {
    /// Parses the patterns of a manifest. The error says what is wrong in which of them.
    pub fn parse(patterns: &[Value]) -> Result<Self, InvalidPattern> {
        let parse = |pattern: &Value| {
            if !names_only_data(pattern) {
                return Err(NO_PATTERN.to_owned());
            }
            Pattern::parse(pattern)
        };
        let patterns = patterns
            .iter()
            .map(|pattern| {
                parse(pattern).map_err(|reason| InvalidPattern {
                    pattern: pattern.to_string(),
                    reason,
                })
            })
            .collect::<Result<_, _>>()?;
        Ok(Self { patterns })
    }

    pub fn is_empty(&self) -> bool {
        self.patterns.is_empty()
    }

    /// The outermost fields of the data that the patterns test.
    pub fn field_names(&self) -> Vec<String> {
        let mut names = Vec::new();
        for pattern in &self.patterns {
            pattern.add_names(1, &mut names);
        }
        names
    }

    /// Parses the data of a record, and tests it.
    pub fn evaluate(&self, data: &[u8]) -> FilterVerdict {
        let without_mark = data.strip_prefix("\u{feff}".as_bytes()).unwrap_or(data);
        match Tape::parse(without_mark) {
            Ok(tape) => self.evaluate_json(tape.root(without_mark)),
            Err(_) => FilterVerdict::Unreadable,
        }
    }

    /// Tests data that is already parsed.
    pub fn evaluate_json(&self, data: Node<'_>) -> FilterVerdict {
        if self.matches_json(data) {
            FilterVerdict::Match
        } else {
            FilterVerdict::NoMatch
        }
    }

    #[cfg(test)]
    pub fn matches(&self, data: &[u8]) -> bool {
        self.is_empty() || self.evaluate(data) == FilterVerdict::Match
    }

    /// Whether data that is already parsed matches.
    pub fn matches_json(&self, data: Node<'_>) -> bool {
        self.is_empty()
            || self
                .patterns
                .iter()
                .any(|pattern| pattern.matches_field(DATA, data))
    }
}

fn names_only_data(pattern: &Value) -> bool {
    let fields = pattern.as_object().filter(|fields| !fields.is_empty());
    fields.is_some_and(|fields| {
        fields.iter().all(|(name, value)| match value {
            Value::Array(alternatives) if name == "$or" => alternatives.iter().all(names_only_data),
            _ => name.split('.').next() == Some(DATA),
        })
    })
}
