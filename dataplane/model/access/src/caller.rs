//! The authenticated caller of a request.

use std::fmt;
use std::sync::Arc;

use anabranch_domain::AccountId;

use crate::{ActionPattern, Permissions};

/// The name is not valid for an IAM user.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("user name '{0}' must be 1 to 64 letters, digits or any of + = , . @ _ -")]
pub struct InvalidUserArn(String);

/// `arn:aws:iam::123456789012:user/alice`, a role, a session of a role, or the account's root user.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct UserArn {
    text: Arc<str>,
    is_root: bool,
}

impl UserArn {
    pub fn user(account: AccountId, name: &str) -> Result<Self, InvalidUserArn> {
        Self::named(account, "user", name)
    }

    fn named(account: AccountId, kind: &str, name: &str) -> Result<Self, InvalidUserArn> {
        let is_allowed = |byte: u8| {
            byte.is_ascii_alphanumeric()
                || matches!(byte, b'+' | b'=' | b',' | b'.' | b'@' | b'_' | b'-')
        };
        if name.is_empty() || name.len() > 64 || !name.bytes().all(is_allowed) {
            return Err(InvalidUserArn(name.to_owned()));
        }
        Ok(Self {
            text: format!("arn:aws:iam::{account}:{kind}/{name}").into(),
            is_root: false,
        })
    }

    /// The root user of an account.
    pub fn root(account: AccountId) -> Self {
        Self {
            text: format!("arn:aws:iam::{account}:root").into(),
            is_root: true,
        }
    }

    pub fn as_str(&self) -> &str {
        &self.text
    }

    pub(crate) fn is_root(&self) -> bool {
        self.is_root
    }
}

impl fmt::Display for UserArn {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

/// The authenticated caller of a request. Every request has one, so it is cheap to clone.
#[derive(Debug, Clone)]
pub struct Caller {
    account: AccountId,
    user_arn: UserArn,
    /// The role, if `user_arn` is one of its sessions.
    role_arn: Option<UserArn>,
    permissions: Arc<Permissions>,
    has_admin_key: bool,
}

impl Caller {
    pub fn user(
        account: AccountId,
        name: &str,
        permissions: Permissions,
    ) -> Result<Self, InvalidUserArn> {
        let user_arn = UserArn::user(account, name)?;
        Ok(Self {
            account,
            user_arn,
            role_arn: None,
            permissions: Arc::new(permissions),
            has_admin_key: false,
        })
    }

    /// A role. Requests come from its [sessions](Self::in_session).
    pub fn role(
        account: AccountId,
        name: &str,
        permissions: Permissions,
    ) -> Result<Self, InvalidUserArn> {
        Ok(Self {
            account,
            user_arn: UserArn::named(account, "role", name)?,
            role_arn: None,
            permissions: Arc::new(permissions),
            has_admin_key: false,
        })
    }

    /// A session of this role: `arn:aws:sts::123456789012:assumed-role/ROLE/SESSION`.
    #[must_use]
    pub fn in_session(&self, session: &str) -> Self {
        let account = self.account;
        let role = self.principal_arn();
        let name = role.as_str().rsplit('/').next().unwrap_or_default();
        Self {
            account,
            user_arn: UserArn {
                text: format!("arn:aws:sts::{account}:assumed-role/{name}/{session}").into(),
                is_root: false,
            },
            role_arn: Some(role.clone()),
            permissions: Arc::clone(&self.permissions),
            has_admin_key: false,
        }
    }

    /// The value of `aws:PrincipalArn`: the user, or the role of a session.
    pub(crate) fn principal_arn(&self) -> &UserArn {
        self.role_arn.as_ref().unwrap_or(&self.user_arn)
    }

    /// The account's root user with all permissions. Servers without authentication use it for all requests.
    pub fn root(account: AccountId) -> Self {
        let user_arn = UserArn::root(account);
        Self {
            account,
            user_arn,
            role_arn: None,
            permissions: Arc::new(Permissions::everything()),
            has_admin_key: false,
        }
    }

    /// The holder of a single server's admin key: the root user, who may also change the manifests of pipes.
    pub fn admin(account: AccountId) -> Self {
        Self {
            has_admin_key: true,
            ..Self::root(account)
        }
    }

    pub fn has_admin_key(&self) -> bool {
        self.has_admin_key
    }

    /// The ARNs by which a policy can name the caller: its own, and that of its role if it is a session.
    pub fn arns(&self) -> impl Iterator<Item = &UserArn> {
        std::iter::once(&self.user_arn).chain(&self.role_arn)
    }

    pub fn account(&self) -> AccountId {
        self.account
    }

    pub fn user_arn(&self) -> &UserArn {
        &self.user_arn
    }

    /// Whether the caller may perform every action on resources of `account` that have no resource policy.
    pub fn is_unlimited_in(&self, account: AccountId) -> bool {
        self.account == account && self.permissions.are_unlimited()
    }

    /// The caller's own permissions, without resource policies.
    /// The actions that the rules of the caller name.
    pub fn actions(&self) -> impl Iterator<Item = &ActionPattern> {
        let rules = self.permissions.rules().unwrap_or_default();
        rules.iter().flat_map(|rule| &rule.actions)
    }

    pub(crate) fn permissions(&self) -> &Permissions {
        &self.permissions
    }
}
