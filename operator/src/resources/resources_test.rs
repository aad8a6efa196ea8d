//! The builders' output matches the Kubernetes API types.

use anabranch_crds::{ShardPool, ShardPoolSpec};
use anabranch_net::InternalTlsMode;
use anabranch_process::LogFormat;
use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::Service;
use k8s_openapi::api::networking::v1::NetworkPolicy;
use k8s_openapi::api::policy::v1::PodDisruptionBudget;

use super::*;
use crate::installations::Settings;

fn pool() -> ShardPool {
    let mut pool = ShardPool::new("clicks", ShardPoolSpec::default());
    pool.metadata.uid = Some("1".to_owned());
    pool
}

fn pods() -> ShardPodSettings {
    ShardPodSettings {
        image: "localhost/anabranch:1".to_owned(),
        image_pull_policy: "Never".to_owned(),
        image_pull_secrets: vec!["registry".to_owned()],
        network_policies: true,
        service_account: "anabranch-shard".to_owned(),
        port: 4569,
        namespace: "streams".to_owned(),
        operator_namespace: "streams".to_owned(),
        account_id: "000000000000".to_owned(),
        region: "us-east-1".to_owned(),
        encryption_keys_secret: Some("keys".to_owned()),
        log_format: LogFormat::Json,
        internal_tls: None,
        bucket: None,
        defaults: PodDefaults::default(),
        args: vec!["--no-limits".to_owned()],
    }
}

fn set_of(pool: &ShardPool) -> StatefulSet {
    serde_json::from_value(stateful_set(pool, &pods(), 3, "20Gi")).expect("a StatefulSet")
}

#[test]
fn every_object_is_named_after_the_pool_and_owned_by_it() {
    let pool = pool();
    let service: Service = serde_json::from_value(service(&pool, 4569)).expect("a Service");
    let budget: PodDisruptionBudget =
        serde_json::from_value(pod_disruption_budget(&pool, Evictions::OneAtATime, None))
            .expect("a budget");
    let policy: NetworkPolicy =
        serde_json::from_value(network_policy(&pool, &pods())).expect("a policy");
    for metadata in [
        service.metadata,
        budget.metadata,
        policy.metadata,
        set_of(&pool).metadata,
    ] {
        assert_eq!(metadata.name.as_deref(), Some("clicks-shards"));
        let owners = metadata.owner_references.expect("an owner");
        assert_eq!(
            (owners[0].kind.as_str(), owners[0].name.as_str()),
            ("ShardPool", "clicks")
        );
    }
}

#[test]
fn neither_an_unready_pod_nor_a_disabled_budget_lets_an_eviction_destroy_a_volume() {
    let mut pool = pool();
    pool.spec.disruption_budget = Some(anabranch_crds::shard_pool::DisruptionBudget::Disabled);
    let spec = |evictions| pod_disruption_budget(&pool, evictions, None)["spec"].take();
    assert_eq!(spec(Evictions::OnlyUnready)["maxUnavailable"], "100%");
    let forbidden = spec(Evictions::Forbidden);
    assert_eq!(forbidden["maxUnavailable"], 0);
    assert_eq!(forbidden["unhealthyPodEvictionPolicy"], "IfHealthyBudget");
}

#[test]
fn no_pod_is_evicted_while_a_shard_misses_a_replica() {
    for (evictions, allowed) in [(Evictions::OneAtATime, 1), (Evictions::OnlyUnready, 0)] {
        let budget = pod_disruption_budget(&pool(), evictions, None);
        assert_eq!(budget["spec"]["maxUnavailable"], allowed);
        let of_some = pod_disruption_budget(&pool(), evictions, Some(&["p-0", "p-1", "p-3"]));
        assert_eq!(of_some["spec"]["minAvailable"], 3 - allowed);
        assert!(of_some["spec"]["maxUnavailable"].is_null());
    }
}

#[test]
fn pods_are_restricted_and_retain_their_volumes() {
    let spec = set_of(&pool()).spec;
    assert_eq!(spec.replicas, Some(3));
    let policy = spec
        .persistent_volume_claim_retention_policy
        .expect("a policy");
    assert_eq!(policy.when_deleted.as_deref(), Some("Retain"));
    let pod = spec.template.spec.expect("a pod");
    let of_pod = pod.security_context.expect("a context");
    assert_eq!(of_pod.run_as_non_root, Some(true));
    let container = &pod.containers[0];
    let of_container = container.security_context.as_ref().expect("a context");
    assert_eq!(of_container.read_only_root_filesystem, Some(true));
    assert_eq!(of_container.allow_privilege_escalation, Some(false));
    let pull_secrets = pod.image_pull_secrets.expect("secrets");
    assert_eq!(pull_secrets[0].name, "registry");
    let args = container.args.as_ref().expect("args");
    for expected in ["shard", "--pod-name=$(POD_NAME)", "--no-limits"] {
        assert!(args.iter().any(|arg| arg == expected), "{expected}");
    }
    let mut env = container.env.iter().flatten();
    let format = env.find(|variable| variable.name == "ANABRANCH_LOG_FORMAT");
    assert_eq!(format.and_then(|it| it.value.as_deref()), Some("json"));
}

