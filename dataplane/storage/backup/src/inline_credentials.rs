//! Finds the manifests that have credentials written into them, so that the backup encrypts those. Pure.
//!
//! In doubt, a value counts as a credential. With a recovery key, that costs nothing.

use serde_json::Value;

/// `kubectl apply` stores a copy of the manifest there.
const LAST_APPLIED: &str = "kubectl.kubernetes.io/last-applied-configuration";
/// These words suggest a credential in the name of a property, or in an argument of a command.
const WORDS: [&str; 6] = ["password", "secret", "token", "credential", "key", "auth"];
/// A part of a URL's path with this length may be a token, as in the webhooks of chat services.
const TOKEN_LEN_MIN: usize = 20;

#[derive(Debug, Default, PartialEq)]
pub(crate) struct SplitManifests {
    pub plain: Vec<Value>,
    pub secret: Vec<Value>,
}

pub(crate) fn split(manifests: &[Value]) -> SplitManifests {
    let (secret, plain) = manifests.iter().cloned().partition(is_secret);
    SplitManifests { plain, secret }
}

/// Only pipes have fields for credentials.
fn is_secret(manifest: &Value) -> bool {
    let last_applied = manifest["metadata"]["annotations"][LAST_APPLIED]
        .as_str()
        .and_then(|json| serde_json::from_str::<Value>(json).ok());
    let mut versions = last_applied.iter().chain([manifest]);
    manifest["kind"] == "Pipe" && versions.any(|version| has_credentials("", &version["spec"]))
}

/// `field` is the name of the field that holds `value`, either directly or in a list.
fn has_credentials(field: &str, value: &Value) -> bool {
    match (field, value) {
        (_, Value::Array(items)) => items.iter().any(|item| has_credentials(field, item)),
        ("headers" | "env", Value::Object(item)) => item.get("value").is_some_and(Value::is_string),
        (_, Value::Object(fields)) => fields.iter().any(|(name, value)| {
            let is_kms_key =
                name == "s3.sse.key" && value.as_str().is_some_and(|key| key.starts_with("arn:"));
            (field == "properties" && has_word(name) && !is_kms_key) || has_credentials(name, value)
        }),
        ("command" | "args", Value::String(text)) if has_word(text) => true,
        // A JSON Schema names its draft by a URL, which the rest of its text would seem to continue.
        ("schema", Value::String(_)) => false,
        (_, Value::String(text)) => is_url_with_credentials(text),
        _ => false,
    }
}

fn has_word(text: &str) -> bool {
    let text = text.to_ascii_lowercase();
    WORDS.iter().any(|word| text.contains(word))
}

fn is_url_with_credentials(text: &str) -> bool {
    let Some((scheme, rest)) = text.split_once("://") else {
        return false;
    };
    let user = rest.rsplit_once('@').map(|(user, _)| user);
    let query = rest.split_once('?').map(|(_, query)| query);
    if scheme.starts_with("postgres") {
        return user.is_some_and(|user| user.contains(':')) || query.is_some_and(has_word);
    }
    let mut path = rest.split('/').skip(1);
    user.is_some() || query.is_some() || path.any(|segment| segment.len() >= TOKEN_LEN_MIN)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_pipe_is_secret_if_a_value_may_be_a_credential() {
        let reference = json!({ "name": "a", "valueFrom": { "name": "s", "key": "token" } });
        let value = json!({ "name": "a", "value": "b" });
        for (target, is_secret) in [
            (
                json!({ "url": "postgresql://app@db:5432/shop?sslmode=require" }),
                false,
            ),
            (json!({ "url": "postgresql://app:p/w@db/shop" }), true),
            (json!({ "url": "postgres://db/shop?password=pw" }), true),
            (
                json!({ "url": "https://shop.example.com:8443/orders" }),
                false,
            ),
            (json!({ "url": "https://pw@example.com" }), true),
            (
                json!({ "staging": { "endpoint": "https://example.com/?sig=pw" } }),
                true,
            ),
            (
                json!({ "url": "https://example.com/hooks/Xq3vT9sLm2Rb7YwK4nDe8HcA" }),
                true,
            ),
            (
                json!({ "headers": [reference], "env": [reference], "args": ["app.handler"] }),
                false,
            ),
            (json!({ "headers": [reference, value] }), true),
            (json!({ "env": [value] }), true),
            (json!({ "args": ["--password", "pw"] }), true),
            (
                json!({ "create": { "schema": r#"{"$schema": "http://json-schema.org/draft-07/schema#", "title": "who?"}"# } }),
                false,
            ),
            (
                json!({ "properties": { "s3.sse.key": "arn:aws:kms:us-east-1:1:key/1" } }),
                false,
            ),
            (json!({ "properties": { "s3.sse.key": "c2VjcmV0" } }), true),
            (
                json!({ "properties": { "warehouse": "shop" }, "credentials": "name" }),
                false,
            ),
            (
                json!({ "properties": { "s3.secret-access-key": "pw" } }),
                true,
            ),
        ] {
            let pipe = json!({ "kind": "Pipe", "spec": { "to": { "any": target } } });
            let annotations = json!({ LAST_APPLIED: pipe.to_string() });
            let edited = json!({ "kind": "Pipe", "metadata": { "annotations": annotations } });
            let found = split(&[pipe, edited]);
            assert_eq!(
                found.secret.len(),
                if is_secret { 2 } else { 0 },
                "{target}"
            );
        }
    }
}
