//! Decides whether a request is allowed, with AWS's text for a denial. Rules:
//! <https://docs.aws.amazon.com/IAM/latest/UserGuide/reference_policies_evaluation-logic.html>.

use std::fmt;

use crate::policy::PolicyDecision;
use crate::principal::PrincipalMatch;
use crate::{Caller, Resource, ResourcePolicy, UserArn};

/// Why a request is denied.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DenialReason {
    /// The resource's policy denies it.
    ExplicitDeny,
    /// The caller's permissions do not allow it.
    NoIdentityPolicy,
    /// The caller belongs to another account, and the resource's policy does not allow the request.
    NoResourcePolicy,
}

/// A denied request. `Display` gives the message of AWS's `AccessDeniedException`.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("User: {user_arn} is not authorized to perform: {action} on resource: {resource_arn} {}", ReasonText(*reason, action))]
pub struct Denial {
    pub user_arn: UserArn,
    pub action: String,
    pub resource_arn: String,
    pub reason: DenialReason,
}

/// The resource policies that apply to a request.
#[derive(Debug, Default)]
pub struct Policies {
    /// The policy of the requested resource. It can allow and deny.
    pub own: Option<ResourcePolicy>,
    /// The policies of other resources that the request affects, such as the stream of a new queue. They can only deny.
    pub related: Vec<RelatedPolicy>,
}

/// A policy, and the resource that it belongs to.
#[derive(Debug)]
pub struct RelatedPolicy {
    pub resource: Resource,
    pub policy: ResourcePolicy,
}

/// Decides whether the caller may perform an action, such as `kinesis:PutRecord`, on a resource.
///
/// An explicit deny wins. For resources of the caller's own account one allow is enough: from the caller's permissions,
/// or from a policy that names the caller and not only the account. For resources of another account both must allow
/// the request.
pub fn decide(
    caller: &Caller,
    action: &str,
    resource: &Resource,
    policies: &Policies,
) -> Result<(), Denial> {
    let decision_of = |policy: &ResourcePolicy, resource: &Resource| {
        policy.decision(caller, action, &resource.to_string())
    };
    let decision = policies
        .own
        .as_ref()
        .map_or(PolicyDecision::NoMatch, |policy| {
            decision_of(policy, resource)
        });
    let is_own_account = resource.account() == caller.account();
    let own_reason = match decision {
        PolicyDecision::Denied => Some(DenialReason::ExplicitDeny),
        PolicyDecision::Allowed(PrincipalMatch::Caller) if is_own_account => None,
        _ if !caller.permissions().allow(action, resource) => Some(DenialReason::NoIdentityPolicy),
        PolicyDecision::NoMatch if !is_own_account => Some(DenialReason::NoResourcePolicy),
        PolicyDecision::NoMatch | PolicyDecision::Allowed(_) => None,
    };

    // Related policies come last, so that a caller without the permission does not learn that their resources exist.
    let denies = |related: &RelatedPolicy| {
        decision_of(&related.policy, &related.resource) == PolicyDecision::Denied
            || decision_of(&related.policy, resource) == PolicyDecision::Denied
    };
    let reason = match own_reason {
        Some(reason) => reason,
        None if policies.related.iter().any(denies) => DenialReason::ExplicitDeny,
        None => return Ok(()),
    };
    Err(Denial {
        user_arn: caller.user_arn().clone(),
        action: action.to_owned(),
        resource_arn: resource.to_string(),
        reason,
    })
}

/// The end of the message of a [`Denial`], from its reason and its action.
struct ReasonText<'a>(DenialReason, &'a str);

impl fmt::Display for ReasonText<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self(reason, action) = self;
        match reason {
            DenialReason::ExplicitDeny => {
                f.write_str("with an explicit deny in a resource-based policy")
            }
            DenialReason::NoIdentityPolicy => {
                write!(
                    f,
                    "because no identity-based policy allows the {action} action"
                )
            }
            DenialReason::NoResourcePolicy => {
                write!(
                    f,
                    "because no resource-based policy allows the {action} action"
                )
            }
        }
    }
}
