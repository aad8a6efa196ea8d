//! A role: permissions for the pods of some service accounts.

use anabranch_access::Caller;
use serde::Deserialize;

/// The service accounts of a namespace that may assume a role: `shop/producer`, or `shop/*` for all.
#[derive(Debug, Deserialize)]
#[serde(try_from = "String")]
pub(crate) struct ServiceAccounts {
    namespace: String,
    name: Option<String>,
}

impl TryFrom<String> for ServiceAccounts {
    type Error = &'static str;

    fn try_from(text: String) -> Result<Self, Self::Error> {
        let is_allowed = |byte: u8| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'-' | b'.');
        let is_name = |name: &str| !name.is_empty() && name.bytes().all(is_allowed);
        match text.split_once('/') {
            Some((namespace, name)) if is_name(namespace) && (name == "*" || is_name(name)) => {
                Ok(Self {
                    namespace: namespace.to_owned(),
                    name: (name != "*").then(|| name.to_owned()),
                })
            }
            _ => Err("write a ServiceAccount as NAMESPACE/NAME or NAMESPACE/*"),
        }
    }
}

pub(crate) struct Role {
    pub(super) service_accounts: Vec<ServiceAccounts>,
    pub(crate) caller: Caller,
}

impl Role {
    /// Whether the subject of a verified token may assume this role.
    pub(crate) fn trusts(&self, subject: &str) -> bool {
        let account = subject.strip_prefix("system:serviceaccount:");
        let Some((namespace, name)) = account.and_then(|it| it.split_once(':')) else {
            return false;
        };
        let mut trusted = self.service_accounts.iter();
        trusted.any(|accounts| {
            accounts.namespace == namespace && accounts.name.as_ref().is_none_or(|own| own == name)
        })
    }
}
