//! The bodies of `DescribeFormat`, with which pipes and commands get the schemas of a stream from a gateway.

use std::collections::BTreeMap;

use anabranch_crds::data_stream::RecordFormat;
use serde::{Deserialize, Serialize};

/// The text of each file, by its name. A binary file is in Base64.
pub type Files = BTreeMap<String, String>;

#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", deny_unknown_fields)]
pub struct DescribeFormatInput {
    pub stream_name: String,
    /// Asks for this schema of the stream's registry instead of the format.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub schema_id: Option<String>,
    /// The version that the caller has. If it is current, the response leaves out the format.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub known_version: Option<String>,
    /// Whether the caller encodes records. It then needs the permission to write them, and not that to read them.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_producer: bool,
}

#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct DescribeFormatOutput {
    /// Changes with `format`. `None` if the stream has no format.
    pub version: Option<String>,
    pub format: Option<Description>,
    pub schema: Option<SchemaFiles>,
    /// Why the format or the schema is not available.
    pub problem: Option<String>,
}

/// The format of a stream, with the files of its `ConfigMap`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Description {
    pub spec: RecordFormat,
    pub files: Files,
}

/// A schema of a registry.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct SchemaFiles {
    pub text: String,
    /// The schemas that it refers to, also indirectly.
    pub references: Files,
}
