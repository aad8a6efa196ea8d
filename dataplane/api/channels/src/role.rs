//! The Secrets that stand for an IAM role and for a registry of AWS Glue. Pure.
//!
//! Their names have a prefix, so a caller reaches only Secrets that were made for channels.

use std::collections::BTreeMap;

use anabranch_access::{Caller, UserArn};
use anabranch_crds::pipe::{S3Location, SecretKey, TargetTls};
use anabranch_domain::catalog::Account;
use anabranch_wire::{ApiError, ErrorKind};

use crate::invalid_argument;

const CA: &str = "ca.crt";
/// The longest name of a Kubernetes Secret.
const NAME_CHARS_MAX: usize = 253;

pub(crate) type Entries = BTreeMap<String, String>;

/// The Secret of a role that the caller may pass. Has no `Debug`, because it contains keys.
pub(crate) struct Role {
    pub secret: String,
    entries: Entries,
}

/// The Secret of `arn:aws:iam::ACCOUNT:role/PATH/NAME`.
pub(crate) fn role_secret(arn: &str) -> String {
    secret_name("channel-role-", arn.rsplit('/').next().unwrap_or_default())
}

/// Where a schema of AWS Glue is stored.
pub(crate) struct SchemaEntry<'a> {
    pub secret: String,
    pub entry: &'a str,
}

impl<'a> SchemaEntry<'a> {
    /// The place of `arn:aws:glue:REGION:ACCOUNT:schema/REGISTRY/NAME`.
    pub(crate) fn of(arn: &'a str) -> Self {
        let mut parts = arn.rsplit('/');
        let name = parts.next().unwrap_or_default();
        let registry = parts.next().unwrap_or_default();
        Self {
            secret: secret_name("channel-schemas-", registry),
            entry: name,
        }
    }
}

fn secret_name(prefix: &str, name: &str) -> String {
    let suffix = name
        .to_ascii_lowercase()
        .replace(|letter: char| !letter.is_ascii_alphanumeric(), "-");
    prefix
        .chars()
        .chain(suffix.chars())
        .take(NAME_CHARS_MAX)
        .collect()
}

impl Role {
    /// Stands in for `iam:PassRole`: a caller with limited permissions must be among the `callers` of the Secret.
    pub(crate) fn pass(
        arn: &str,
        entries: Option<Entries>,
        caller: &Caller,
        account: &Account,
    ) -> Result<Self, ApiError> {
        let secret = role_secret(arn);
        let user = caller.user_arn().as_str();
        let callers = entries
            .as_ref()
            .and_then(|it| it.get("callers"))
            .map_or("", String::as_str);
        let names_caller = |pattern: &str| {
            let mut arns = caller.arns().map(UserArn::as_str);
            match pattern.strip_suffix('*') {
                Some(prefix) => arns.any(|arn| arn.starts_with(prefix)),
                None => arns.any(|arn| arn == pattern),
            }
        };
        let is_listed = callers.split_whitespace().any(names_caller);
        if !is_listed && !caller.is_unlimited_in(account.id) {
            let message = format!(
                "User: {user} is not authorized to perform: iam:PassRole on resource: {arn} because the entry callers of the \
                 Secret {secret} does not name the user"
            );
            return Err(ApiError::new(ErrorKind::AccessDeniedException, message));
        }
        let missing = || invalid_argument(format!("The role {arn} needs the Secret {secret}."));
        let entries = entries.ok_or_else(missing)?;
        let role = Self { secret, entries };
        role.require("AWS_ACCESS_KEY_ID")?;
        role.require("AWS_SECRET_ACCESS_KEY")?;
        Ok(role)
    }

    pub(crate) fn entry(&self, key: &str) -> Option<&str> {
        let value = self.entries.get(key).map(|it| it.trim());
        value.filter(|it| !it.is_empty())
    }

    pub(crate) fn require(&self, key: &str) -> Result<&str, ApiError> {
        let secret = &self.secret;
        let missing = || invalid_argument(format!("The Secret {secret} needs the entry {key}."));
        self.entry(key).ok_or_else(missing)
    }

    /// The URL of the object store. `None` for AWS.
    pub(crate) fn endpoint(&self) -> Option<&str> {
        self.entry("AWS_ENDPOINT_URL")
    }

    pub(crate) fn region(&self, account: &Account) -> String {
        let given = self.entry("AWS_REGION");
        given.map_or_else(|| account.region.to_string(), str::to_owned)
    }

    pub(crate) fn tls(&self) -> Option<TargetTls> {
        self.entry(CA).map(|_| TargetTls {
            ca: Some(SecretKey {
                name: self.secret.clone(),
                key: CA.to_owned(),
            }),
            client_certificate: None,
        })
    }

    /// The root of the bucket `arn:aws:s3:::NAME`.
    pub(crate) fn bucket(&self, arn: &str, owner: &str, account: &Account) -> S3Location {
        // Other stores have no AWS accounts, and some reject every request with the header.
        let is_aws = self
            .endpoint()
            .is_none_or(|it| it.contains(".amazonaws.com"));
        S3Location {
            bucket: arn.rsplit(':').next().unwrap_or_default().to_owned(),
            prefix: String::new(),
            endpoint: self.endpoint().map(str::to_owned),
            region: self.region(account),
            credentials: Some(self.secret.clone()),
            tls: self.tls(),
            expected_owner: is_aws.then(|| owner.to_owned()),
            kms_key: None,
        }
    }
}

#[cfg(test)]
mod tests {
    use anabranch_access::Permissions;

    use super::*;

    #[test]
    fn callers_can_name_the_role_of_a_session() {
        let account = Account::new(
            "000000000000".parse().expect("an account"),
            "us-east-1".parse().expect("a region"),
        );
        let role = Caller::role(account.id, "producer", Permissions::from_rules(Vec::new()));
        let session = role.expect("a name").in_session("pod");
        for (callers, expected) in [
            ("arn:aws:iam::000000000000:role/producer", true),
            ("arn:aws:sts::000000000000:assumed-role/producer/*", true),
            ("arn:aws:iam::000000000000:role/other", false),
            ("arn:aws:iam::000000000000:user/*", false),
        ] {
            let entries = [
                ("callers", callers),
                ("AWS_ACCESS_KEY_ID", "a"),
                ("AWS_SECRET_ACCESS_KEY", "b"),
            ];
            let entries = entries.map(|(key, value)| (key.to_owned(), value.to_owned()));
            let passed = Role::pass("role/delivery", Some(entries.into()), &session, &account);
            assert_eq!(passed.is_ok(), expected, "{callers}");
        }
    }
}