/// The pod template of a pool with this spec, in an installation with these settings.
fn template_of(spec: Value, settings: &[(&str, &str)]) -> Value {
    let mut pool = pool();
    pool.spec = serde_json::from_value(spec).expect("a spec");
    let settings = settings.iter().chain(&[("shard-image", "it")]);
    let settings = settings.map(|(name, value)| ((*name).to_owned(), (*value).to_owned()));
    let settings = Settings::from_config_map(&settings.collect()).expect("settings");
    let set = stateful_set(&pool, &settings.shard_pods("a", "a"), 3, "1Gi");
    let set: StatefulSet = serde_json::from_value(set).expect("a StatefulSet");
    json!(set.spec.template)
}

#[test]
fn the_topology_spread_follows_the_template() {
    for (spec, expected) in [
        (json!({}), "hostname ScheduleAnyway, zone ScheduleAnyway"),
        (
            json!({ "topologySpread": "Required" }),
            "hostname DoNotSchedule, zone ScheduleAnyway",
        ),
        (json!({ "topologySpread": "Disabled" }), ""),
        (
            json!({ "requiredZones": 3 }),
            "hostname ScheduleAnyway, zone ScheduleAnyway, zone DoNotSchedule 1",
        ),
        (
            json!({ "topologySpread": "Disabled", "requiredZones": 2 }),
            "zone ScheduleAnyway, zone DoNotSchedule 2",
        ),
    ] {
        let template = template_of(spec, &[]);
        assert_eq!(template["spec"]["affinity"], Value::Null);
        let constraints = template["spec"]["topologySpreadConstraints"].as_array();
        let found = constraints.into_iter().flatten().map(|it| {
            let key = it["topologyKey"].as_str().and_then(|it| it.split_once('/'));
            let action = it["whenUnsatisfiable"].as_str().expect("an action");
            let words = [key.expect("a label").1, action].map(str::to_owned);
            let limit = it.get("minDomains").map(|_| it["maxSkew"].to_string());
            words.into_iter().chain(limit).collect::<Vec<_>>().join(" ")
        });
        assert_eq!(found.collect::<Vec<_>>().join(", "), expected);
    }
}

#[test]
fn the_limit_of_a_zone_grows_with_the_pool_and_changes_no_checksum() {
    let template = |image: &str, replicas| {
        let mut pool = pool();
        pool.spec = serde_json::from_value(json!({ "requiredZones": 3 })).expect("a spec");
        let settings = [("shard-image".to_owned(), image.to_owned())];
        let settings = Settings::from_config_map(&settings.into()).expect("settings");
        stateful_set(&pool, &settings.shard_pods("a", "a"), replicas, "1Gi")["spec"]["template"]
            .take()
    };
    let limit = |replicas| {
        template("it", replicas)["spec"]["topologySpreadConstraints"][2]["maxSkew"].take()
    };
    assert_eq!([3, 4, 6, 9].map(limit), [1, 2, 2, 3]);
    assert_eq!(template("it", 3)["metadata"], template("it", 9)["metadata"]);
    assert_ne!(
        template("it", 3)["metadata"],
        template("new", 3)["metadata"]
    );
}

#[test]
fn one_pod_per_node_is_added_to_any_affinity() {
    const REQUIRED: &str = "requiredDuringSchedulingIgnoredDuringExecution";
    let own = json!({ "topologyKey": "rack" });
    let one_per_node = json!({
        "topologyKey": "kubernetes.io/hostname",
        "labelSelector": { "matchLabels": selector("clicks") },
    });
    for (affinity, expected) in [
        (Value::Null, json!([one_per_node])),
        (json!({ "podAntiAffinity": "none" }), json!([one_per_node])),
        (
            json!({ "podAntiAffinity": { REQUIRED: [own] } }),
            json!([own, one_per_node]),
        ),
    ] {
        let template = template_of(json!({ "onePodPerNode": true, "affinity": affinity }), &[]);
        assert_eq!(
            template["spec"]["affinity"]["podAntiAffinity"][REQUIRED],
            expected
        );
    }
}

