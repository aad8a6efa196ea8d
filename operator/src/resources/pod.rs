//! Adds the settings of the installation and of a `podTemplate` to shard pods and to the pods of functions. It does no I/O.

use anabranch_crds::labels;
use anabranch_crds::pod_template::{PodResources, PodSettings, Volume};
use serde_json::{Value, json};

use super::settings::ShardPodSettings;
/// Keeps the volumes of a template apart from the operator's, which a template must not mount or replace.
const VOLUME_PREFIX: &str = "extra-";
/// The network policies admit pods by this label, so no setting may add it.
const PART_OF: &str = "app.kubernetes.io/part-of";
/// The Cluster Autoscaler removes no node on which a pod has an `emptyDir` that this annotation does not list.
const DISPOSABLE_VOLUMES: &str = "cluster-autoscaler.kubernetes.io/safe-to-evict-local-volumes";

/// The `resources` of a container: `own`, or `default` if `own` is empty. Only a missing CPU request is merged, because
/// another default request could exceed a limit of the template.
pub fn resources_or(own: &PodResources, default: Option<&PodResources>) -> Value {
    let mut resources = default.filter(|_| own.is_empty()).unwrap_or(own).clone();
    // Busy neighbours starve a pod without a CPU request. Kubernetes takes a limit as the request.
    let has_cpu = resources.requests.contains_key("cpu") || resources.limits.contains_key("cpu");
    if !has_cpu && let Some(cpu) = default.and_then(|it| it.requests.get("cpu")) {
        resources.requests.insert("cpu".to_owned(), cpu.clone());
    }
    json!(resources)
}

/// Adds `own` and the installation's settings to a pod template with one container. The labels that it has already win.
pub fn customize(mut template: Value, own: &PodSettings, settings: &ShardPodSettings) -> Value {
    let metadata = &mut template["metadata"];
    let common = settings.defaults.common_metadata();
    for (name, value) in own.labels.iter().chain(&common.labels) {
        if name != PART_OF && metadata["labels"].get(name).is_none() {
            metadata["labels"][name] = json!(value);
        }
    }
    for (name, value) in common.annotations.iter().chain(&own.annotations) {
        metadata["annotations"][name] = json!(value);
    }

    let pod = &mut template["spec"];
    if let Some(account) = &own.service_account_name {
        pod["serviceAccountName"] = json!(account);
    }
    let scheduling = settings.defaults.pod_scheduling.as_ref();
    for (field, value) in [
        ("nodeSelector", json!(own.node_selector)),
        ("tolerations", json!(own.tolerations)),
        ("affinity", json!(own.affinity)),
        ("priorityClassName", json!(own.priority_class_name)),
    ] {
        let is_empty = value.is_null()
            || value.as_array().is_some_and(Vec::is_empty)
            || value.as_object().is_some_and(serde_json::Map::is_empty);
        if !is_empty {
            pod[field] = value;
        } else if let Some(default) = scheduling.and_then(|fields| fields.get(field)) {
            pod[field] = default.clone();
        }
    }

    let pull_secrets = own.image_pull_secrets.iter().map(|secret| &secret.name);
    for name in settings.image_pull_secrets.iter().chain(pull_secrets) {
        add(&mut pod["imagePullSecrets"], json!({ "name": name }));
    }
    for own in &own.volumes {
        add(&mut pod["volumes"], volume(own));
    }
    for own in &own.volume_mounts {
        let mut mount = json!(own);
        mount["name"] = json!(format!("{VOLUME_PREFIX}{}", own.name));
        add(&mut pod["containers"][0]["volumeMounts"], mount);
    }
    allow_scale_down(&mut template);
    template
}

/// Leaves it to the disruption budget whether the pod's node can be removed, unless a user has set the annotation.
fn allow_scale_down(template: &mut Value) {
    let volumes = template["spec"]["volumes"].as_array().into_iter().flatten();
    let names = volumes
        .filter(|volume| volume["emptyDir"].is_object())
        .filter_map(|volume| volume["name"].as_str())
        .collect::<Vec<_>>()
        .join(",");
    let listed = &mut template["metadata"]["annotations"][DISPOSABLE_VOLUMES];
    if listed.is_null() {
        *listed = Value::from(names);
    }
}

/// Labels of the objects around some pods, such as their Service: those of the template, unless `selector` has the key.
pub fn object_labels(mut selector: Value, own: Option<&PodSettings>) -> Value {
    selector["app.kubernetes.io/managed-by"] = Value::from(labels::MANAGED_BY);
    for (name, value) in own.into_iter().flat_map(|settings| &settings.labels) {
        if selector.get(name).is_none() {
            selector[name] = json!(value);
        }
    }
    selector
}

fn volume(own: &Volume) -> Value {
    let mut volume = match &own.service_account_token {
        Some(token) => {
            let token = json!({ "audience": token.audience, "path": "token" });
            json!({ "projected": { "sources": [{ "serviceAccountToken": token }] } })
        }
        None => json!(own),
    };
    volume["name"] = json!(format!("{VOLUME_PREFIX}{}", own.name));
    volume
}

/// Adds `item` to a list that may be missing. Server-side apply rejects a list with the same key twice.
pub(super) fn add(list: &mut Value, item: Value) {
    match list.as_array_mut() {
        Some(items) if items.contains(&item) => {}
        Some(items) => items.push(item),
        None => *list = Value::Array(vec![item]),
    }
}
