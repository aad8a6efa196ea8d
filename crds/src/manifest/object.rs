//! Parses single manifests that arrive as JSON, with the rules for those of a file.

use std::path::PathBuf;

use anabranch_user_files::{Document, YamlError};
use k8s_openapi::api::core::v1::{ConfigMap, Secret};
use kube::{CustomResourceExt, Resource};
use serde::de::DeserializeOwned;
use serde_json::Value;

use super::{DocumentLocation, InvalidManifest, Reader, config_map_files, parse};
use crate::Secrets;
use crate::data_stream::RecordFormat;

/// Keeps the schemas that it has generated. An error names the field and the correction.
#[derive(Default)]
pub struct ObjectParser {
    reader: Reader,
}

impl ObjectParser {
    /// Parses an object of a kind of Anabranch. The caller validates its spec.
    pub fn parse<K>(&mut self, manifest: &Value) -> Result<K, InvalidManifest>
    where
        K: Resource<DynamicType = ()> + CustomResourceExt + DeserializeOwned,
    {
        parse(
            &Document::part(manifest.clone()),
            nowhere(),
            &mut self.reader.schemas,
        )
        .map_err(|error| without_location(&error.to_string()))
    }

    /// Adds a Secret to those of [`Self::into_secrets`]. The error quotes no value.
    pub fn add_secret(&mut self, manifest: &Value) -> Result<(), InvalidManifest> {
        let secret: Secret = Document::part(manifest.clone())
            .parse()
            .map_err(|error| InvalidManifest::new(YamlError::redacted(error)))?;
        self.reader
            .add_secret(secret, nowhere())
            .map_err(|error| without_location(&error.to_string()))
    }

    /// Adds a `ConfigMap` to the result of [`Self::into_secrets`], with the key [`RecordFormat::config_map_key`].
    pub fn add_config_map(&mut self, manifest: &Value) -> Result<(), InvalidManifest> {
        let parsed = Document::part(manifest.clone()).parse();
        let object: ConfigMap = parsed.map_err(InvalidManifest::new)?;
        let key = RecordFormat::config_map_key(object.metadata.name.as_deref().unwrap_or_default());
        self.reader
            .manifests
            .secrets
            .insert(key, config_map_files(object));
        Ok(())
    }

    /// The entries of the added Secrets.
    pub fn into_secrets(self) -> Secrets {
        self.reader.manifests.secrets
    }
}

fn nowhere() -> DocumentLocation {
    DocumentLocation {
        file: PathBuf::new(),
        document: 1,
        item: None,
    }
}

fn without_location(error: &str) -> InvalidManifest {
    let location = format!("{}: ", nowhere());
    InvalidManifest::new(error.strip_prefix(&location).unwrap_or(error))
}
