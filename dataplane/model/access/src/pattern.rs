//! Resource patterns in permissions and policy statements: ARNs or names, with wildcards.

use std::fmt;

use crate::glob;

/// `arn:aws:kinesis:us-east-1:123456789012:stream/orders` has six parts; the last one may contain colons.
const ARN_PARTS: usize = 6;
const RESOURCE_PART: usize = 5;

/// The text is not a valid resource pattern.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum InvalidResourcePattern {
    /// Neither `*` nor an ARN of Kinesis or `DynamoDB`.
    #[error(
        "resource '{0}' must be '*' or an ARN such as 'arn:aws:kinesis:us-east-1:123456789012:stream/orders'"
    )]
    NotAnArn(String),
    /// The pattern contains a policy variable. The server does not expand variables.
    #[error("resource '{0}' has a policy variable ('${{…}}'), which is not supported")]
    Variable(String),
    /// Neither a name nor an ARN.
    #[error("'{0}' is neither a name (with '*' and '?' as wildcards) nor an ARN")]
    NotAName(String),
}

/// An ARN with wildcards. In the first five parts, a wildcard does not match colons.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ResourcePattern {
    /// The parts of the ARN; `None` matches every resource.
    parts: Option<[String; ARN_PARTS]>,
}

impl ResourcePattern {
    /// Parses `*` or an ARN of Kinesis or `DynamoDB` with wildcards.
    pub fn parse(text: &str) -> Result<Self, InvalidResourcePattern> {
        if text == "*" {
            return Ok(Self { parts: None });
        }
        if text.contains("${") {
            return Err(InvalidResourcePattern::Variable(text.to_owned()));
        }
        let is_known =
            |service: &str| glob::matches(service, "kinesis") || glob::matches(service, "dynamodb");
        let parts = arn_parts(text)
            .filter(|[arn, _, service, ..]| *arn == "arn" && is_known(service))
            .ok_or_else(|| InvalidResourcePattern::NotAnArn(text.to_owned()))?;
        Ok(Self {
            parts: Some(parts.map(str::to_owned)),
        })
    }

    pub fn matches(&self, arn: &str) -> bool {
        let Some(patterns) = &self.parts else {
            return true;
        };
        let Some(parts) = arn_parts(arn) else {
            return false;
        };
        patterns
            .iter()
            .zip(parts)
            .all(|(pattern, part)| glob::matches(pattern, part))
    }
}

/// An entry of `streams` or `tables` in a rule. The rule decides which kinds of resources it is compared with.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum NamePattern {
    /// `*`, which also stands for the list as a whole, as in `ListStreams`.
    All,
    Arn(ResourcePattern),
    /// By name, in any account and region.
    Name(String),
}

impl NamePattern {
    /// Parses `*`, an ARN or a name.
    pub(crate) fn parse(text: &str) -> Result<Self, InvalidResourcePattern> {
        if text == "*" {
            return Ok(Self::All);
        }
        if text.starts_with("arn:") {
            return ResourcePattern::parse(text).map(Self::Arn);
        }
        let is_allowed = |byte: u8| {
            byte.is_ascii_alphanumeric() || matches!(byte, b'_' | b'.' | b'-' | b'*' | b'?')
        };
        if text.is_empty() || text.len() > 255 || !text.bytes().all(is_allowed) {
            return Err(InvalidResourcePattern::NotAName(text.to_owned()));
        }
        Ok(Self::Name(text.to_owned()))
    }

    /// Whether the pattern matches the stream or table with this name and this ARN.
    pub(crate) fn matches(&self, name: &str, arn: &impl fmt::Display) -> bool {
        match self {
            Self::All => true,
            Self::Arn(pattern) => pattern.matches(&arn.to_string()),
            Self::Name(pattern) => glob::matches(pattern, name),
        }
    }

    /// Whether the pattern is an ARN that matches `arn`.
    pub(crate) fn matches_arn(&self, arn: &str) -> bool {
        matches!(self, Self::Arn(pattern) if pattern.matches(arn))
    }

    /// Whether the pattern is an ARN that goes on after the name of a stream, as `stream/orders/*` does. Only such a
    /// pattern is compared with the ARN of a consumer: otherwise `stream/*shop*` would match each consumer named `shop`.
    pub(crate) fn is_for_consumers(&self) -> bool {
        self.resource_part()
            .is_some_and(|resource| resource.matches('/').count() > 1)
    }

    fn resource_part(&self) -> Option<&str> {
        match self {
            Self::Arn(pattern) => Some(&pattern.parts.as_ref()?[RESOURCE_PART]),
            Self::All | Self::Name(_) => None,
        }
    }
}

fn arn_parts(arn: &str) -> Option<[&str; ARN_PARTS]> {
    let mut parts = arn.splitn(ARN_PARTS, ':');
    let mut next = || parts.next();
    Some([next()?, next()?, next()?, next()?, next()?, next()?])
}
