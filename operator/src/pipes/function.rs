//! Builds the Kubernetes objects that run the user-supplied function of a pipe. It does no I/O.
//!
//! A sidecar from Anabranch's own image passes the events to the function. It serves the Runtime API of AWS Lambda on
//! 127.0.0.1, and the Invoke API to the workers.

use anabranch_crds::desired_pipe::function_object_name;
use anabranch_crds::pipe::FunctionTarget;
use anabranch_crds::{Pipe, labels};
use kube::ResourceExt as _;
use serde_json::{Value, json};

use crate::resources::{ShardPodSettings, customize, object_labels, resources_or};

/// Port of the sidecar for workers and probes.
const INVOKE_PORT: u16 = 9002;
/// The sidecar's container.
pub(super) const SIDECAR: &str = "runtime-api";
/// The function's container.
pub(super) const FUNCTION: &str = "function";
/// The chart's `ConfigMap` with `AWS_DEFAULT_REGION`.
const DEFAULTS: &str = "anabranch-function-defaults";
/// How long a pod may take to stop after the call that it is processing.
const STOP_SECONDS: u64 = 10;

fn selector(pipe: &str) -> Value {
    json!({
        "app.kubernetes.io/name": "anabranch",
        "app.kubernetes.io/component": "function",
        labels::PIPE: pipe,
    })
}

fn metadata(pipe: &Pipe) -> Value {
    let template = pipe.spec.function().map(|it| &*it.pod_template);
    json!({
        "name": function_object_name(&pipe.name_any()),
        "labels": object_labels(selector(&pipe.name_any()), template),
        "ownerReferences": [kube::Resource::controller_owner_ref(pipe, &())],
    })
}

/// The pods of the function. A changed image replaces them one by one, without a gap.
pub fn deployment(pipe: &Pipe, function: &FunctionTarget, settings: &ShardPodSettings) -> Value {
    let name = pipe.name_any();
    let scale = function.scale;
    let replicas = pipe
        .status
        .as_ref()
        .and_then(|status| status.function_replicas)
        .unwrap_or(scale.min)
        .clamp(scale.min, scale.max);
    let sidecars: Vec<Value> = match function.port {
        Some(_) => Vec::new(),
        None => vec![sidecar(&name, function, settings)],
    };
    let template = json!({
        "metadata": { "labels": selector(&name) },
        "spec": {
            "automountServiceAccountToken": false,
            "terminationGracePeriodSeconds": function.call_timeout().as_secs() + STOP_SECONDS,
            // As in AWS Lambda, the user is not root, and can write only to `/tmp`.
            "securityContext": settings.defaults.security_context(&["runAsUser", "runAsGroup"]),
            "initContainers": sidecars,
            "containers": [container(&name, function, settings)],
            "volumes": [{ "name": "tmp", "emptyDir": {} }],
        },
    });
    json!({
        "apiVersion": "apps/v1",
        "kind": "Deployment",
        "metadata": metadata(pipe),
        "spec": {
            "replicas": replicas,
            "strategy": { "type": "RollingUpdate", "rollingUpdate": { "maxSurge": 1, "maxUnavailable": 0 } },
            "selector": { "matchLabels": selector(&name) },
            "template": customize(template, &function.pod_template, settings),
        },
    })
}

/// The container that serves the Runtime API of AWS Lambda to the function.
fn sidecar(pipe: &str, function: &FunctionTarget, settings: &ShardPodSettings) -> Value {
    let probe = |path: &str| json!({ "path": path, "port": INVOKE_PORT });
    let mut args = vec![
        "function".to_owned(),
        format!("--name={pipe}"),
        format!("--timeout={}ms", function.call_timeout().as_millis()),
    ];
    if settings.defaults.pod_listen_address.is_some() {
        args.push(format!(
            "--listen={}",
            settings.defaults.listen(INVOKE_PORT)
        ));
    }
    let resources = settings.defaults.sidecar_resources.as_ref().map_or_else(
        || json!({ "requests": { "cpu": "10m", "memory": "16Mi" }, "limits": { "memory": "128Mi" } }),
        |configured| json!(configured),
    );

    json!({
        "name": SIDECAR,
        "image": settings.image,
        "imagePullPolicy": settings.image_pull_policy,
        // With this policy, an init container keeps running beside the others.
        "restartPolicy": "Always",
        "args": args,
        // Not flags: the namespace can have an older image, which would reject them.
        "env": [
            { "name": "ANABRANCH_LOG_FORMAT", "value": settings.log_format.to_string() },
            { "name": "ANABRANCH_ACCOUNT_ID", "value": settings.account_id },
            { "name": "ANABRANCH_REGION", "value": settings.region },
        ],
        "ports": [{ "name": "invoke", "containerPort": INVOKE_PORT, "protocol": "TCP" }],
        // The function starts after this, so that it finds the Runtime API.
        "startupProbe": { "httpGet": probe("/healthz"), "periodSeconds": 1, "failureThreshold": 60 },
        // The pod receives events after the function has asked for one.
        "readinessProbe": { "httpGet": probe("/readyz"), "periodSeconds": 1, "failureThreshold": 1 },
        "resources": resources,
        "securityContext": container_security(),
    })
}

