//! The permissions of an access key. Rules can only allow; all other requests are denied.

use super::{ActionPattern, InvalidActionPattern, InvalidResourcePattern, NamePattern};

/// The rule is invalid.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum InvalidRule {
    /// The rule allows nothing, which is probably a mistake.
    #[error("a rule without {0} allows nothing: write '*' to allow all of them")]
    Empty(&'static str),
    /// An action is invalid.
    #[error(transparent)]
    Action(#[from] InvalidActionPattern),
    /// The pattern of a stream or table is invalid.
    #[error(transparent)]
    Resource(#[from] InvalidResourcePattern),
}

/// Allows some actions on some streams and tables.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Rule {
    actions: Vec<ActionPattern>,
    resources: Vec<NamePattern>,
}

impl Rule {
    /// Parses patterns of actions (`kinesis:Get*`), and of streams and tables (names or ARNs).
    pub fn parse(
        actions: &[impl AsRef<str>],
        streams: &[impl AsRef<str>],
        tables: &[impl AsRef<str>],
    ) -> Result<Self, InvalidRule> {
        if actions.is_empty() {
            return Err(InvalidRule::Empty("actions"));
        }
        if streams.is_empty() && tables.is_empty() {
            return Err(InvalidRule::Empty("streams or tables"));
        }
        let streams = streams
            .iter()
            .map(|it| NamePattern::parse_stream(it.as_ref()));
        let tables = tables
            .iter()
            .map(|it| NamePattern::parse_table(it.as_ref()));
        Ok(Self {
            actions: actions
                .iter()
                .map(|text| ActionPattern::parse(text.as_ref()))
                .collect::<Result<_, _>>()?,
            resources: streams.chain(tables).collect::<Result<_, _>>()?,
        })
    }

    fn has_action(&self, action: &str) -> bool {
        self.actions.iter().any(|pattern| pattern.matches(action))
    }

    fn allows(&self, action: &str, resource_arn: &str) -> bool {
        self.has_action(action)
            && self
                .resources
                .iter()
                .any(|pattern| pattern.matches(resource_arn))
    }
}

/// The permissions of one access key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Permissions {
    /// `None` allows everything. Requests then need no pattern matching.
    rules: Option<Vec<Rule>>,
}

impl Permissions {
    /// Allows everything.
    pub fn everything() -> Self {
        Self { rules: None }
    }

    /// Allows a request if at least one rule allows it.
    pub fn from_rules(rules: Vec<Rule>) -> Self {
        Self { rules: Some(rules) }
    }

    /// Whether everything is allowed, including future actions.
    pub fn are_unlimited(&self) -> bool {
        self.rules.is_none()
    }

    /// Whether an action is allowed on at least one resource, which need not exist.
    pub fn allow_somewhere(&self, action: &str) -> bool {
        let rules = self.rules.as_ref();
        rules.is_none_or(|rules| rules.iter().any(|rule| rule.has_action(action)))
    }

    /// Whether an action, such as `kinesis:PutRecord`, is allowed on the resource.
    pub fn allow(&self, action: &str, resource_arn: &str) -> bool {
        match &self.rules {
            None => true,
            Some(rules) => rules.iter().any(|rule| rule.allows(action, resource_arn)),
        }
    }
}
