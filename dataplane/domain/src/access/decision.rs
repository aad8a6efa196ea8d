//! Decides whether a request is allowed, with AWS's text for a denial. Rules:
//! <https://docs.aws.amazon.com/IAM/latest/UserGuide/reference_policies_evaluation-logic.html>.

use std::fmt;

use super::policy::PolicyDecision;
use super::principal::PrincipalMatch;
use super::resource::account_of;
use super::{Caller, ResourcePolicy, UserArn};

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

/// Decides whether the caller may perform an action, such as `kinesis:PutRecord`, on a resource. The resource is an ARN or
/// [`EVERY_RESOURCE`](super::EVERY_RESOURCE); `policy` is its resource policy.
///
/// An explicit deny wins. For resources of the caller's own account one allow is enough: from the caller's permissions,
/// or from a policy that names the caller and not only the account. For resources of another account both must allow
/// the request.
pub fn decide(
    caller: &Caller,
    action: &str,
    resource_arn: &str,
    policy: Option<&ResourcePolicy>,
) -> Result<(), Denial> {
    decide_for_queue(caller, action, resource_arn, None, policy)
}

/// As [`decide`]. The ARN of a queue does not contain its stream, so the caller's permissions also allow the action if they
/// allow it on `stream_arn`. `policy` is that of the queue: the policy of a stream does not cover its queues.
pub fn decide_for_queue(
    caller: &Caller,
    action: &str,
    resource_arn: &str,
    stream_arn: Option<&str>,
    policy: Option<&ResourcePolicy>,
) -> Result<(), Denial> {
    let decision = policy.map_or(PolicyDecision::NoMatch, |policy| {
        policy.decision(caller, action, resource_arn)
    });
    let allowed_by_permissions = || {
        let allow = |arn| caller.permissions().allow(action, arn);
        allow(resource_arn) || stream_arn.is_some_and(allow)
    };
    let is_own_account =
        account_of(resource_arn).is_none_or(|account| account == caller.account().as_str());
    let reason = match decision {
        PolicyDecision::Denied => DenialReason::ExplicitDeny,
        PolicyDecision::Allowed(PrincipalMatch::Caller) if is_own_account => return Ok(()),
        _ if !allowed_by_permissions() => DenialReason::NoIdentityPolicy,
        PolicyDecision::NoMatch if !is_own_account => DenialReason::NoResourcePolicy,
        PolicyDecision::NoMatch | PolicyDecision::Allowed(_) => return Ok(()),
    };
    Err(Denial {
        user_arn: caller.user_arn().clone(),
        action: action.to_owned(),
        resource_arn: resource_arn.to_owned(),
        reason,
    })
}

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