/// The container of the function.
fn container(pipe: &str, function: &FunctionTarget, settings: &ShardPodSettings) -> Value {
    let mut container = json!({
        "name": FUNCTION,
        "image": function.image,
        "resources": resources_or(&function.resources, settings.defaults.function_resources.as_ref()),
        "securityContext": container_security(),
        "volumeMounts": [{ "name": "tmp", "mountPath": "/tmp" }],
    });
    for (field, words) in [("command", &function.command), ("args", &function.args)] {
        if !words.is_empty() {
            container[field] = json!(words);
        }
    }

    let memory = json!({ "resource": "limits.memory", "divisor": "1Mi" });
    let mut env = vec![
        json!({ "name": "AWS_REGION", "value": settings.region }),
        json!({ "name": "AWS_LAMBDA_FUNCTION_NAME", "value": pipe }),
        json!({ "name": "AWS_LAMBDA_INITIALIZATION_TYPE", "value": "on-demand" }),
        json!({ "name": "AWS_LAMBDA_FUNCTION_VERSION", "value": "$LATEST" }),
        // The runtime clients for Rust and Node.js do not start without these.
        json!({ "name": "AWS_LAMBDA_FUNCTION_MEMORY_SIZE", "valueFrom": { "resourceFieldRef": memory } }),
        json!({ "name": "AWS_LAMBDA_LOG_GROUP_NAME", "value": format!("/aws/lambda/{pipe}") }),
        json!({ "name": "AWS_LAMBDA_LOG_STREAM_NAME", "value": "$LATEST" }),
    ];
    if function.env_from.is_empty() {
        env.push(json!({ "name": "AWS_DEFAULT_REGION", "value": settings.region }));
    } else {
        // `env` would hide a region in one of these objects. Of several objects, the last one wins.
        let defaults = json!({ "configMapRef": { "name": DEFAULTS, "optional": true } });
        let own = function.env_from.iter().map(|source| json!(source));
        container["envFrom"] = std::iter::once(defaults).chain(own).collect();
    }

    if let Some(port) = function.port {
        container["ports"] = json!([{ "name": "invoke", "containerPort": port }]);
        container["readinessProbe"] = json!({ "tcpSocket": { "port": port }, "periodSeconds": 1 });
    } else {
        env.push(json!({ "name": "AWS_LAMBDA_RUNTIME_API", "value": "127.0.0.1:9001" }));
        // Fails while the function hangs in a call that has timed out.
        container["livenessProbe"] = json!({
            "httpGet": { "path": "/healthz", "port": INVOKE_PORT },
            "periodSeconds": 1,
            // One failure restarts the function, so a busy node must not cause it.
            "timeoutSeconds": 10,
            "failureThreshold": 1,
            "terminationGracePeriodSeconds": 1,
        });
        let drain = json!({ "path": "/drain", "port": INVOKE_PORT });
        container["lifecycle"] = json!({ "preStop": { "httpGet": drain } });
    }

    // Server-side apply rejects a name that is there twice.
    env.retain(|default| {
        !function
            .env
            .iter()
            .any(|own| own["name"] == default["name"])
    });
    env.extend(function.env.iter().cloned());
    container["env"] = Value::from(env);
    container
}

fn container_security() -> Value {
    json!({
        "allowPrivilegeEscalation": false,
        "readOnlyRootFilesystem": true,
        "capabilities": { "drop": ["ALL"] },
    })
}

/// The Service that workers call.
pub fn service(pipe: &Pipe) -> Value {
    json!({
        "apiVersion": "v1",
        "kind": "Service",
        "metadata": metadata(pipe),
        "spec": {
            "selector": selector(&pipe.name_any()),
            "ports": [{ "name": "invoke", "port": 80, "targetPort": "invoke", "protocol": "TCP" }],
        },
    })
}

/// Allows only workers to call the function. What the function itself connects to is not limited.
pub fn network_policy(pipe: &Pipe) -> Value {
    // Not every network plugin finds the name of a sidecar's port. The name covers old pods while the port changes.
    let port = pipe
        .spec
        .function()
        .and_then(|function| function.port)
        .unwrap_or(INVOKE_PORT);
    let worker = json!({
        "app.kubernetes.io/part-of": "anabranch",
        "app.kubernetes.io/component": "worker",
    });
    json!({
        "apiVersion": "networking.k8s.io/v1",
        "kind": "NetworkPolicy",
        "metadata": metadata(pipe),
        "spec": {
            "podSelector": { "matchLabels": selector(&pipe.name_any()) },
            "policyTypes": ["Ingress"],
            "ingress": [{
                "from": [{ "podSelector": { "matchLabels": worker } }],
                "ports": [{ "port": "invoke", "protocol": "TCP" }, { "port": port, "protocol": "TCP" }],
            }],
        },
    })
}

#[cfg(test)]
mod tests {
    use anabranch_process::LogFormat;
    use k8s_openapi::api::apps::v1::Deployment;

