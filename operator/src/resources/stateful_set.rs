//! Builds the `StatefulSet` of a pool, which defines its pods and their volumes.

use anabranch_crds::ShardPool;
use anabranch_crds::labels::TEMPLATE_CHECKSUM;
use anabranch_crds::pod_template::TopologySpread;
use anabranch_net::InternalTlsMode;
use kube::ResourceExt as _;
use serde_json::{Value, json};

use super::pod::add;
use super::settings::{Cloud, MountedTls, PodBucketSettings, SecretEntry, ShardPodSettings};
use super::{customize, metadata, pod_labels, resources_or, selector, set_name};

const NODE: &str = "kubernetes.io/hostname";
const ZONE: &str = "topology.kubernetes.io/zone";
const MORE_THAN_ALL_ZONES: u32 = 1_000;
const KEYS_DIR: &str = "/etc/anabranch/encryption";
const BUCKET_CA_DIR: &str = "/etc/anabranch/object-store";
const CERTIFICATES_DIR: &str = "/etc/anabranch/internal-tls";

/// The `StatefulSet` with `replicas` pods. New volumes have the size `size`. Pods start in parallel, and the operator
/// restarts them for a new template. Volumes are retained when pods or the set are deleted.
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
            "updateStrategy": { "type": "OnDelete" },
            "persistentVolumeClaimRetentionPolicy": { "whenDeleted": "Retain", "whenScaled": "Retain" },
            "selector": { "matchLabels": selector(&name) },
            "template": pod_template(pool, settings, replicas),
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

fn pod_template(pool: &ShardPool, settings: &ShardPodSettings, replicas: u32) -> Value {
    let mut template = json!({
        "metadata": { "labels": pod_labels(&pool.name_any()), "annotations": scrape_annotations() },
        "spec": pod(pool, settings),
    });
    if let Some(bucket) = &settings.bucket
        && matches!(bucket.cloud, Cloud::Azure { .. })
        && bucket.keys_secret.is_none()
    {
        // The webhook of Azure gives a token only to pods with this label.
        template["metadata"]["labels"]["azure.workload.identity/use"] = json!("true");
    }
    let mut template = customize(template, &pool.spec.pods.settings, settings);
    spread(&mut template["spec"], pool);
    if let Some(zones) = pool.spec.pods.required_zones {
        let checksum = crc32fast::hash(format!("{template} {zones}").as_bytes());
        template["metadata"]["annotations"][TEMPLATE_CHECKSUM] = json!(format!("{checksum:08x}"));
        let constraints = member(&mut template["spec"], "topologySpreadConstraints");
        add(
            constraints,
            zone_limit(pool, replicas.div_ceil(zones.max(1).into())),
        );
    }
    template
}

/// Allows `pods` of the pool in each zone.
///
/// An ordinary constraint compares a zone with the emptiest one, so a zone that is cordoned or down would keep a pod of another zone from
/// its volume. With fewer zones than `minDomains`, the scheduler takes the emptiest one to have no pod, so the skew is a fixed limit.
fn zone_limit(pool: &ShardPool, pods: u32) -> Value {
    let mut limit = constraint(pool, ZONE, "DoNotSchedule");
    limit["maxSkew"] = json!(pods.max(1));
    limit["minDomains"] = json!(MORE_THAN_ALL_ZONES);
    limit
}

fn constraint(pool: &ShardPool, key: &str, unsatisfiable: &str) -> Value {
    json!({
        "maxSkew": 1,
        "topologyKey": key,
        "whenUnsatisfiable": unsatisfiable,
        "labelSelector": { "matchLabels": selector(&pool.name_any()) },
    })
}

fn pod(pool: &ShardPool, settings: &ShardPodSettings) -> Value {
    let mut volumes = vec![json!({ "name": "tmp", "emptyDir": {} })];
    if let Some(secret) = &settings.encryption_keys_secret {
        let secret = json!({ "secretName": secret });
        volumes.push(json!({ "name": "encryption-keys", "secret": secret }));
    }
    if let Some(tls) = &settings.internal_tls {
        volumes.push(tls_volume(tls));
    }

    let ids = ["runAsUser", "runAsGroup", "fsGroup"];
    let mut security = settings.defaults.security_context(&ids);
    security["fsGroupChangePolicy"] = Value::from("OnRootMismatch");
    let mut pod = json!({
        "serviceAccountName": settings.service_account,
        "terminationGracePeriodSeconds": 30,
        "securityContext": security,
        "containers": [container(pool, settings)],
        "volumes": volumes,
    });
    if let Some(bucket) = &settings.bucket {
        add_bucket(&mut pod, bucket);
    }
    pod
}

