//! Finds the owners of the objects that kubectl changes. The gateway checks only those of the objects that it takes.

use std::time::Instant;

use anabranch_catalog::manifests::owning_tool;
use anyhow::{anyhow, ensure};
use serde_json::Value;

use super::is_of_anabranch;
use crate::kubectl::{self, Kubectl, Printed};

/// A document whose object in the cluster belongs to a tool such as Helm.
pub(super) struct Owned {
    pub(super) document: Value,
    pub(super) owner: String,
}

/// The documents of Anabranch's kinds and of Secrets whose objects have an owner.
pub(super) fn owned(kubectl: &Kubectl, documents: &[Value]) -> anyhow::Result<Vec<Owned>> {
    // Another kind may not exist until kubectl has applied the files.
    let checked: Vec<Value> = documents
        .iter()
        .filter(|it| is_of_anabranch(it))
        .cloned()
        .collect();
    if checked.is_empty() {
        return Ok(Vec::new());
    }
    let got = run(
        kubectl,
        &["get", "--ignore-not-found", "--output=json"],
        &checked,
    )?;
    ensure!(
        got.status.success(),
        "`kubectl get` failed, so the owners of the objects are unknown"
    );
    let objects = got.objects()?;
    let with_owner = checked.into_iter().filter_map(|document| {
        let object = objects.iter().find(|object| {
            object["kind"] == document["kind"]
                && object["metadata"]["name"] == document["metadata"]["name"]
        })?;
        let metadata = &object["metadata"];
        let owner = owning_tool(|key| {
            metadata["annotations"][key]
                .as_str()
                .or(metadata["labels"][key].as_str())
        })?;
        Some(Owned { document, owner })
    });
    Ok(with_owner.collect())
}

/// Whether `kubectl apply` would change the object of the document.
pub(super) fn would_change(kubectl: &Kubectl, document: &Value) -> anyhow::Result<bool> {
    let status = run(kubectl, &["diff"], std::slice::from_ref(document))?.status;
    match status.code() {
        Some(0) => Ok(false),
        Some(1) => Ok(true),
        _ => Err(anyhow!("`kubectl diff` failed with {status}")),
    }
}

fn run(kubectl: &Kubectl, arguments: &[&str], documents: &[Value]) -> anyhow::Result<Printed> {
    let deadline = Instant::now() + kubectl::TIMEOUT;
    let with_file = [arguments, &["--filename", "-"]].concat();
    kubectl.read(&with_file, kubectl::list_of(documents), deadline)
}
