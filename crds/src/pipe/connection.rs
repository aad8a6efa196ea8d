//! How a pipe connects to its target: TLS, headers, and references to Secrets.

use kube::KubeSchema;
use serde::{Deserialize, Serialize};

use crate::refusal;
use crate::validation::{InvalidSpec, check};

const HEADERS_MAX: usize = 16;

/// An entry of a Secret in the namespace of the pipe.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
pub struct SecretKey {
    /// Name of the Secret.
    #[schemars(length(min = 1, max = 253))]
    pub name: String,
    /// Key of the entry.
    #[schemars(length(min = 1, max = 253))]
    pub key: String,
}

/// A private CA and a client certificate.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
pub struct TargetTls {
    /// The CA certificates in PEM that the target's certificate must chain to. Defaults to the CAs of the system.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ca: Option<SecretKey>,
    /// Name of a Secret with a client certificate in `tls.crt` and its key in `tls.key`, as cert-manager writes it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub client_certificate: Option<String>,
}

impl TargetTls {
    /// The names of the Secrets that `tls` uses.
    pub(crate) fn secret_names(tls: Option<&Self>) -> impl Iterator<Item = &str> {
        let names = tls.into_iter().flat_map(|tls| {
            let ca = tls.ca.as_ref().map(|key| key.name.as_str());
            [ca, tls.client_certificate.as_deref()]
        });
        names.flatten()
    }
}

/// A header of each request.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
#[x_kube(validation = Rule::new("has(self.value) != has(self.valueFrom)").message(refusal::HEADER_VALUE))]
pub struct HttpHeader {
    /// Name of the header, such as `Authorization`.
    #[schemars(length(max = 128))]
    #[x_kube(validation = Rule::new("self.matches('^[a-zA-Z0-9_.-]+$')").message(refusal::HEADER_NAME))]
    pub name: String,
    /// The value.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub value: Option<String>,
    /// The entry of a Secret with the value.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub value_from: Option<SecretKey>,
}

impl HttpHeader {
    pub(crate) fn secret_names(headers: &[Self]) -> impl Iterator<Item = &str> {
        let keys = headers.iter().filter_map(|it| it.value_from.as_ref());
        keys.map(|key| key.name.as_str())
    }

    pub(crate) fn check_all(headers: &[Self]) -> Result<(), InvalidSpec> {
        let path = "spec.to";
        check(headers.len() <= HEADERS_MAX, path, refusal::HEADERS)?;
        for header in headers {
            let allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"_.-".contains(&byte);
            let is_name =
                (1..=128).contains(&header.name.len()) && header.name.bytes().all(allowed);
            check(is_name, path, refusal::HEADER_NAME)?;
            let has_one_value = header.value.is_some() != header.value_from.is_some();
            check(has_one_value, path, refusal::HEADER_VALUE)?;
        }
        Ok(())
    }
}
