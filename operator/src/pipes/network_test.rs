//! Keeps the pods and policies that `tests/chart/test_network.py` evaluates equal to those that the operator builds.

use anabranch_crds::{Pipe, ShardPool, ShardPoolSpec};
use serde_json::{Value, json};

use super::function;
use crate::installations::Settings;
use crate::resources::{network_policy, stateful_set};

/// Cargo runs the tests in the directory of the crate.
const FILE: &str = "../tests/chart/operator-network.json";

/// The labels and ports of a workload's pods.
fn pod(workload: &Value) -> Value {
    let template = &workload["spec"]["template"];
    let lists = ["initContainers", "containers"].map(|it| template["spec"][it].as_array());
    let containers = lists.into_iter().flatten().flatten();
    let ports: Vec<&Value> = containers
        .filter_map(|it| it["ports"].as_array())
        .flatten()
        .collect();
    json!({ "labels": template["metadata"]["labels"], "ports": ports })
}

fn built(case: &Value) -> Value {
    let mut data = case["settings"].clone();
    data["shard-image"] = json!("it");
    let data = serde_json::from_value(data).expect("texts");
    let settings = Settings::from_config_map(&data).expect("settings");
    let operator = case["operatorNamespace"].as_str().expect("a namespace");
    let settings = settings.shard_pods("kinesis", operator);
    let pool = ShardPool::new("shared", ShardPoolSpec::default());
    let spec = json!({ "stream": "payments", "to": { "function": { "image": "it" } } });
    let pipe = Pipe::new("score", serde_json::from_value(spec).expect("a spec"));
    let target = pipe.spec.function().expect("a function");
    json!({
        "pods": {
            "shard": pod(&stateful_set(&pool, &settings, 1, "1Gi")),
            "function": pod(&function::deployment(&pipe, target, &settings)),
        },
        "policies": [network_policy(&pool, &settings)["spec"], function::network_policy(&pipe)["spec"]],
    })
}

#[test]
fn the_chart_tests_know_the_pods_and_policies_of_the_operator() {
    let text = std::fs::read_to_string(FILE).expect("the file");
    let recorded: Vec<Value> = serde_json::from_str(&text).expect("JSON");
    let mut current = recorded.clone();
    for case in &mut current {
        case["built"] = built(case);
    }
    if std::env::var_os("UPDATE_GOLDEN").is_some() {
        let text = serde_json::to_string_pretty(&current).expect("JSON");
        std::fs::write(FILE, text + "\n").expect("written");
    } else {
        assert_eq!(current, recorded, "run this test with UPDATE_GOLDEN=1");
    }
}
