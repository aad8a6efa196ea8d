//! Tests what a gateway writes for a manifest, and what it knows about the objects of others.

use anabranch_catalog::StatusSource as _;
use anabranch_catalog::manifests::Documents;
use anabranch_catalog::manifests::api::{Kind as ManifestKind, ObjectName};
use anabranch_domain::Timestamp;

use super::*;

/// A gateway that knows the active stream `clicks`, which has two shards.
async fn gateway(server: &Server, metadata: &Value) -> OperatorCatalog {
    create_data_stream(server, metadata);
    initialized(server).await;
    for (path, phase) in [
        (format!("{STREAMS}/clicks"), "Active"),
        (format!("{SHARDS}/clicks-0"), "Open"),
        (format!("{SHARDS}/clicks-1"), "Open"),
    ] {
        let status = json!({ "status": { "phase": phase } });
        server.handle(&Method::PATCH, &path, status);
    }
    let gateway = catalog(server, Role::Gateway);
    list(&gateway, server);
    gateway
}

fn manifest(name: &str, spec: &Value) -> Value {
    json!({ "apiVersion": "anabranch.dev/v1alpha1", "kind": "DataStream", "metadata": { "name": name }, "spec": spec })
}

/// Commits the changes of a manifest, and returns their number.
async fn apply(gateway: &OperatorCatalog, manifest: &Value) -> usize {
    let reader = gateway.reader();
    let documents = Documents::parse(std::slice::from_ref(manifest), reader).expect("valid");
    let document = &documents.resources[0];
    let origin = reader.origin(&document.name);
    let changes = document
        .changes(
            &SystemEntropy::new(),
            &reader.snapshot(),
            &origin,
            Timestamp::EPOCH,
        )
        .expect("planned");
    let count = changes.len();
    for change in changes {
        reader.commit(change).await.expect("committed");
    }
    count
}

#[tokio::test]
async fn autoscaling_and_its_pause_are_written_to_the_object_and_removed_again() {
    let server = Server::default();
    let gateway = gateway(&server, &json!({ "annotations": { "team": "shop" } })).await;
    let path = format!("{STREAMS}/clicks");
    let mut scaled = manifest(
        "clicks",
        &json!({ "autoscaling": { "minShards": 4, "maxShards": 8 } }),
    );
    scaled["metadata"]["annotations"] = json!({ labels::AUTOSCALING_PAUSED: "true" });
    assert_eq!(apply(&gateway, &scaled).await, 1);
    let object = server.object(&path);
    assert_eq!(object["spec"]["autoscaling"]["maxShards"], 8);
    assert_eq!(object["spec"]["shards"], Value::Null, "2 is out of bounds");
    assert_eq!(
        object["metadata"]["annotations"][labels::AUTOSCALING_PAUSED],
        "true"
    );
    assert_eq!(apply(&gateway, &scaled).await, 0);

    assert_eq!(apply(&gateway, &manifest("clicks", &json!({}))).await, 1);
    let plain = server.object(&path);
    assert_eq!(plain["spec"]["autoscaling"], Value::Null);
    assert_eq!(plain["metadata"]["annotations"], json!({ "team": "shop" }));
}

#[tokio::test]
async fn a_new_stream_has_all_its_settings_in_one_write_and_no_placement_of_the_caller() {
    let server = Server::default();
    let gateway = gateway(&server, &json!({})).await;
    let spec = json!({ "retention": "7d", "autoscaling": { "minShards": 2, "maxShards": 8 }, "pool": "payroll" });
    assert_eq!(apply(&gateway, &manifest("orders", &spec)).await, 1);
    let written = &server.object(&format!("{STREAMS}/orders"))["spec"];
    assert_eq!(written["retention"], "168h");
    assert_eq!(written["autoscaling"]["minShards"], 2);
    assert_eq!(written["pool"], Value::Null);
    let values = gateway.snapshot().streams["orders"].manifest_values;
    assert_eq!(values.retention_hours, Some(168));
}

#[tokio::test]
async fn only_a_written_difference_in_placement_is_privileged() {
    let server = Server::default();
    let gateway = gateway(&server, &json!({})).await;
    let reader = gateway.reader();
    for (spec, field) in [
        (json!({}), None),
        (
            json!({ "replication": { "factor": 3 }, "deletionPolicy": "Retain" }),
            None,
        ),
        (
            json!({ "replication": { "factor": 1 } }),
            Some("replication"),
        ),
        (json!({ "pool": "payroll" }), Some("pool")),
        (json!({ "podTemplate": {} }), Some("podTemplate")),
        (
            json!({ "deletionPolicy": "Delete" }),
            Some("deletionPolicy"),
        ),
        (json!({ "durability": "Memory" }), Some("durability")),
    ] {
        let documents = Documents::parse(&[manifest("clicks", &spec)], reader).expect("valid");
        let document = &documents.resources[0];
        let origin = reader.origin(&document.name);
        let privileged = document.privileged_field(&reader.snapshot(), &origin);
        assert_eq!(privileged, field, "{spec}");
    }
}

#[tokio::test]
async fn an_object_of_helm_has_an_owner() {
    let server = Server::default();
    let marks = json!({ "annotations": { "meta.helm.sh/release-name": "shop" } });
    let gateway = gateway(&server, &marks).await;
    let origin = gateway
        .reader()
        .origin(&ObjectName::new(ManifestKind::DataStream, "clicks"));
    assert_eq!(origin.owner.as_deref(), Some("the Helm release shop"));
    assert!(origin.retains_records());
}
