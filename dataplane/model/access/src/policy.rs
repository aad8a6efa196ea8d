//! Resource policies. A policy is parsed when it is put and evaluated for every request.

use std::collections::BTreeMap;

use serde_json::error::Category;

use crate::condition::{Condition, InvalidCondition};
use crate::document::{
    EffectDocument, OneOrMany, PolicyDocument, PrincipalDocument, StatementDocument,
};
use crate::principal::{InvalidPrincipal, Principal, PrincipalMatch};
use crate::{ActionPattern, Caller, InvalidActionPattern, InvalidResourcePattern, ResourcePattern};

/// The maximum length of a policy, in bytes
/// (<https://docs.aws.amazon.com/streams/latest/dev/resource-based-policy-examples.html>: 20 KB).
pub const POLICY_BYTES_MAX: usize = 20 * 1024;

/// The actions that the policy of a queue can allow.
const QUEUE_ACTIONS: [&str; 8] = [
    "kinesis:AcknowledgeDeadLetterQueueRecords",
    "kinesis:AcknowledgeQueueRecords",
    "kinesis:DescribeQueue",
    "kinesis:ReceiveDeadLetterQueueRecords",
    "kinesis:ReceiveQueueRecords",
    "kinesis:RestoreDeadLetterQueueRecords",
    "kinesis:UpdateDeadLetterQueueRecordsVisibility",
    "kinesis:UpdateQueueRecordsVisibility",
];

/// The text is not a policy that the server can enforce.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum InvalidPolicy {
    #[error("the policy has {0} bytes; the limit is {POLICY_BYTES_MAX}")]
    TooLong(usize),
    /// Not JSON. The text is AWS's.
    #[error("This policy contains invalid Json")]
    NotJson,
    /// Valid JSON, but not a policy.
    #[error("This policy contains invalid Json: {0}")]
    Form(String),
    /// The version of the policy language does not exist.
    #[error("policy version '{0}' does not exist: write \"Version\": \"2012-10-17\"")]
    Version(String),
    /// A statement lacks a required element.
    #[error("{statement} has no {element}")]
    Missing {
        statement: StatementName,
        element: &'static str,
    },
    /// A statement uses `NotPrincipal`, `NotAction` or `NotResource`.
    #[error("{statement} uses {element}, which is not supported: write an explicit Deny instead")]
    Negated {
        statement: StatementName,
        element: &'static str,
    },
    /// An unknown kind of principal.
    #[error(
        "{statement} has principals of kind '{kind}'; there are AWS, Service, Federated and CanonicalUser"
    )]
    PrincipalKind {
        statement: StatementName,
        kind: String,
    },
    #[error("the policy of a queue cannot allow '{0}': name any of {actions}", actions = QUEUE_ACTIONS.join(", "))]
    QueueAction(String),
    #[error(
        "the policy of a queue cannot allow '*' or a service as principal: name accounts, users or roles"
    )]
    QueuePrincipal,
    /// A part of a statement is invalid.
    #[error("{statement}: {error}")]
    Part {
        statement: StatementName,
        error: InvalidPart,
    },
}

/// The invalid part of a statement.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum InvalidPart {
    #[error(transparent)]
    Action(#[from] InvalidActionPattern),
    #[error(transparent)]
    Resource(#[from] InvalidResourcePattern),
    #[error(transparent)]
    Principal(#[from] InvalidPrincipal),
    #[error(transparent)]
    Condition(#[from] InvalidCondition),
}

/// Identifies a statement in messages: by its number, and by its `Sid` if it has one.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StatementName {
    number: usize,
    sid: Option<String>,
}

impl std::fmt::Display for StatementName {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "statement {}", self.number)?;
        self.sid.iter().try_for_each(|sid| write!(f, " ('{sid}')"))
    }
}

/// The result of a resource policy, before the caller's own permissions are considered.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum PolicyDecision {
    /// A statement denies the request.
    Denied,
    /// A statement allows the request. Holds the strongest match among the allowing statements.
    Allowed(PrincipalMatch),
    /// No statement matches the request.
    NoMatch,
}

/// A parsed resource policy.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ResourcePolicy {
    statements: Vec<Statement>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
struct Statement {
    effect: EffectDocument,
    principals: Vec<Principal>,
    actions: Vec<ActionPattern>,
    /// `None`: the resource that the policy belongs to.
    resources: Option<Vec<ResourcePattern>>,
    conditions: Vec<Condition>,
}

impl ResourcePolicy {
    /// Parses and validates a policy's JSON.
    pub fn parse(text: &str) -> Result<Self, InvalidPolicy> {
        if text.len() > POLICY_BYTES_MAX {
            return Err(InvalidPolicy::TooLong(text.len()));
        }
        let document: PolicyDocument =
            serde_json::from_str(text).map_err(|error| match error.classify() {
                Category::Data => InvalidPolicy::Form(error.to_string()),
                Category::Io | Category::Syntax | Category::Eof => InvalidPolicy::NotJson,
            })?;
        match document.version.as_deref() {
            None | Some("2012-10-17" | "2008-10-17") => {}
            Some(other) => return Err(InvalidPolicy::Version(other.to_owned())),
        }
        let statements = (1..).zip(document.statement.0).map(|(number, statement)| {
            let name = StatementName {
                number,
                sid: statement.sid.clone(),
            };
            Statement::from_document(&name, statement)
        });
        Ok(Self {
            statements: statements.collect::<Result<_, _>>()?,
        })
    }

