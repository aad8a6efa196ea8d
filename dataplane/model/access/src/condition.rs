//! The conditions of a policy statement. Only keys that depend on the caller are supported. Another condition makes the
//! whole policy invalid, because ignoring it would grant more than the policy's author intended.

use crate::{Caller, glob};

const OPERATORS: &str = "StringEquals, StringNotEquals, StringLike, StringNotLike, ArnEquals, ArnNotEquals, ArnLike, ArnNotLike";
const KEYS: &str = "aws:PrincipalArn, aws:PrincipalAccount";

/// The condition is not supported.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum InvalidCondition {
    /// Unknown operator.
    #[error("condition operator '{0}' is not supported; supported are {OPERATORS}")]
    Operator(String),
    /// Unknown key.
    #[error("condition key '{0}' is not supported; supported are {KEYS}")]
    Key(String),
    /// No value to compare with.
    #[error("condition '{0}' has no values")]
    Empty(String),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Key {
    PrincipalArn,
    PrincipalAccount,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Comparison {
    Equal,
    Like,
}

/// A comparison of a key with a list of values. It holds if any value matches or, when negated, if none does.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Condition {
    comparison: Comparison,
    negated: bool,
    key: Key,
    values: Vec<String>,
}

impl Condition {
    pub(crate) fn parse(
        operator: &str,
        key: &str,
        values: Vec<String>,
    ) -> Result<Self, InvalidCondition> {
        let (comparison, negated) = match operator {
            "StringEquals" => (Comparison::Equal, false),
            "StringNotEquals" => (Comparison::Equal, true),
            // In IAM, both ARN operators support wildcards.
            "StringLike" | "ArnEquals" | "ArnLike" => (Comparison::Like, false),
            "StringNotLike" | "ArnNotEquals" | "ArnNotLike" => (Comparison::Like, true),
            _ => return Err(InvalidCondition::Operator(operator.to_owned())),
        };
        let key = match key.to_ascii_lowercase().as_str() {
            "aws:principalarn" => Key::PrincipalArn,
            "aws:principalaccount" => Key::PrincipalAccount,
            _ => return Err(InvalidCondition::Key(key.to_owned())),
        };
        if values.is_empty() {
            return Err(InvalidCondition::Empty(operator.to_owned()));
        }
        Ok(Self {
            comparison,
            negated,
            key,
            values,
        })
    }

    pub(crate) fn holds(&self, caller: &Caller) -> bool {
        let account = caller.account();
        let actual = match self.key {
            Key::PrincipalArn => caller.principal_arn().as_str(),
            Key::PrincipalAccount => account.as_str(),
        };
        let is_match = |value: &String| match self.comparison {
            Comparison::Equal => value == actual,
            Comparison::Like => glob::matches(value, actual),
        };
        self.values.iter().any(is_match) != self.negated
    }
}
