//! The `StatefulSet` of a pool: its pods and their volumes.

use anabranch_crds::ShardPool;
use anabranch_crds::pod_template::TopologySpread;
use anabranch_net::InternalTlsMode;
use anabranch_process::LogFormat;
use kube::ResourceExt as _;
use serde_json::{Value, json};

use super::{metadata, pod_labels, selector, set_name};

/// Settings that all shard pods of a namespace share.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ShardPodSettings {
    pub image: String,
    pub image_pull_policy: String,
    pub image_pull_secrets: Vec<String>,
    /// Whether to create a `NetworkPolicy`.
    pub network_policies: bool,
    pub service_account: String,
    pub port: u16,
    pub namespace: String,
    /// Can differ from `namespace`.
    pub operator_namespace: String,
    /// 12 digits.
    pub account_id: String,
    pub region: String,
    /// Secret with the key file for encryption at rest.
    pub encryption_keys_secret: Option<String>,
    pub log_format: LogFormat,
    /// `None` without TLS between pods.
    pub internal_tls: Option<MountedTls>,
    /// Additional flags.
    pub args: Vec<String>,
}

/// Certificates for TLS between pods.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MountedTls {
    /// Secret with `tls.crt`, `tls.key` and `ca.crt`.
    pub secret: String,
    pub mode: InternalTlsMode,
    /// DNS name in the certificates.
    pub name: String,
}

const KEYS_DIR: &str = "/etc/anabranch/encryption";
const CERTIFICATES_DIR: &str = "/etc/anabranch/internal-tls";

/// The `StatefulSet` with `replicas` pods. New volumes have the size `size`. Pods start in parallel and are updated one
/// by one. Volumes are retained when pods or the set are deleted.
pub fn stateful_set(
    pool: &ShardPool,
    settings: &ShardPodSettings,
    replicas: u32,
    size: &str,
) -> Value {
    let name = pool.name_any();
    let template = &pool.spec.pods;
    let mut claim = json!({
        "accessModes": ["ReadWriteOnce"],
        "resources": { "requests": { "storage": size } },
    });
    if let Some(class) = &template.storage.storage_class_name {
        claim["storageClassName"] = Value::from(class.clone());
    }
    json!({
        "apiVersion": "apps/v1",
        "kind": "StatefulSet",
        "metadata": metadata(pool),
        "spec": {
            "serviceName": set_name(&name),
            "replicas": replicas,
            "podManagementPolicy": "Parallel",
            "updateStrategy": { "type": "RollingUpdate" },
            "persistentVolumeClaimRetentionPolicy": { "whenDeleted": "Retain", "whenScaled": "Retain" },
            "selector": { "matchLabels": selector(&name) },
            "template": {
                "metadata": { "labels": pod_labels(&name), "annotations": scrape_annotations() },
                "spec": pod(pool, settings),
            },
            "volumeClaimTemplates": [{
                "metadata": { "name": "data", "labels": selector(&name) },
                "spec": claim,
            }],
        },
    })
}

/// Annotations for a Prometheus that does not use the Prometheus Operator.
fn scrape_annotations() -> Value {
    json!({
        "prometheus.io/scrape": "true",
        "prometheus.io/port": "9567",
        "prometheus.io/path": "/metrics",
    })
}

fn pod(pool: &ShardPool, settings: &ShardPodSettings) -> Value {
    let template = &pool.spec.pods;
    let mut volumes = vec![json!({ "name": "tmp", "emptyDir": {} })];
    if let Some(secret) = &settings.encryption_keys_secret {
        let secret = json!({ "secretName": secret });
        volumes.push(json!({ "name": "encryption-keys", "secret": secret }));
    }
    if let Some(tls) = &settings.internal_tls {
        let secret = json!({ "secretName": tls.secret, "defaultMode": 0o440 });
        volumes.push(json!({ "name": "internal-tls", "secret": secret }));
    }
    let mut pod = json!({
        "serviceAccountName": settings.service_account,
        "terminationGracePeriodSeconds": 30,
        "securityContext": {
            "runAsNonRoot": true,
            "runAsUser": 65532,
            "runAsGroup": 65532,
            "fsGroup": 65532,
            "fsGroupChangePolicy": "OnRootMismatch",
            "seccompProfile": { "type": "RuntimeDefault" },
        },
        "containers": [container(pool, settings)],
        "volumes": volumes,
    });
    for (field, value) in [
        ("nodeSelector", json!(template.node_selector)),
        ("tolerations", json!(template.tolerations)),
        ("affinity", json!(template.affinity)),
        ("priorityClassName", json!(template.priority_class_name)),
        (
            "topologySpreadConstraints",
            topology_spread_constraints(pool),
        ),
        ("imagePullSecrets", pull_secrets(settings)),
    ] {
        let is_empty = value.is_null()
            || value.as_array().is_some_and(Vec::is_empty)
            || value.as_object().is_some_and(serde_json::Map::is_empty);
        if !is_empty {
            pod[field] = value;
        }
    }
    pod
}

