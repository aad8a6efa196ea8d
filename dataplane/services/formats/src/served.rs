//! The formats that a gateway serves. It reads their `ConfigMap`s again when they are asked for, so it needs no watch.

use std::collections::HashMap;
use std::fmt::Debug;
use std::sync::Arc;
use std::time::Duration;

use anabranch_crds::Secrets;
use anabranch_crds::data_stream::{RecordFormat, SchemaRegistry};
use async_trait::async_trait;
use parking_lot::Mutex;
use tokio::time::{Instant, timeout};

use crate::api::{Description, Files, SchemaFiles};
use crate::{Format, SchemaError, SchemaId, SchemaSource};

/// The time for a `ConfigMap`, and for a schema with its Secrets and references. A client waits longer for its gateway.
const TIMEOUT: Duration = Duration::from_secs(8);
/// A format that no call has used for this time is dropped.
const IDLE_MAX: Duration = Duration::from_mins(10);

/// Why it is not known whether an object or a schema exists. The text shows no value of a Secret.
#[derive(Debug, thiserror::Error)]
pub enum LookupError {
    #[error("no response within {} s", TIMEOUT.as_secs())]
    Late,
    #[error("the stream has no registry")]
    NoRegistry,
    #[error("{0}")]
    Failed(String),
}

/// The objects that formats name.
#[async_trait]
pub trait FormatObjects: Debug + Send + Sync {
    async fn config_map(&self, name: &str) -> Result<Option<Files>, LookupError>;

    async fn secret(&self, name: &str) -> Result<Option<Files>, LookupError>;

    /// How long a `ConfigMap` is used without reading it again.
    fn age_max(&self) -> Duration;
}

/// Asks schema registries.
#[async_trait]
pub trait Registries: Debug + Send + Sync {
    async fn schema(
        &self,
        registry: &SchemaRegistry,
        secrets: &Secrets,
        id: SchemaId,
    ) -> Result<SchemaFiles, LookupError>;
}

#[derive(Debug)]
pub struct Formats {
    objects: Arc<dyn FormatObjects>,
    registries: Arc<dyn Registries>,
    /// Each format by the name of its stream, and when its `ConfigMap` was last asked for.
    known: Mutex<HashMap<String, (Arc<Format>, Instant)>>,
}

impl Formats {
    pub fn new(objects: Arc<dyn FormatObjects>, registries: Arc<dyn Registries>) -> Self {
        Self {
            objects,
            registries,
            known: Mutex::default(),
        }
    }

    /// The format of `stream`. While its `ConfigMap` cannot be read, the last files stay in use.
    pub async fn of(&self, stream: &str, spec: RecordFormat) -> Result<Arc<Format>, SchemaError> {
        let known = self.known.lock().get(stream).cloned();
        let known = known.filter(|(format, _)| format.description().spec == spec);
        if let Some((format, asked)) = &known
            && asked.elapsed() < self.objects.age_max()
        {
            return Ok(Arc::clone(format));
        }
        let format = match (self.files(&spec).await, known) {
            (Err(_), Some((format, _))) => format,
            (Ok(Some(files)), Some((format, _))) if format.description().files == files => format,
            (Ok(Some(files)), _) => Arc::new(self.compile(Description { spec, files })?),
            (missing, _) => {
                let name = spec.schemas.unwrap_or_default();
                return Err(SchemaError::Settings(match missing {
                    Err(error) => format!("cannot read the ConfigMap {name}: {error}"),
                    Ok(_) => format!("the ConfigMap {name} does not exist: apply it"),
                }));
            }
        };
        let mut all = self.known.lock();
        all.retain(|_, (_, asked)| asked.elapsed() < IDLE_MAX);
        all.insert(stream.to_owned(), (Arc::clone(&format), Instant::now()));
        Ok(format)
    }

    /// `None` if the format names a `ConfigMap` that does not exist.
    pub async fn files(&self, spec: &RecordFormat) -> Result<Option<Files>, LookupError> {
        match &spec.schemas {
            Some(name) => in_time(self.objects.config_map(name)).await,
            None => Ok(Some(Files::new())),
        }
    }

    pub fn compile(&self, description: Description) -> Result<Format, SchemaError> {
        let source = Registry {
            objects: Arc::clone(&self.objects),
            registries: Arc::clone(&self.registries),
            settings: description.spec.registry.clone(),
        };
        Format::new(description, Box::new(source))
    }
}

/// The registry of one format.
#[derive(Debug)]
struct Registry {
    objects: Arc<dyn FormatObjects>,
    registries: Arc<dyn Registries>,
    settings: Option<SchemaRegistry>,
}

#[async_trait]
impl SchemaSource for Registry {
    async fn schema(&self, id: SchemaId) -> Result<SchemaFiles, SchemaError> {
        let asking = async {
            let settings = self.settings.as_ref().ok_or(LookupError::NoRegistry)?;
            let mut secrets = Secrets::new();
            for name in settings.secret_names() {
                let entries = self.objects.secret(name).await?;
                secrets.extend(entries.map(|entries| (name.to_owned(), entries)));
            }
            self.registries.schema(settings, &secrets, id).await
        };
        let answer = in_time(asking).await;
        answer.map_err(|error| SchemaError::Unavailable {
            id,
            reason: error.to_string(),
        })
    }
}

async fn in_time<T>(call: impl Future<Output = Result<T, LookupError>>) -> Result<T, LookupError> {
    timeout(TIMEOUT, call)
        .await
        .unwrap_or(Err(LookupError::Late))
}