#[test]
fn a_field_of_the_template_replaces_the_default_of_the_installation() {
    let spec = json!({ "nodeSelector": { "disk": "fast" }, "annotations": { "owner": "bob" } });
    let scheduling = r#"{"nodeSelector":{"team":"shop"},"priorityClassName":"high"}"#;
    let common = r#"{"owner":"ann","site":"east"}"#;
    let template = template_of(
        spec,
        &[("pod-scheduling", scheduling), ("pod-annotations", common)],
    );
    assert_eq!(template["spec"]["nodeSelector"], json!({ "disk": "fast" }));
    assert_eq!(template["spec"]["priorityClassName"], "high");
    assert_eq!(template["metadata"]["annotations"]["owner"], "bob");
    assert_eq!(template["metadata"]["annotations"]["site"], "east");
}

#[test]
fn no_empty_directory_keeps_the_cluster_autoscaler_from_removing_a_node() {
    const KEY: &str = "cluster-autoscaler.kubernetes.io/safe-to-evict-local-volumes";
    let volumes =
        json!([{ "name": "a", "emptyDir": {} }, { "name": "b", "configMap": { "name": "b" } }]);
    for (spec, expected) in [
        (json!({ "volumes": volumes }), "tmp,extra-a"),
        (json!({ "annotations": { KEY: "own" } }), "own"),
    ] {
        assert_eq!(
            template_of(spec, &[])["metadata"]["annotations"][KEY],
            expected
        );
    }
}

#[test]
fn labels_do_not_change_the_immutable_fields_of_the_set() {
    let mut labelled = pool();
    labelled.spec.pods.settings.labels = [("team".to_owned(), "shop".to_owned())].into();
    let before = set_of(&pool()).spec;
    let after = set_of(&labelled);
    assert_eq!(after.labels()["team"], "shop");
    assert_eq!(after.spec.selector, before.selector);
    assert_eq!(
        after.spec.volume_claim_templates,
        before.volume_claim_templates
    );
}

