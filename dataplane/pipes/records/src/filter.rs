//! Event patterns, as in the event filters of AWS Lambda.
//!
//! A pattern repeats the structure of the record's JSON data. Each field has a list of allowed values or operators. All
//! fields of a pattern must match, and one pattern of a filter.
//! Source: <https://docs.aws.amazon.com/eventbridge/latest/userguide/eb-create-pattern-operators.html>

#[cfg(test)]
mod filter_test;
mod operator;
mod pattern;

use anabranch_crds::refusal;
use serde_json::Value;

use crate::json::{Node, Tape};
use pattern::Pattern;

/// The field of a pattern that stands for the data of a record.
const DATA: &str = "data";

/// The patterns of a pipe. Without patterns, all records match.
#[derive(Debug, Default)]
pub(crate) struct Filter {
    patterns: Vec<Pattern>,
}

impl Filter {
    /// Parses the patterns of a manifest. The error says what is wrong in which of them.
    pub(crate) fn parse(patterns: &[Value]) -> Result<Self, String> {
        let parse = |pattern: &Value| {
            if !names_only_data(pattern) {
                return Err(refusal::PIPE_FILTER.to_owned());
            }
            Pattern::parse(pattern)
        };
        let patterns = patterns.iter();
        let patterns = patterns.map(|it| parse(it).map_err(|reason| format!("{it}: {reason}")));
        let patterns = patterns.collect::<Result<_, _>>()?;
        Ok(Self { patterns })
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.patterns.is_empty()
    }

    /// Whether the data of a record matches. `None` if it is not JSON.
    pub(crate) fn judge(&self, data: &[u8]) -> Option<bool> {
        let data = data.strip_prefix("\u{feff}".as_bytes()).unwrap_or(data);
        let tape = Tape::parse(data).ok()?;
        Some(self.matches_json(tape.root(data)))
    }

    #[cfg(test)]
    pub(crate) fn matches(&self, data: &[u8]) -> bool {
        self.is_empty() || self.judge(data) == Some(true)
    }

    /// Whether data that is already parsed matches.
    pub(crate) fn matches_json(&self, data: Node<'_>) -> bool {
        self.is_empty() || self.patterns.iter().any(|it| it.matches_field(DATA, data))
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
