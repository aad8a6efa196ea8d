//! Action patterns in permissions and policy statements, such as `kinesis:PutRecord*`.

use std::fmt;

use crate::glob;

/// The services that permissions can name.
const SERVICES: [&str; 4] = ["kinesis", "dynamodb", "cloudwatch", "anabranch"];

/// The text is not an action of a known service.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error(
    "action '{0}' must be '*' or begin with 'kinesis:', such as 'kinesis:PutRecord' or 'kinesis:Get*'"
)]
pub struct InvalidActionPattern(String);

/// Actions of one service or of all, with wildcards. Ignores case, as IAM does.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ActionPattern {
    /// `kinesis:Get*`, or `*`.
    text: String,
}

impl ActionPattern {
    /// Parses `*`, or a service and a name with wildcards: `dynamodb:GetItem`.
    pub fn parse(text: &str) -> Result<Self, InvalidActionPattern> {
        Self::parse_for(&SERVICES, text)
    }

    /// Parses `*` or actions of Kinesis, for the policies of streams.
    pub(crate) fn parse_kinesis(text: &str) -> Result<Self, InvalidActionPattern> {
        Self::parse_for(&["kinesis"], text)
    }

    fn parse_for(services: &[&str], text: &str) -> Result<Self, InvalidActionPattern> {
        let is_known_service = |service: &str| {
            services
                .iter()
                .any(|known| known.eq_ignore_ascii_case(service))
        };
        let is_name_pattern = |name: &str| {
            !name.is_empty()
                && name
                    .bytes()
                    .all(|byte| byte.is_ascii_alphanumeric() || matches!(byte, b'*' | b'?'))
        };
        let is_valid = text == "*"
            || text
                .split_once(':')
                .is_some_and(|(service, name)| is_known_service(service) && is_name_pattern(name));
        if is_valid {
            Ok(Self {
                text: text.to_owned(),
            })
        } else {
            Err(InvalidActionPattern(text.to_owned()))
        }
    }

    /// Whether the pattern matches an action such as `kinesis:PutRecord`.
    pub fn matches(&self, action: &str) -> bool {
        glob::matches_ignoring_case(&self.text, action)
    }
}

impl fmt::Display for ActionPattern {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}
