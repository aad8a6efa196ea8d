//! The bodies of `ApplyManifests`, `GetManifests` and `DeleteManifests`.

use anabranch_crds::manifest::InvalidManifest;
use std::collections::BTreeMap;
use std::fmt;
use std::str::FromStr;

use anabranch_crds::data_stream::RecordFormat;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::pipes::ApplyOutcome;

/// The kinds of manifests that users write, in the order in which they are applied.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum Kind {
    DataStream,
    StreamConsumer,
    Queue,
    ConfigMap,
    Secret,
    Pipe,
}

impl fmt::Display for Kind {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(self, formatter)
    }
}

impl FromStr for Kind {
    type Err = InvalidManifest;

    fn from_str(kind: &str) -> Result<Self, InvalidManifest> {
        match kind {
            "DataStream" => Ok(Self::DataStream),
            "StreamConsumer" => Ok(Self::StreamConsumer),
            "Queue" => Ok(Self::Queue),
            "ConfigMap" => Ok(Self::ConfigMap),
            "Secret" => Ok(Self::Secret),
            "Pipe" => Ok(Self::Pipe),
            "ShardPool" | "Reshard" | "Shard" => Err(InvalidManifest(format!(
                "only a cluster has the kind {kind}: use `kubectl apply` or `kubectl delete`"
            ))),
            _ => Err(InvalidManifest(format!(
                "the kind {kind:?} is not DataStream, StreamConsumer, Queue, Pipe, Secret or ConfigMap"
            ))),
        }
    }
}

/// Identifies an object of an installation.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", deny_unknown_fields)]
pub struct ObjectName {
    pub kind: Kind,
    /// The name in the Kinesis API. That of a consumer is `STREAM/CONSUMER`.
    pub name: String,
}

impl ObjectName {
    pub fn new(kind: Kind, name: impl Into<String>) -> Self {
        let name = name.into();
        Self { kind, name }
    }

    /// The key of a Secret or a `ConfigMap` among [`anabranch_crds::Secrets`].
    pub fn key(&self) -> String {
        match self.kind {
            Kind::ConfigMap => RecordFormat::config_map_key(&self.name),
            _ => self.name.clone(),
        }
    }

    /// The object that `manifest` describes.
    pub fn of(manifest: &Value) -> Result<Self, InvalidManifest> {
        let kind: Kind = manifest["kind"].as_str().unwrap_or_default().parse()?;
        let api_name = match kind {
            Kind::DataStream => name_in(manifest, "spec", "streamName")?,
            Kind::StreamConsumer => name_in(manifest, "spec", "consumerName")?,
            Kind::Queue => name_in(manifest, "spec", "queueName")?,
            Kind::ConfigMap | Kind::Secret | Kind::Pipe => None,
        };
        let name = api_name
            .or(name_in(manifest, "metadata", "name")?)
            .ok_or_else(|| InvalidManifest(format!("metadata.name: a {kind} needs a name")))?;
        if kind == Kind::StreamConsumer
            && let Some(stream) = name_in(manifest, "spec", "stream")?
        {
            return Ok(Self::new(kind, format!("{stream}/{name}")));
        }
        Ok(Self::new(kind, name))
    }
}

/// A name that is no text must not count as missing, because its default names another object. It is not converted either: the
/// number 16 may have been written as `0x10`.
fn name_in<'a>(
    manifest: &'a Value,
    part: &str,
    member: &str,
) -> Result<Option<&'a str>, InvalidManifest> {
    match &manifest[part][member] {
        Value::Null => Ok(None),
        Value::String(name) => Ok(Some(name)),
        _ => Err(InvalidManifest(format!(
            "{part}.{member}: a name must be text: put it in quotes"
        ))),
    }
}

impl fmt::Display for ObjectName {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{} {}", self.kind, self.name)
    }
}

/// Has no `Debug`, because it contains passwords.
#[derive(Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", deny_unknown_fields)]
pub struct ApplyManifestsInput {
    pub manifests: Vec<Value>,
    /// Checks everything, and changes nothing.
    #[serde(default)]
    pub dry_run: bool,
    /// Fails if one of the objects exists.
    #[serde(default)]
    pub create_only: bool,
}

#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct ApplyManifestsOutput {
    /// In the order of the manifests.
    pub objects: Vec<AppliedObject>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct AppliedObject {
    pub kind: Kind,
    pub name: String,
    pub outcome: ApplyOutcome,
    /// The manifest before the call. `None` for a new object, and for a Secret.
    pub current: Option<Value>,
    /// The manifest after the call, in the same form. `None` for a Secret.
    pub manifest: Option<Value>,
    /// The fields of `spec` that keep their live values, with the other values that the manifest states.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub not_applied: BTreeMap<String, Value>,
    pub warnings: Vec<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub runtime_api_port: Option<u16>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", deny_unknown_fields)]
pub struct GetManifestsInput {
    pub kind: Kind,
    /// `None`: all objects that the caller may see.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub name: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub next_token: Option<String>,
}

#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct GetManifestsOutput {
    /// Sorted by name.
    pub objects: Vec<StoredObject>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub next_token: Option<String>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct StoredObject {
    pub kind: Kind,
    pub name: String,
    /// Tells a stream, a queue or a pipe from a later one with its name.
    pub uid: Option<String>,
    /// Ready to be applied again. `None` for a Secret, and if the server or the caller cannot read it.
    pub manifest: Option<Value>,
    /// Who changes the object instead of these operations, such as `the Helm release shop`.
    pub owner: Option<String>,
    pub error: Option<String>,
}

#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", deny_unknown_fields)]
pub struct DeleteManifestsInput {
    pub objects: Vec<ObjectName>,
    /// Checks everything, and deletes nothing.
    #[serde(default)]
    pub dry_run: bool,
}

#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct DeleteManifestsOutput {
    /// In the order of the deletions.
    pub objects: Vec<DeletedObject>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct DeletedObject {
    pub kind: Kind,
    pub name: String,
    pub outcome: DeleteOutcome,
    /// What goes with the object, in whole sentences. Only a dry run has them.
    pub losses: Vec<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum DeleteOutcome {
    Deleted,
    NotFound,
}
