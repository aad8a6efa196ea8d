//! The permissions of an access key. Rules can only allow; all other requests are denied.

use anabranch_domain::StreamArn;

use crate::pattern::NamePattern;
use crate::{
    ActionPattern, InvalidActionPattern, InvalidResourcePattern, Owner, Resource, ResourceKind,
};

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

/// Allows some actions on some streams and tables. Each list covers only its own kind of resource.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Rule {
    pub(crate) actions: Vec<ActionPattern>,
    /// A pattern for a stream also covers the stream's consumers, queues, channels and pipes.
    pub(crate) streams: Vec<NamePattern>,
    pub(crate) tables: Vec<NamePattern>,
    /// The exact names of pipes. Only rules that come from Kubernetes RBAC name pipes.
    pipes: Vec<String>,
    only_kind: Option<ResourceKind>,
}

impl Rule {
    /// Parses patterns of actions (`kinesis:Get*`), and of streams and tables (names or ARNs).
    pub fn parse(
        actions: &[impl AsRef<str>],
        streams: &[impl AsRef<str>],
        tables: &[impl AsRef<str>],
    ) -> Result<Self, InvalidRule> {
        let actions = parse_actions(actions)?;
        if streams.is_empty() && tables.is_empty() {
            return Err(InvalidRule::Empty("streams or tables"));
        }
        Ok(Self {
            actions,
            streams: parse_names(streams)?,
            tables: parse_names(tables)?,
            pipes: Vec::new(),
            only_kind: None,
        })
    }

    /// A rule for the pipes with these names, whatever their streams are.
    pub fn for_pipes(actions: &[impl AsRef<str>], pipes: Vec<String>) -> Result<Self, InvalidRule> {
        Ok(Self {
            actions: parse_actions(actions)?,
            streams: Vec::new(),
            tables: Vec::new(),
            pipes,
            only_kind: None,
        })
    }

    /// Limits the rule to one kind, as in Kubernetes, where a permission for a stream does not cover its queues.
    #[must_use]
    pub fn only_for(mut self, kind: ResourceKind) -> Self {
        self.only_kind = Some(kind);
        self
    }

    fn has_action(&self, action: &str) -> bool {
        self.actions.iter().any(|pattern| pattern.matches(action))
    }

    fn has_all_streams(&self) -> bool {
        self.streams.contains(&NamePattern::All)
    }

    fn has_all_tables(&self) -> bool {
        self.tables.contains(&NamePattern::All)
    }

    fn covers(&self, resource: &Resource) -> bool {
        if self.only_kind.is_some_and(|kind| !resource.is(kind)) {
            return false;
        }
        let mut streams = self.streams.iter();
        match resource {
            Resource::AllStreams(_) => self.has_all_streams(),
            Resource::AllTables(_) => self.has_all_tables(),
            // Metrics are neither streams nor tables, and a rule must have one of the two lists.
            Resource::Metrics(_) => self.has_all_streams() || self.has_all_tables(),
            Resource::Stream(stream) => self.covers_stream(stream),
            Resource::Consumer(consumer) => {
                self.covers_stream(&consumer.stream_arn)
                    || streams.any(|pattern| {
                        pattern.is_for_consumers() && pattern.matches_arn(&consumer.to_string())
                    })
            }
            Resource::Queue(part) | Resource::Channel(part) => {
                self.covers_owner(&part.owner)
                    || streams.any(|pattern| pattern.matches_arn(&part.name))
            }
            Resource::Pipe(part) => {
                self.covers_owner(&part.owner) || self.pipes.contains(&part.name)
            }
            Resource::Table { name, .. } => self
                .tables
                .iter()
                .any(|pattern| pattern.matches(name, resource)),
        }
    }

    fn covers_stream(&self, arn: &StreamArn) -> bool {
        self.streams
            .iter()
            .any(|pattern| pattern.matches(arn.stream.as_str(), arn))
    }

    fn covers_owner(&self, owner: &Owner) -> bool {
        match owner {
            Owner::Stream(stream) => self.covers_stream(stream),
            Owner::Unknown => !self.streams.is_empty(),
            Owner::None => self.has_all_streams(),
        }
    }
}

fn parse_actions(texts: &[impl AsRef<str>]) -> Result<Vec<ActionPattern>, InvalidRule> {
    if texts.is_empty() {
        return Err(InvalidRule::Empty("actions"));
    }
    let patterns = texts.iter().map(|text| ActionPattern::parse(text.as_ref()));
    Ok(patterns.collect::<Result<_, _>>()?)
}

fn parse_names(texts: &[impl AsRef<str>]) -> Result<Vec<NamePattern>, InvalidResourcePattern> {
    let patterns = texts.iter().map(|text| NamePattern::parse(text.as_ref()));
    patterns.collect()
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
    pub(crate) fn are_unlimited(&self) -> bool {
        self.rules.is_none()
    }

    /// `None` if everything is allowed.
    pub(crate) fn rules(&self) -> Option<&[Rule]> {
        self.rules.as_deref()
    }

    /// Whether an action, such as `kinesis:PutRecord`, is allowed on the resource.
    pub(crate) fn allow(&self, action: &str, resource: &Resource) -> bool {
        let allows = |rule: &Rule| rule.has_action(action) && rule.covers(resource);
        self.rules().is_none_or(|rules| rules.iter().any(allows))
    }
}