    use super::*;
    use crate::resources::PodDefaults;

    fn deployment_of(function: &Value, replicas: Option<u32>) -> Deployment {
        let pipe: Pipe = serde_json::from_value(json!({
            "apiVersion": "anabranch.dev/v1alpha1",
            "kind": "Pipe",
            "metadata": { "name": "score", "uid": "1" },
            "spec": { "stream": "payments", "to": { "function": function } },
            "status": { "functionReplicas": replicas },
        }))
        .expect("a pipe");
        let settings = ShardPodSettings {
            image: "anabranch:1".to_owned(),
            image_pull_policy: "Never".to_owned(),
            image_pull_secrets: Vec::new(),
            network_policies: true,
            service_account: String::new(),
            port: 4569,
            namespace: "streams".to_owned(),
            operator_namespace: "streams".to_owned(),
            account_id: "000000000000".to_owned(),
            region: "eu-central-1".to_owned(),
            encryption_keys_secret: None,
            log_format: LogFormat::Json,
            internal_tls: None,
            bucket: None,
            defaults: PodDefaults {
                pod_labels: serde_json::from_value(
                    json!({ "app.kubernetes.io/part-of": "anabranch", "team": "all" }),
                )
                .ok(),
                ..PodDefaults::default()
            },
            args: Vec::new(),
        };
        let function = pipe.spec.to.function.as_ref().expect("a function");
        let deployment = deployment(&pipe, function, &settings);
        serde_json::from_value(deployment).expect("a Deployment")
    }

    #[test]
    fn the_number_of_pods_is_that_of_the_status_within_the_limits() {
        let function = json!({ "image": "f", "scale": { "min": 2, "max": 4 } });
        for (wanted, expected) in [(None, 2), (Some(0), 2), (Some(3), 3), (Some(9), 4)] {
            let spec = deployment_of(&function, wanted).spec;
            assert_eq!(spec.replicas, Some(expected));
        }
    }

    #[test]
    fn a_function_has_the_settings_of_its_template_but_no_access_to_shard_pods() {
        let function = json!({
            "image": "f",
            "resources": { "limits": { "nvidia.com/gpu": 1 } },
            "envFrom": [{ "secretRef": { "name": "database" } }],
            "podTemplate": {
                "labels": { "app.kubernetes.io/component": "worker" },
                "serviceAccountName": "score",
                "volumes": [{ "name": "id", "serviceAccountToken": { "audience": "sts" } }],
                "volumeMounts": [{ "name": "id", "mountPath": "/id" }],
            },
        });
        let template = json!(deployment_of(&function, None).spec.template);
        let mut labels = selector("score");
        labels["team"] = json!("all");
        assert_eq!(template["metadata"]["labels"], labels);
        let pod = &template["spec"];
        let container = &template["spec"]["containers"][0];
        assert_eq!(pod["serviceAccountName"], "score");
        assert_eq!(pod["automountServiceAccountToken"], false);
        let token = &pod["volumes"][1]["projected"]["sources"][0]["serviceAccountToken"];
        assert_eq!(*token, json!({ "audience": "sts", "path": "token" }));
        assert_eq!(
            container["volumeMounts"][1]["name"],
            pod["volumes"][1]["name"]
        );
        let defaults = json!({ "configMapRef": { "name": DEFAULTS, "optional": true } });
        assert_eq!(
            container["envFrom"],
            json!([defaults, function["envFrom"][0]])
        );
        assert_eq!(container["resources"]["limits"]["nvidia.com/gpu"], "1");
    }

    #[test]
    fn a_function_has_the_region_of_the_installation_unless_it_sets_one() {
        for (more, expected) in [
            (json!({}), vec!["eu-central-1"]),
            (
                json!({ "env": [{ "name": "AWS_DEFAULT_REGION", "value": "own" }] }),
                vec!["own"],
            ),
            (
                json!({ "envFrom": [{ "secretRef": { "name": "aws" } }] }),
                vec![],
            ),
        ] {
            let pod = deployment_of(&more, None)
                .spec
                .template
                .spec
                .expect("a pod");
            let env = pod.containers[0].env.iter().flatten();
            let regions = env.filter(|it| it.name == "AWS_DEFAULT_REGION");
            let regions: Vec<_> = regions.filter_map(|it| it.value.as_deref()).collect();
            assert_eq!(regions, expected, "{more}");
        }
    }

    #[test]
    fn a_function_has_a_sidecar_unless_it_takes_events_over_http() {
        for (function, sidecars) in [
            (json!({ "image": "f" }), 1),
            (json!({ "image": "f", "port": 8080 }), 0),
        ] {
            let spec = deployment_of(&function, None).spec;
            let pod = spec.template.spec.expect("a pod");
            assert_eq!(pod.init_containers.map(|all| all.len()), Some(sidecars));
            let env = pod.containers[0].env.iter().flatten();
            let mut env = env.map(|variable| variable.name.as_str());
            let has_runtime_api = env.any(|name| name == "AWS_LAMBDA_RUNTIME_API");
            assert_eq!(has_runtime_api, sidecars == 1);
        }
    }
}
