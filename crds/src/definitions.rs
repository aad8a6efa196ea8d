//! The `CustomResourceDefinition`s of all kinds.
//!
//! Removes what the derived schemas contain and an API server warns about or does not need: number formats of Rust, which
//! Kubernetes does not know, and `nullable`, because the API server prunes `null` values.

use k8s_openapi::apiextensions_apiserver::pkg::apis::apiextensions::v1::{
    CustomResourceDefinition, JSON,
};
use kube::{CustomResourceExt, ResourceExt as _};
use serde_json::{Map, Value, json};

use crate::{DataStream, Pipe, Queue, Reshard, Shard, ShardPool, StreamConsumer, labels};

/// The definitions of all kinds.
pub fn all() -> Vec<CustomResourceDefinition> {
    [
        unobserved_by_default(DataStream::crd()),
        unobserved_by_default(ShardPool::crd()),
        // The default saves a write for each new shard.
        with_default_status(Shard::crd(), &json!({ "phase": "Creating" })),
        // These two kinds have `observedGeneration` only in their conditions, and a restored `Reshard` is recognized
        // by its lack of a status. So they have no default.
        Reshard::crd(),
        StreamConsumer::crd(),
        unobserved_by_default(Queue::crd()),
        unobserved_by_default(Pipe::crd()),
    ]
    .into_iter()
    .map(for_kubernetes)
    .collect()
}

/// Helm and Flux take an object without a status for ready.
fn unobserved_by_default(definition: CustomResourceDefinition) -> CustomResourceDefinition {
    with_default_status(definition, &json!({ "observedGeneration": -1 }))
}

/// A status cannot be written with the creation of its object.
fn with_default_status(
    mut definition: CustomResourceDefinition,
    default: &Value,
) -> CustomResourceDefinition {
    let statuses = definition.spec.versions.iter_mut().filter_map(|version| {
        let schema = version.schema.as_mut()?.open_api_v3_schema.as_mut()?;
        schema.properties.as_mut()?.get_mut("status")
    });
    for status in statuses {
        status.default = Some(JSON(default.clone()));
    }
    definition
}

fn for_kubernetes(mut definition: CustomResourceDefinition) -> CustomResourceDefinition {
    // The upgrade Job of an older release then leaves the CRD alone, also if Helm or kubectl has installed it.
    let release = env!("CARGO_PKG_VERSION").to_owned();
    let annotations = definition.annotations_mut();
    annotations.insert(labels::VERSION.to_owned(), release);
    let mut value = serde_json::to_value(definition).expect("a definition is JSON");
    if let Some(versions) = value
        .pointer_mut("/spec/versions")
        .and_then(Value::as_array_mut)
    {
        for version in versions {
            if let Some(schema) = version.pointer_mut("/schema/openAPIV3Schema") {
                clean(schema);
            }
        }
    }
    serde_json::from_value(value).expect("it is still a definition")
}

fn clean(schema: &mut Value) {
    let Value::Object(fields) = schema else {
        return;
    };
    fields.remove("nullable");
    if let Some(Value::Array(words)) = fields.get_mut("enum") {
        words.retain(|word| !word.is_null());
    }
    clean_number(fields);
    for children in ["properties", "patternProperties"] {
        if let Some(Value::Object(children)) = fields.get_mut(children) {
            children.values_mut().for_each(clean);
        }
    }
    for child in ["items", "additionalProperties"] {
        if let Some(child) = fields.get_mut(child) {
            clean(child);
        }
    }
}

/// Replaces the format of a Rust number by the smallest Kubernetes format that holds it.
fn clean_number(fields: &mut Map<String, Value>) {
    let format = match fields.get("format").and_then(Value::as_str) {
        Some("uint8" | "uint16" | "int8" | "int16") => "int32",
        Some("uint32" | "uint64" | "uint" | "int") => "int64",
        _ => return,
    };
    fields.insert("format".to_owned(), format.into());
}

#[cfg(test)]
#[path = "definitions_test.rs"]
mod tests;
