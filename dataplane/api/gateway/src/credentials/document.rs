//! The YAML format of a credentials file. Values are validated while parsing, because only the parser knows their line.
//! No type here implements `Debug`, because they contain secrets.

use anabranch_access::Rule;
use anabranch_domain::AccountId;
use serde::de::value::MapAccessDeserializer;
use serde::de::{Error, MapAccess, Unexpected, Visitor};
use serde::{Deserialize, Deserializer};

use super::role::ServiceAccounts;

/// The minimum length of a secret. Shorter ones are easy to guess.
const SECRET_CHARS_MIN: usize = 8;

/// One entry of the credentials file, or the equivalent content of a Kubernetes Secret.
pub(crate) enum Entry {
    Key(KeyDocument),
    Role(RoleDocument),
}

pub(crate) struct KeyDocument {
    pub access_key_id: String,
    pub secret_access_key: String,
    pub account_id: Option<AccountId>,
    pub user_name: Option<String>,
    pub allow: Option<Vec<Rule>>,
}

pub(crate) struct RoleDocument {
    pub name: String,
    pub service_accounts: Vec<ServiceAccounts>,
    pub account_id: Option<AccountId>,
    pub allow: Vec<Rule>,
}

/// The fields of both kinds of entries.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
struct Fields {
    #[serde(default, deserialize_with = "access_key_id")]
    access_key_id: Option<String>,
    #[serde(default, deserialize_with = "secret")]
    secret_access_key: Option<String>,
    #[serde(default, deserialize_with = "account_id")]
    account_id: Option<AccountId>,
    user_name: Option<String>,
    #[serde(default, deserialize_with = "rules")]
    allow: Option<Vec<Rule>>,
    role_name: Option<String>,
    service_accounts: Option<Vec<ServiceAccounts>>,
}

impl<'de> Deserialize<'de> for Entry {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_map(EntryVisitor)
    }
}

/// A custom visitor reports a missing field at the position of its entry.
struct EntryVisitor;

impl<'de> Visitor<'de> for EntryVisitor {
    type Value = Entry;

    fn expecting(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("an access key or a role")
    }

    fn visit_map<A: MapAccess<'de>>(self, map: A) -> Result<Entry, A::Error> {
        let fields = Fields::deserialize(MapAccessDeserializer::new(map))?;
        let missing = A::Error::missing_field;
        if fields.role_name.is_none() && fields.service_accounts.is_none() {
            return Ok(Entry::Key(KeyDocument {
                access_key_id: fields.access_key_id.ok_or_else(|| missing("accessKeyId"))?,
                secret_access_key: fields
                    .secret_access_key
                    .ok_or_else(|| missing("secretAccessKey"))?,
                account_id: fields.account_id,
                user_name: fields.user_name,
                allow: fields.allow,
            }));
        }
        if fields
            .access_key_id
            .or(fields.secret_access_key)
            .or(fields.user_name)
            .is_some()
        {
            return Err(A::Error::custom(
                "a role has no accessKeyId, secretAccessKey or userName",
            ));
        }
        Ok(Entry::Role(RoleDocument {
            name: fields.role_name.ok_or_else(|| missing("roleName"))?,
            service_accounts: fields
                .service_accounts
                .ok_or_else(|| missing("serviceAccounts"))?,
            account_id: fields.account_id,
            // Unlike a key, a role has no permissions by default.
            allow: fields.allow.ok_or_else(|| missing("allow"))?,
        }))
    }
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct RuleDocument {
    actions: Vec<String>,
    #[serde(default)]
    streams: Vec<String>,
    #[serde(default)]
    tables: Vec<String>,
}

fn rules<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<Vec<Rule>>, D::Error> {
    // An empty `allow:` is probably a mistake, and must not allow everything.
    let documents = Option::<Vec<RuleDocument>>::deserialize(deserializer)?.ok_or_else(|| {
        D::Error::custom(
            "allow is empty; remove it to allow everything, or set `allow: []` to allow nothing",
        )
    })?;
    let rules = (1..).zip(documents).map(|(number, document)| {
        Rule::parse(&document.actions, &document.streams, &document.tables)
            .map_err(|error| D::Error::custom(format_args!("allow, rule {number}: {error}")))
    });
    rules.collect::<Result<_, _>>().map(Some)
}

fn access_key_id<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<String>, D::Error> {
    deserializer.deserialize_str(AccessKeyIdVisitor).map(Some)
}

/// A custom visitor reports errors at the position of the value, not of its map.
struct AccessKeyIdVisitor;

impl Visitor<'_> for AccessKeyIdVisitor {
    type Value = String;

    fn expecting(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("an accessKeyId: 1 to 128 letters, digits or any of _ - .")
    }

    fn visit_str<E: Error>(self, text: &str) -> Result<String, E> {
        let is_valid =
            |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'_' | b'-' | b'.');
        if (1..=128).contains(&text.len()) && text.bytes().all(is_valid) {
            Ok(text.to_owned())
        } else {
            Err(E::invalid_value(Unexpected::Str(text), &self))
        }
    }
}

fn secret<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<String>, D::Error> {
    deserializer.deserialize_any(SecretVisitor).map(Some)
}

/// A custom visitor, because the default error contains the unexpected value.
struct SecretVisitor;

const NOT_TEXT: &str = "secretAccessKey must be a string: put it in quotes";

impl Visitor<'_> for SecretVisitor {
    type Value = String;

    fn expecting(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("a secretAccessKey in quotes")
    }

    fn visit_str<E: Error>(self, text: &str) -> Result<String, E> {
        if text.chars().count() < SECRET_CHARS_MIN {
            return Err(E::custom(format_args!(
                "secretAccessKey must have at least {SECRET_CHARS_MIN} characters; `openssl rand -base64 30` creates a secure one"
            )));
        }
        Ok(text.to_owned())
    }

    fn visit_bool<E: Error>(self, _: bool) -> Result<String, E> {
        Err(E::custom(NOT_TEXT))
    }

    fn visit_i64<E: Error>(self, _: i64) -> Result<String, E> {
        Err(E::custom(NOT_TEXT))
    }

    fn visit_u64<E: Error>(self, _: u64) -> Result<String, E> {
        Err(E::custom(NOT_TEXT))
    }

    fn visit_f64<E: Error>(self, _: f64) -> Result<String, E> {
        Err(E::custom(NOT_TEXT))
    }
}

fn account_id<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<AccountId>, D::Error> {
    deserializer.deserialize_any(AccountVisitor).map(Some)
}

/// Accepts twelve digits with or without quotes. Without quotes, YAML parses them as a number unless they start with 0.
struct AccountVisitor;

impl Visitor<'_> for AccountVisitor {
    type Value = AccountId;

    fn expecting(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("an accountId of 12 digits in quotes, such as \"123456789012\"")
    }

    fn visit_u64<E: Error>(self, number: u64) -> Result<AccountId, E> {
        self.visit_str(&number.to_string())
    }

    fn visit_str<E: Error>(self, text: &str) -> Result<AccountId, E> {
        text.parse()
            .map_err(|_| E::invalid_value(Unexpected::Str(text), &self))
    }
}
