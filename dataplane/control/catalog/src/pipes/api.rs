//! The bodies of `ApplyPipes`, `DeletePipe` and `GetPipes`, with which the command line reaches the pipes of a single server.

use anabranch_crds::manifest::parse_pipe;
use anabranch_crds::{Pipe, Secrets};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::{Applied, PipeCatalogError, PipeObject};

/// Has no `Debug`, because it contains passwords.
#[derive(Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", deny_unknown_fields)]
pub struct ApplyPipesInput {
    /// The manifests of the pipes.
    pub pipes: Vec<Value>,
    pub secrets: Secrets,
}

impl ApplyPipesInput {
    pub fn parsed_pipes(&self) -> Result<Vec<Pipe>, PipeCatalogError> {
        let pipes = self.pipes.iter().map(|pipe| {
            let name = pipe["metadata"]["name"].as_str().unwrap_or_default();
            let rejected = |error| PipeCatalogError::Rejected(format!("pipe {name}: {error}"));
            parse_pipe(pipe).map_err(rejected)
        });
        pipes.collect()
    }

    /// The names in the request, for the audit log.
    pub fn names(&self) -> Value {
        let pipes: Vec<_> = self
            .pipes
            .iter()
            .map(|pipe| &pipe["metadata"]["name"])
            .collect();
        json!({ "Pipes": pipes, "Secrets": self.secrets.keys().collect::<Vec<_>>() })
    }
}

#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct ApplyPipesOutput {
    pub applied: Vec<Applied>,
}

#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", deny_unknown_fields)]
pub struct DeletePipeInput {
    pub pipe_name: String,
}

#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct GetPipesOutput {
    pub pipes: Vec<PipeManifest>,
}

#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct PipeManifest {
    pub pipe_name: String,
    /// Ready to be applied again. `None` if the server cannot read it.
    pub manifest: Option<Value>,
    pub error: Option<String>,
}

impl From<&PipeObject> for PipeManifest {
    fn from(object: &PipeObject) -> Self {
        let manifest = object.manifest.as_deref().map(portable);
        Self {
            pipe_name: object.name.clone(),
            manifest: manifest.map(|it| json!(it)),
            error: object.desired.as_ref().err().cloned(),
        }
    }
}

/// What the author of a pipe has written: name, labels, annotations and spec.
pub fn portable(pipe: &Pipe) -> Pipe {
    let name = pipe.metadata.name.as_deref().unwrap_or_default();
    let mut portable = Pipe::new(name, pipe.spec.clone());
    let metadata = &mut portable.metadata;
    let from = &pipe.metadata;
    metadata.labels.clone_from(&from.labels);
    metadata.annotations.clone_from(&from.annotations);
    portable
}