    /// The actions of all statements.
    pub fn actions(&self) -> impl Iterator<Item = &ActionPattern> {
        self.statements
            .iter()
            .flat_map(|statement| &statement.actions)
    }

    /// Checks the restrictions of AWS on what the policy of a queue allows.
    pub fn check_for_queue(&self) -> Result<(), InvalidPolicy> {
        let is_named = |principal: &Principal| {
            matches!(principal, Principal::Account(_) | Principal::Identity(_))
        };
        let allowing = self
            .statements
            .iter()
            .filter(|statement| statement.effect == EffectDocument::Allow);
        for statement in allowing {
            if !statement.principals.iter().all(is_named) {
                return Err(InvalidPolicy::QueuePrincipal);
            }
            for action in statement.actions.iter().map(ToString::to_string) {
                if !QUEUE_ACTIONS
                    .iter()
                    .any(|allowed| allowed.eq_ignore_ascii_case(&action))
                {
                    return Err(InvalidPolicy::QueueAction(action));
                }
            }
        }
        Ok(())
    }

    pub(crate) fn decision(
        &self,
        caller: &Caller,
        action: &str,
        resource_arn: &str,
    ) -> PolicyDecision {
        let mut decision = PolicyDecision::NoMatch;
        for statement in &self.statements {
            let Some(matched) = statement.matches(caller, action, resource_arn) else {
                continue;
            };
            decision = match (statement.effect, decision) {
                (EffectDocument::Deny, _) => return PolicyDecision::Denied,
                (EffectDocument::Allow, PolicyDecision::Allowed(before)) => {
                    PolicyDecision::Allowed(before.max(matched))
                }
                (EffectDocument::Allow, _) => PolicyDecision::Allowed(matched),
            };
        }
        decision
    }
}

impl Statement {
    fn from_document(
        name: &StatementName,
        document: StatementDocument,
    ) -> Result<Self, InvalidPolicy> {
        let negated = [
            ("NotPrincipal", document.not_principal),
            ("NotAction", document.not_action),
            ("NotResource", document.not_resource),
        ];
        if let Some((element, _)) = negated.iter().find(|(_, value)| value.is_some()) {
            return Err(InvalidPolicy::Negated {
                statement: name.clone(),
                element,
            });
        }
        let missing = |element| InvalidPolicy::Missing {
            statement: name.clone(),
            element,
        };
        let invalid_part = |error: InvalidPart| InvalidPolicy::Part {
            statement: name.clone(),
            error,
        };
        let principal = document.principal.ok_or_else(|| missing("Principal"))?;
        let actions = document
            .action
            .filter(|list| !list.0.is_empty())
            .ok_or_else(|| missing("Action"))?;
        Ok(Self {
            effect: document.effect,
            principals: principals(name, principal)?,
            actions: parse_all(&actions.0, ActionPattern::parse_kinesis).map_err(invalid_part)?,
            resources: document
                .resource
                .map(|list| parse_all(&list.0, ResourcePattern::parse))
                .transpose()
                .map_err(invalid_part)?,
            conditions: conditions(document.condition)
                .map_err(|error| invalid_part(error.into()))?,
        })
    }

    /// How the statement names the caller. `None` if the statement does not apply to the request.
    fn matches(&self, caller: &Caller, action: &str, resource_arn: &str) -> Option<PrincipalMatch> {
        let matched = self
            .principals
            .iter()
            .filter_map(|principal| principal.matches(caller))
            .max()?;
        let is_match = self.actions.iter().any(|pattern| pattern.matches(action))
            && self.resources.as_ref().is_none_or(|patterns| {
                patterns.iter().any(|pattern| pattern.matches(resource_arn))
            })
            && self
                .conditions
                .iter()
                .all(|condition| condition.holds(caller));
        is_match.then_some(matched)
    }
}

fn parse_all<T, E: Into<InvalidPart>>(
    texts: &[String],
    parse: impl Fn(&str) -> Result<T, E>,
) -> Result<Vec<T>, InvalidPart> {
    texts
        .iter()
        .map(|text| parse(text).map_err(Into::into))
        .collect()
}

fn principals(
    name: &StatementName,
    document: PrincipalDocument,
) -> Result<Vec<Principal>, InvalidPolicy> {
    let parse_aws = |text: &String| {
        Principal::parse_aws(text).map_err(|error| InvalidPolicy::Part {
            statement: name.clone(),
            error: error.into(),
        })
    };
    let by_kind = match document {
        PrincipalDocument::Text(text) => return Ok(vec![parse_aws(&text)?]),
        PrincipalDocument::ByKind(by_kind) => by_kind,
    };
    let mut principals = Vec::new();
    for (kind, list) in by_kind {
        match kind.as_str() {
            "AWS" => {
                for text in &list.0 {
                    principals.push(parse_aws(text)?);
                }
            }
            "Service" | "Federated" | "CanonicalUser" => principals.push(Principal::Unsupported),
            _ => {
                return Err(InvalidPolicy::PrincipalKind {
                    statement: name.clone(),
                    kind,
                });
            }
        }
    }
    if principals.is_empty() {
        return Err(InvalidPolicy::Missing {
            statement: name.clone(),
            element: "Principal",
        });
    }
    Ok(principals)
}

fn conditions(
    document: BTreeMap<String, BTreeMap<String, OneOrMany<String>>>,
) -> Result<Vec<Condition>, InvalidCondition> {
    let comparisons = document.into_iter().flat_map(|(operator, keys)| {
        keys.into_iter()
            .map(move |(key, values)| Condition::parse(&operator, &key, values.0))
    });
    comparisons.collect()
}
