//! The principals of a policy statement.

use anabranch_domain::AccountId;

use crate::Caller;

/// The text is not a valid principal.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum InvalidPrincipal {
    /// The format is unknown.
    #[error(
        "principal '{0}' must be '*', an account (123456789012 or arn:aws:iam::123456789012:root) or the ARN of a user \
         or role"
    )]
    Form(String),
    /// A wildcard is allowed only as the whole principal.
    #[error("principal '{0}' has a wildcard inside; only '*' alone is allowed")]
    Wildcard(String),
}

/// The callers that a statement applies to.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Principal {
    Anyone,
    /// An account. It can delegate the permission to its users.
    Account(AccountId),
    /// One user or role, by its ARN.
    Identity(String),
    /// An AWS service or another kind of principal that cannot call this server. It matches no caller.
    Unsupported,
}

/// How a principal matches a caller.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum PrincipalMatch {
    /// The statement names the caller's account. The caller also needs its own permission.
    Account,
    /// The statement names the caller itself.
    Caller,
}

impl Principal {
    /// Parses one value of `"AWS"`.
    pub(crate) fn parse_aws(text: &str) -> Result<Self, InvalidPrincipal> {
        if text == "*" {
            return Ok(Self::Anyone);
        }
        if text.contains(['*', '?']) {
            return Err(InvalidPrincipal::Wildcard(text.to_owned()));
        }
        let invalid = || InvalidPrincipal::Form(text.to_owned());
        if let Ok(account) = text.parse() {
            return Ok(Self::Account(account));
        }
        let parts: Vec<&str> = text.splitn(6, ':').collect();
        let ["arn", partition, "iam" | "sts", "", account, resource] = parts[..] else {
            return Err(invalid());
        };
        let account: AccountId = account.parse().map_err(|_| invalid())?;
        let is_identity = ["user/", "role/", "assumed-role/", "federated-user/"]
            .iter()
            .any(|kind| {
                resource
                    .strip_prefix(kind)
                    .is_some_and(|name| !name.is_empty())
            });
        match resource {
            "root" => Ok(Self::Account(account)),
            _ if is_identity && !partition.is_empty() => Ok(Self::Identity(text.to_owned())),
            _ => Err(invalid()),
        }
    }

    /// `None` if the statement does not apply to the caller.
    pub(crate) fn matches(&self, caller: &Caller) -> Option<PrincipalMatch> {
        match self {
            Self::Anyone => Some(PrincipalMatch::Caller),
            Self::Account(account) if *account != caller.account() => None,
            Self::Account(_) if caller.user_arn().is_root() => Some(PrincipalMatch::Caller),
            Self::Account(_) => Some(PrincipalMatch::Account),
            Self::Identity(arn) => {
                let is_caller = caller
                    .arns()
                    .any(|own| without_partition(arn) == without_partition(own.as_str()));
                is_caller.then_some(PrincipalMatch::Caller)
            }
            Self::Unsupported => None,
        }
    }
}

/// The rest of an ARN after its partition. A policy may name the partition of its region, but a user here has the same ARN in all
/// regions. The account ID is unique across partitions.
pub fn without_partition(arn: &str) -> Option<&str> {
    let (_partition, rest) = arn.strip_prefix("arn:")?.split_once(':')?;
    Some(rest)
}