/// Adds the flags, credentials and CA with which the pod reaches the bucket.
fn add_bucket(pod: &mut Value, bucket: &PodBucketSettings) {
    let container = &mut pod["containers"][0];
    for arg in &bucket.args {
        add(&mut container["args"], json!(arg));
    }
    if let Cloud::Azure {
        account: Some(account),
    } = &bucket.cloud
    {
        let variable = json!({ "name": "AZURE_STORAGE_ACCOUNT_NAME", "value": account });
        add(&mut container["env"], variable);
    }

    if let Some(secret) = &bucket.keys_secret {
        for (name, key) in bucket.cloud.keys() {
            let from = json!({ "secretKeyRef": { "name": secret, "key": key } });
            add(
                &mut container["env"],
                json!({ "name": name, "valueFrom": from }),
            );
        }
    }
    if let Some(SecretEntry { secret, key }) = &bucket.ca {
        let name = "object-store-ca";
        add(
            &mut container["args"],
            json!(format!("--{name}={BUCKET_CA_DIR}/ca.crt")),
        );
        let mount = json!({ "name": name, "mountPath": BUCKET_CA_DIR, "readOnly": true });
        add(&mut container["volumeMounts"], mount);
        let secret = json!({ "secretName": secret, "items": [{ "key": key, "path": "ca.crt" }] });
        add(
            &mut pod["volumes"],
            json!({ "name": name, "secret": secret }),
        );
    }
}

fn tls_volume(tls: &MountedTls) -> Value {
    let name = &tls.secret;
    if tls.mode != InternalTlsMode::Auto {
        return json!({ "name": "internal-tls", "secret": { "secretName": name, "defaultMode": 0o440 } });
    }
    // The `ConfigMap` with the mode is deleted with the release. Without it, a pod requires TLS.
    let sources = json!([{ "secret": { "name": name } }, { "configMap": { "name": name, "optional": true } }]);
    json!({ "name": "internal-tls", "projected": { "sources": sources, "defaultMode": 0o440 } })
}

/// Adds the rules that spread the pods over nodes and zones.
fn spread(pod: &mut Value, pool: &ShardPool) {
    let template = &pool.spec.pods;
    let pods = json!({ "matchLabels": selector(&pool.name_any()) });
    let constraint = |key, unsatisfiable| constraint(pool, key, unsatisfiable);

    let mut constraints = Vec::new();
    match template.topology_spread {
        TopologySpread::Preferred => constraints.push(constraint(NODE, "ScheduleAnyway")),
        TopologySpread::Required => constraints.push(constraint(NODE, "DoNotSchedule")),
        TopologySpread::Disabled => {}
    }

    // A spread constraint allows a second pod as soon as each node has one.
    if template.one_pod_per_node == Some(true) {
        let rules = member(member(pod, "affinity"), "podAntiAffinity");
        let rules = member(rules, "requiredDuringSchedulingIgnoredDuringExecution");
        add(rules, json!({ "topologyKey": NODE, "labelSelector": pods }));
    }
    // Only a preference, because some clusters have no zones.
    if template.required_zones.is_some() || template.topology_spread != TopologySpread::Disabled {
        constraints.push(constraint(ZONE, "ScheduleAnyway"));
    }
    if !constraints.is_empty() {
        pod["topologySpreadConstraints"] = Value::from(constraints);
    }
}

/// A member of an object. The schema does not check the content of `affinity`, so `object` can be anything.
fn member<'a>(object: &'a mut Value, name: &str) -> &'a mut Value {
    if !object.is_object() {
        *object = json!({});
    }
    &mut object[name]
}

fn container(pool: &ShardPool, settings: &ShardPodSettings) -> Value {
    let mut args = vec![
        "shard".to_owned(),
        format!("--listen={}", settings.defaults.listen(settings.port)),
        format!("--admin-listen={}", settings.defaults.listen(9567)),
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
            // glibc keeps freed memory for each thread, so a pod would need more of it on a node with more cores.
            { "name": "MALLOC_ARENA_MAX", "value": "4" },
            // A put allocates many small buffers (`docs/internals/adr/0013-threads-and-memory.md`).
            { "name": "GLIBC_TUNABLES", "value": "glibc.malloc.tcache_count=128:glibc.malloc.hugetlb=1" },
        ],
        "ports": [
            { "name": "shard", "containerPort": settings.port, "protocol": "TCP" },
            { "name": "admin", "containerPort": 9567, "protocol": "TCP" },
        ],
        // Replaying a large write-ahead log takes time. A migration can take longer, and answers `/healthz` meanwhile.
        "startupProbe": { "httpGet": probe("/healthz"), "periodSeconds": 1, "failureThreshold": 300 },
        // A pod becomes ready when it has caught up, and a rollout waits for that.
        "readinessProbe": { "httpGet": probe("/readyz"), "periodSeconds": 1, "failureThreshold": 10 },
        "livenessProbe": { "httpGet": probe("/healthz"), "periodSeconds": 10, "failureThreshold": 6 },
        "resources": resources_or(&pool.spec.pods.resources, settings.defaults.shard_resources.as_ref()),
        "securityContext": {
            "allowPrivilegeEscalation": false,
            "readOnlyRootFilesystem": true,
            "capabilities": { "drop": ["ALL"] },
        },
        "volumeMounts": mounts,
    })
}