fn pull_secrets(settings: &ShardPodSettings) -> Value {
    let names = settings.image_pull_secrets.iter();
    names.map(|name| json!({ "name": name })).collect()
}

fn topology_spread_constraints(pool: &ShardPool) -> Value {
    let unsatisfiable = match pool.spec.pods.topology_spread {
        TopologySpread::Preferred => "ScheduleAnyway",
        TopologySpread::Required => "DoNotSchedule",
        TopologySpread::Disabled => return json!([]),
    };
    let constraint = |key: &str, unsatisfiable: &str| {
        json!({
            "maxSkew": 1,
            "topologyKey": key,
            "whenUnsatisfiable": unsatisfiable,
            "labelSelector": { "matchLabels": selector(&pool.name_any()) },
        })
    };
    json!([
        constraint("kubernetes.io/hostname", unsatisfiable),
        // Some clusters have no zones.
        constraint("topology.kubernetes.io/zone", "ScheduleAnyway"),
    ])
}

fn container(pool: &ShardPool, settings: &ShardPodSettings) -> Value {
    let mut args = vec![
        "shard".to_owned(),
        format!("--listen=0.0.0.0:{}", settings.port),
        "--admin-listen=0.0.0.0:9567".to_owned(),
        "--data-dir=/var/lib/anabranch/data".to_owned(),
        format!("--namespace={}", settings.namespace),
        "--pod-name=$(POD_NAME)".to_owned(),
        format!("--account-id={}", settings.account_id),
        format!("--region={}", settings.region),
        format!("--shard-port={}", settings.port),
    ];
    let mut mounts = vec![
        json!({ "name": "data", "mountPath": "/var/lib/anabranch" }),
        json!({ "name": "tmp", "mountPath": "/tmp" }),
    ];
    if settings.encryption_keys_secret.is_some() {
        args.push(format!("--encryption-keys={KEYS_DIR}/encryption-keys.yaml"));
        mounts.push(json!({ "name": "encryption-keys", "mountPath": KEYS_DIR, "readOnly": true }));
    }
    if let Some(tls) = &settings.internal_tls {
        args.push(format!("--internal-tls-dir={CERTIFICATES_DIR}"));
        args.push(format!("--internal-tls-mode={}", tls.mode));
        args.push(format!("--internal-tls-name={}", tls.name));
        mounts.push(
            json!({ "name": "internal-tls", "mountPath": CERTIFICATES_DIR, "readOnly": true }),
        );
    }
    args.extend(settings.args.iter().cloned());
    let probe = |path: &str| json!({ "path": path, "port": "admin" });
    json!({
        "name": "shard",
        "image": settings.image,
        "imagePullPolicy": settings.image_pull_policy,
        "args": args,
        "env": [
            { "name": "POD_NAME", "valueFrom": { "fieldRef": { "fieldPath": "metadata.name" } } },
            { "name": "ANABRANCH_LOG_FORMAT", "value": settings.log_format.to_string() },
        ],
        "ports": [
            { "name": "shard", "containerPort": settings.port, "protocol": "TCP" },
            { "name": "admin", "containerPort": 9567, "protocol": "TCP" },
        ],
        // Replaying a large write-ahead log takes time. A migration can take longer, and answers `/healthz` meanwhile.
        "startupProbe": { "httpGet": probe("/healthz"), "periodSeconds": 1, "failureThreshold": 300 },
        "readinessProbe": { "httpGet": probe("/readyz"), "periodSeconds": 5 },
        "livenessProbe": { "httpGet": probe("/healthz"), "periodSeconds": 10, "failureThreshold": 6 },
        "resources": resources(pool),
        "securityContext": {
            "allowPrivilegeEscalation": false,
            "readOnlyRootFilesystem": true,
            "capabilities": { "drop": ["ALL"] },
        },
        "volumeMounts": mounts,
    })
}

fn resources(pool: &ShardPool) -> Value {
    json!(pool.spec.pods.resources)
}
