//! Watches the Secrets with access keys, one key per labelled Secret, and completes those that the chart creates empty.
//! This module does not interpret the fields.

use std::collections::BTreeMap;

use anabranch_crds::labels;
use futures_util::future::BoxFuture;
use k8s_openapi::ByteString;
use k8s_openapi::api::core::v1::Secret;
use kube::ResourceExt as _;
use kube::api::{Patch, PatchParams};
use kube::runtime::watcher::Config;
use serde_json::{Map, Value, json};
use tracing::info;

use super::follow_all;

/// Tells the chart that the entries of a Secret are not its own.
const GENERATED: &str = "anabranch.dev/generated";
/// Only one gateway wins, and the others then find nothing to write.
const CONFLICTS_MAX: usize = 3;

/// The name of a Secret, and its fields as text. Binary fields are left out. The state cache stores this pair.
pub type LabelledSecret = (String, Value);

/// Watches the labelled Secrets until the future is dropped. Calls `emit` with all of them after each change.
pub fn follow_secrets<'a>(
    client: kube::Client,
    namespace: &'a str,
    emit: &'a (dyn Fn(Vec<LabelledSecret>) + Sync),
) -> BoxFuture<'a, ()> {
    Box::pin(async move {
        let api: kube::Api<Secret> = kube::Api::namespaced(client, namespace);
        // Roles have their own value, because `kubectl anabranch` takes every other Secret for a key.
        let config = Config::default().labels(&format!("{} in (true,role)", labels::CREDENTIALS));
        let emit = |all: &BTreeMap<_, _>| emit(all.clone().into_iter().collect());
        follow_all(api, config, "access keys", Secret::name_any, fields, emit).await;
    })
}

/// Watches one Secret until the future is dropped. Calls `emit` with its fields, or with `None` if it does not exist.
pub fn follow_secret<'a>(
    client: kube::Client,
    namespace: &'a str,
    name: &'a str,
    emit: &'a (dyn Fn(Option<&Value>) + Sync),
) -> BoxFuture<'a, ()> {
    Box::pin(async move {
        let api: kube::Api<Secret> = kube::Api::namespaced(client, namespace);
        let config = Config::default().fields(&format!("metadata.name={name}"));
        let emit = |all: &BTreeMap<String, Value>| emit(all.get(name));
        follow_all(
            api,
            config,
            "the access key",
            Secret::name_any,
            fields,
            emit,
        )
        .await;
    })
}

/// Adds those of `entries` that a Secret lacks, and returns all its entries. Never replaces one.
pub async fn fill_secret(
    client: &kube::Client,
    namespace: &str,
    name: &str,
    entries: &[(&str, String)],
) -> Result<BTreeMap<String, Vec<u8>>, kube::Error> {
    let api: kube::Api<Secret> = kube::Api::namespaced(client.clone(), namespace);
    let mut conflicts = 0;
    let secret = loop {
        let secret = api.get(name).await?;
        let has = |key: &str| {
            secret
                .data
                .as_ref()
                .is_some_and(|data| data.contains_key(key))
        };
        let missing: BTreeMap<&str, ByteString> = entries
            .iter()
            .filter(|(key, _)| !has(key))
            .map(|(key, value)| (*key, ByteString(value.clone().into_bytes())))
            .collect();
        if missing.is_empty() {
            break secret;
        }
        let metadata = json!({"resourceVersion": secret.resource_version(), "annotations": {GENERATED: "true"}});
        let patch = Patch::Merge(json!({"metadata": metadata, "data": missing}));
        match api.patch(name, &PatchParams::default(), &patch).await {
            Err(kube::Error::Api(status)) if status.code == 409 && conflicts < CONFLICTS_MAX => {
                conflicts += 1;
            }
            patched => {
                let secret = patched?;
                info!(secret = name, "generated a key");
                break secret;
            }
        }
    };
    let data = secret.data.into_iter().flatten();
    Ok(data.map(|(key, bytes)| (key, bytes.0)).collect())
}

fn fields(secret: &Secret) -> Value {
    let data = secret.data.iter().flatten();
    let text = data.filter_map(|(name, bytes)| {
        let text = String::from_utf8(bytes.0.clone()).ok()?;
        Some((name.clone(), Value::from(text.trim_end_matches('\n'))))
    });
    Value::Object(text.collect::<Map<_, _>>())
}