#[test]
fn a_template_adds_to_the_installation_and_replaces_nothing_of_the_operator() {
    let spec = json!({
        "labels": { "team": "shop", "anabranch.dev/pool": "other" },
        "annotations": { "prometheus.io/scrape": "false" },
        "serviceAccountName": "own",
        "imagePullSecrets": [{ "name": "one" }, { "name": "two" }],
        "volumes": [{ "name": "data", "configMap": { "name": "ca" } }],
        "volumeMounts": [{ "name": "data", "mountPath": "/mnt/ca" }],
    });
    let common = ("pod-labels", r#"{"team":"all","site":"a,b=c"}"#);
    let template = template_of(spec, &[common, ("image-pull-secrets", "one")]);
    let mut labels = pod_labels("clicks");
    labels["team"] = json!("shop");
    labels["site"] = json!("a,b=c");
    assert_eq!(template["metadata"]["labels"], labels);
    assert_eq!(
        template["metadata"]["annotations"]["prometheus.io/scrape"],
        "false"
    );
    let pod = &template["spec"];
    assert_eq!(pod["serviceAccountName"], "own");
    assert_eq!(
        pod["imagePullSecrets"],
        json!([{ "name": "one" }, { "name": "two" }])
    );
    assert_eq!(
        pod["volumes"][1],
        json!({ "name": "extra-data", "configMap": { "name": "ca" } })
    );
    let mount = &pod["containers"][0]["volumeMounts"][2];
    assert_eq!(
        *mount,
        json!({ "name": "extra-data", "mountPath": "/mnt/ca" })
    );
}

#[test]
fn the_installation_chooses_the_user() {
    for (settings, expected) in [
        (&[][..], json!(65532)),
        (&[("pod-user", "1000")][..], json!(1000)),
        (&[("pod-user", "platform")][..], Value::Null),
    ] {
        let context = &template_of(json!({}), settings)["spec"]["securityContext"];
        assert_eq!(context["runAsNonRoot"], true);
        for field in ["runAsUser", "runAsGroup", "fsGroup"] {
            assert_eq!(context[field], expected, "{field}");
        }
    }
}

#[test]
fn the_installation_chooses_the_listen_address() {
    for (settings, host) in [
        (&[][..], "0.0.0.0"),
        (&[("pod-listen-address", "::")][..], "[::]"),
    ] {
        let args = &template_of(json!({}), settings)["spec"]["containers"][0]["args"];
        assert_eq!(args[1], format!("--listen={host}:4569"));
        assert_eq!(args[2], format!("--admin-listen={host}:9567"));
    }
}

#[test]
fn default_resources_apply_only_to_a_template_without_any() {
    let default = [("shard-resources", r#"{"requests":{"cpu":0.5}}"#)];
    for (own, expected) in [
        (json!({}), json!({ "requests": { "cpu": "0.5" } })),
        (
            json!({ "limits": { "cpu": 2 } }),
            json!({ "limits": { "cpu": "2" } }),
        ),
    ] {
        let template = template_of(json!({ "resources": own }), &default);
        assert_eq!(template["spec"]["containers"][0]["resources"], expected);
    }
}

#[test]
fn tls_between_pods_mounts_the_certificates() {
    let plain = set_of(&pool());
    let plain = serde_json::to_string(&plain).expect("JSON");
    assert!(!plain.contains("internal-tls"), "{plain}");

    let mut pods = pods();
    pods.internal_tls = Some(MountedTls {
        secret: "between-pods".to_owned(),
        mode: InternalTlsMode::Permissive,
        name: "shard.anabranch".to_owned(),
    });
    let set = stateful_set(&pool(), &pods, 1, "1Gi");
    let set: StatefulSet = serde_json::from_value(set).expect("a StatefulSet");
    let pod = set.spec.template.spec.expect("a pod");
    let volumes = pod.volumes.expect("volumes");
    let secret = volumes.iter().find(|it| it.name == "internal-tls");
    let secret = secret.and_then(|it| it.secret.as_ref()).expect("a Secret");
    assert_eq!(secret.secret_name.as_deref(), Some("between-pods"));
    let args = &pod.containers[0].args;
    let mounts = &pod.containers[0].volume_mounts;
    let mounted = mounts.iter().flatten();
    let mounted = mounted.filter(|it| it.name == "internal-tls");
    let mounted: Vec<_> = mounted.map(|it| it.mount_path.as_str()).collect();
    assert_eq!(mounted, ["/etc/anabranch/internal-tls"]);
    for expected in [
        "--internal-tls-dir=/etc/anabranch/internal-tls",
        "--internal-tls-mode=permissive",
        "--internal-tls-name=shard.anabranch",
    ] {
        let args = args.as_ref().expect("args");
        assert!(args.iter().any(|arg| arg == expected), "{expected}");
    }
}

#[test]
fn only_the_operator_of_another_namespace_has_access() {
    let policy = |pods: &ShardPodSettings| -> NetworkPolicy {
        serde_json::from_value(network_policy(&pool(), pods)).expect("a policy")
    };
    let records = |policy: NetworkPolicy| {
        let rules = policy.spec.and_then(|spec| spec.ingress);
        let first = rules.and_then(|rules| rules.into_iter().next());
        first.and_then(|rule| rule.from).expect("peers")
    };
    assert_eq!(records(policy(&pods())).len(), 1);
    let mut pods = pods();
    pods.operator_namespace = "anabranch-system".to_owned();
    let from = records(policy(&pods));
    let [_, operator] = &from[..] else {
        panic!("{from:?}");
    };
    let labels = |selector: &Option<_>| -> Vec<String> {
        let selector: &k8s_openapi::apimachinery::pkg::apis::meta::v1::LabelSelector =
            selector.as_ref().expect("a selector");
        let labels = selector.match_labels.iter().flatten();
        labels
            .map(|(name, value)| format!("{name}={value}"))
            .collect()
    };
    let namespace = labels(&operator.namespace_selector);
    assert_eq!(namespace, ["kubernetes.io/metadata.name=anabranch-system"]);
    let component = "app.kubernetes.io/component=operator".to_owned();
    assert!(labels(&operator.pod_selector).contains(&component));
}

#[test]
fn a_pod_has_the_keys_of_its_cloud_or_asks_for_a_token() {
    let azure = Cloud::Azure {
        account: Some("shop".to_owned()),
    };
    let cases = [
        (Cloud::S3, None, "", false),
        (Cloud::Google, Some("b"), "serviceAccountKey", false),
        (azure.clone(), Some("b"), "shop accountKey", false),
        (azure, None, "shop", true),
    ];
    for (cloud, secret, expected, has_label) in cases {
        let mut pods = pods();
        pods.bucket = Some(PodBucketSettings {
            args: Vec::new(),
            cloud,
            keys_secret: secret.map(str::to_owned),
            ca: None,
        });
        let template = &stateful_set(&pool(), &pods, 3, "20Gi")["spec"]["template"];
        let variables = template["spec"]["containers"][0]["env"].as_array();
        let of_bucket = variables.expect("variables").iter().filter_map(|it| {
            let is_account = it["name"] == "AZURE_STORAGE_ACCOUNT_NAME";
            let key = it["valueFrom"]["secretKeyRef"]["key"].as_str();
            key.or(it["value"].as_str().filter(|_| is_account))
        });
        assert_eq!(of_bucket.collect::<Vec<_>>().join(" "), expected);
        let label = &template["metadata"]["labels"]["azure.workload.identity/use"];
        assert_eq!(label == "true", has_label);
    }
}
