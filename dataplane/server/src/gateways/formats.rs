//! Connects the formats of streams to their `ConfigMap`s and Secrets, and to the client for registries.

use std::sync::Arc;
use std::time::Duration;

use anabranch_catalog::manifests::RecordFormat;
use anabranch_catalog::pipes::LocalPipeCatalog;
use anabranch_catalog_kube::{Client, NamedObjects};
use anabranch_formats::api::Files;
use anabranch_formats::{FormatObjects, Formats, LookupError};
use anabranch_pipes::Connections;
use async_trait::async_trait;

pub(crate) fn formats_of_server(catalog: Arc<LocalPipeCatalog>) -> Formats {
    formats(Objects::Local(catalog))
}

pub(crate) fn formats_of_cluster(client: &Client, namespace: &str) -> Formats {
    formats(Objects::Cluster(
        NamedObjects::new(client, namespace).into(),
    ))
}

fn formats(objects: Objects) -> Formats {
    Formats::new(Arc::new(objects), Arc::new(Connections::from_process()))
}

enum Objects {
    Local(Arc<LocalPipeCatalog>),
    Cluster(Box<NamedObjects>),
}

impl std::fmt::Debug for Objects {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Objects")
    }
}

fn failed(error: impl std::error::Error) -> LookupError {
    LookupError::Failed(anabranch_domain::with_causes(&error))
}

#[async_trait]
impl FormatObjects for Objects {
    async fn config_map(&self, name: &str) -> Result<Option<Files>, LookupError> {
        match self {
            Self::Local(catalog) => Ok(catalog.entries(&RecordFormat::config_map_key(name))),
            Self::Cluster(objects) => objects.config_map(name).await.map_err(failed),
        }
    }

    async fn secret(&self, name: &str) -> Result<Option<Files>, LookupError> {
        match self {
            Self::Local(catalog) => Ok(catalog.entries(name)),
            Self::Cluster(objects) => objects.secret(name).await.map_err(failed),
        }
    }

    fn age_max(&self) -> Duration {
        match self {
            Self::Local(_) => Duration::ZERO,
            Self::Cluster(_) => Duration::from_secs(5),
        }
    }
}
