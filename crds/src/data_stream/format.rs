//! `spec.format`: what the records of a stream are, and where their schemas are.

use kube::KubeSchema;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::pipe::TargetTls;
use crate::refusal;
use crate::validation::{InvalidSpec, check};

/// The format of a stream's records.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
#[x_kube(
    validation = Rule::new("self.type == 'Avro' || self.framing in ['Glue', 'Confluent'] || self.type == 'Protobuf' && self.framing == 'None'")
        .message(refusal::FORMAT_FRAMING),
    validation = Rule::new("has(self.schemas) || has(self.registry) || self.type == 'Json' || self.framing == 'Container'")
        .message(refusal::FORMAT_SCHEMAS),
    validation = Rule::new(
        "!has(self.registry) || self.framing == 'Confluent' && has(self.registry.url) \
         || self.framing == 'Glue' && has(self.registry.region) && (has(self.registry.credentials) || !has(self.registry.url))"
    )
    .message(refusal::FORMAT_REGISTRY),
    validation = Rule::new("!has(self.message) || self.type == 'Protobuf'").message(refusal::FORMAT_MESSAGE)
)]
pub struct RecordFormat {
    /// `Avro`, `Protobuf`, or `Json` behind the header of a registry.
    #[serde(rename = "type")]
    pub kind: FormatType,
    /// How a record names its schema. `None`: it does not. `Glue` and `Confluent`: with the header of that registry.
    /// `SingleObject`: with Avro's fingerprint. `Container`: the record is an Avro file, which includes its schema.
    #[serde(default)]
    pub framing: Framing,
    /// Name of a `ConfigMap` with `.avsc` files, `.proto` files or a descriptor set. For `Glue` and `Confluent`, the name of a file
    /// is the ID of its schema, as in `17.avsc`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub schemas: Option<String>,
    /// The file with the schema of records that name none. Defaults to the only one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub file: Option<String>,
    /// Full name of the Protobuf message of records that name none, such as `shop.Order`. Defaults to the only one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 512))]
    pub message: Option<String>,
    /// The registry that has the schemas which `schemas` lacks.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub registry: Option<SchemaRegistry>,
}

/// The encoding of the records.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[allow(missing_docs, reason = "the names are those of the formats")]
pub enum FormatType {
    Avro,
    Protobuf,
    Json,
}

/// What precedes the encoded value in a record.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[allow(missing_docs, reason = "`RecordFormat::framing` explains each")]
pub enum Framing {
    #[default]
    None,
    Glue,
    Confluent,
    SingleObject,
    Container,
}

/// AWS Glue Schema Registry, or a registry with the API of Confluent.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
pub struct SchemaRegistry {
    /// URL of the registry. For Glue, it defaults to that of AWS in `region`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 2048))]
    #[x_kube(validation = Rule::new("self.matches('^https?://[^@]+$')").message(refusal::REGISTRY_URL))]
    pub url: Option<String>,
    /// AWS region of Glue.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 64))]
    #[x_kube(validation = Rule::new("self.matches('^[a-z0-9-]+$')").message(refusal::REGISTRY_REGION))]
    pub region: Option<String>,
    /// Name of a Secret. For Confluent, it has `username` and `password`, or `token`. For Glue, it has `AWS_ACCESS_KEY_ID` and
    /// `AWS_SECRET_ACCESS_KEY`, and defaults to the IAM role of the gateways.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub credentials: Option<String>,
    /// A private CA and a client certificate.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tls: Option<TargetTls>,
}

impl RecordFormat {
    /// The key of a `ConfigMap` among [`crate::Secrets`]. A single server stores both in the same way, and no Secret has such a name.
    pub fn config_map_key(name: &str) -> String {
        format!("{CONFIG_MAP_PREFIX}{name}")
    }

    /// The name of the `ConfigMap` with this key. `None` for a Secret.
    pub fn config_map_name(key: &str) -> Option<&str> {
        key.strip_prefix(CONFIG_MAP_PREFIX)
    }

    /// The keys of the Secrets and of the `ConfigMap` that the format names.
    pub fn object_keys(&self) -> Vec<String> {
        let secrets = self.registry.iter().flat_map(SchemaRegistry::secret_names);
        let files = self.schemas.as_deref().map(Self::config_map_key);
        secrets.map(str::to_owned).chain(files).collect()
    }

    pub(crate) fn check(&self) -> Result<(), InvalidSpec> {
        let is_possible = matches!(
            (self.kind, self.framing),
            (FormatType::Avro, _)
                | (_, Framing::Glue | Framing::Confluent)
                | (FormatType::Protobuf, Framing::None)
        );
        check(is_possible, "spec.format.framing", refusal::FORMAT_FRAMING)?;
        let needs_none = self.kind == FormatType::Json || self.framing == Framing::Container;
        let has_schemas = needs_none || self.schemas.is_some() || self.registry.is_some();
        check(has_schemas, "spec.format", refusal::FORMAT_SCHEMAS)?;
        let has_messages = self.message.is_none() || self.kind == FormatType::Protobuf;
        check(has_messages, "spec.format.message", refusal::FORMAT_MESSAGE)?;
        let registry = self.registry.as_ref();
        registry.map_or(Ok(()), |it| it.check(self.framing))
    }
}

const CONFIG_MAP_PREFIX: &str = "configmap/";

impl SchemaRegistry {
    /// The names of the Secrets that a gateway reads. The admission policy of the chart checks the same fields.
    pub fn secret_names(&self) -> impl Iterator<Item = &str> {
        TargetTls::secret_names(self.tls.as_ref()).chain(self.credentials.as_deref())
    }

    fn check(&self, framing: Framing) -> Result<(), InvalidSpec> {
        let is_complete = match framing {
            Framing::Confluent => self.url.is_some(),
            // The role of the gateways must not sign a request to a host that the author of a stream has chosen.
            Framing::Glue => {
                self.region.is_some() && (self.credentials.is_some() || self.url.is_none())
            }
            Framing::None | Framing::SingleObject | Framing::Container => false,
        };
        check(
            is_complete,
            "spec.format.registry",
            refusal::FORMAT_REGISTRY,
        )?;
        let is_url = |url: &str| matches!(url.split_once("://"), Some(("http" | "https", rest)) if !rest.is_empty() && !rest.contains('@'));
        let is_valid = self.url.as_deref().is_none_or(is_url);
        check(is_valid, "spec.format.registry.url", refusal::REGISTRY_URL)?;
        let is_allowed = |byte: u8| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'-');
        let is_region = |region: &str| !region.is_empty() && region.bytes().all(is_allowed);
        let is_valid = self.region.as_deref().is_none_or(is_region);
        check(
            is_valid,
            "spec.format.registry.region",
            refusal::REGISTRY_REGION,
        )
    }
}
