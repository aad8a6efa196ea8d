//! Reads a Secret or a `ConfigMap` that the format of a stream names.

use std::collections::BTreeMap;

use anabranch_crds::manifest::config_map_files;
use k8s_openapi::api::core::v1::{ConfigMap, Secret};

use crate::pipes::text_entries;

type Entries = BTreeMap<String, String>;

/// The Secrets and `ConfigMap`s of one namespace.
#[derive(Debug)]
pub struct NamedObjects {
    secrets: kube::Api<Secret>,
    config_maps: kube::Api<ConfigMap>,
}

impl NamedObjects {
    pub fn new(client: &kube::Client, namespace: &str) -> Self {
        Self {
            secrets: kube::Api::namespaced(client.clone(), namespace),
            config_maps: kube::Api::namespaced(client.clone(), namespace),
        }
    }

    pub async fn secret(&self, name: &str) -> Result<Option<Entries>, kube::Error> {
        let found = self.secrets.get_opt(name).await;
        Ok(found?.map(text_entries))
    }

    pub async fn config_map(&self, name: &str) -> Result<Option<Entries>, kube::Error> {
        let found = self.config_maps.get_opt(name).await;
        Ok(found?.map(config_map_files))
    }
}
