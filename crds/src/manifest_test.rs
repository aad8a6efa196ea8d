//! Valid manifests, and the errors for invalid ones.

use super::*;

fn read(text: &str) -> Result<Manifests, String> {
    let mut reader = Reader::default();
    reader
        .read(Path::new("streams.yaml"), text)
        .map_err(|error| error.to_string())?;
    Ok(reader.finish())
}

fn stream(spec: &str) -> String {
    format!(
        "apiVersion: anabranch.dev/v1alpha1\nkind: DataStream\nmetadata: {{name: orders}}\nspec:\n{spec}\n"
    )
}

#[test]
fn a_file_may_hold_several_documents_of_several_kinds() {
    let text = format!(
        "{}---\napiVersion: v1\nkind: ConfigMap\nmetadata: {{name: x}}\n---\n# nothing\n---\n{}",
        stream("  shards: 4"),
        stream("  streamName: clicks"),
    );
    let manifests = read(&text).expect("readable");
    let names: Vec<&str> = manifests
        .streams
        .iter()
        .map(|stream| stream.stream_name.as_str())
        .collect();
    assert_eq!(names, ["orders", "clicks"]);
    assert_eq!(manifests.streams[0].shards, Some(4));
    assert_eq!(manifests.skipped.len(), 1);
    assert_eq!(manifests.skipped[0].kind, "ConfigMap");
    assert_eq!(manifests.skipped[0].location.document, 2);
}

#[test]
fn errors_name_the_file_the_document_the_field_and_the_correction() {
    for (text, error) in [
        (
            stream("  shard: 4"),
            "streams.yaml, document 1: spec.shard: unknown field: use `shards`",
        ),
        (
            stream("  shards: four"),
            "streams.yaml, document 1: spec.shards: expected a whole number from 0 to 4294967295 at line 5 column 11",
        ),
        (
            stream("  mode: Ondemand"),
            "streams.yaml, document 1: spec.mode: unknown value `Ondemand`, expected one of Provisioned, OnDemand \
             at line 5 column 9",
        ),
        (
            stream("  retention: 1w"),
            "streams.yaml, document 1: spec.retention: retention must be between 1h and 8760h in whole hours or days: for example 168h or 7d",
        ),
        (
            stream(
                "  autoscaling: {minShards: 1, maxShards: 4, schedule: [{name: a, minShards: 2, timeZone: CEST, start: 08:00, end: 18:00}]}",
            ),
            "streams.yaml, document 1: spec.autoscaling.schedule[0]: timeZone \"CEST\": timeZone must be a name of the IANA time zone database: for example Europe/Berlin or UTC",
        ),
        (
            stream("  shards: 1").replace("v1alpha1", "v2"),
            "streams.yaml, document 1: apiVersion: anabranch.dev/v2 is not supported: use anabranch.dev/v1alpha1",
        ),
        (
            stream("  shards: 1") + "sepc: {}\n",
            "streams.yaml, document 1: sepc: unknown field: a DataStream has apiVersion, kind, metadata and spec",
        ),
        (
            stream("  shards: 1") + "---\n" + &stream("  shards: 2"),
            "streams.yaml, document 2: spec.streamName: orders is also the name of the stream in streams.yaml, document 1: remove one of them",
        ),
    ] {
        assert_eq!(read(&text), Err(error.to_owned()));
    }
}

#[test]
fn keys_and_numbers_that_json_lacks_are_passed_on_as_text() {
    let manifests = read(&stream("  streamName: .inf\n  tags: {1.10: a, ~: b}")).expect("readable");
    assert_eq!(manifests.streams[0].stream_name, ".inf");
    let spec = serde_json::json!({ "streamName": ".inf", "tags": { "1.10": "a", "~": "b" } });
    assert_eq!(manifests.documents[0]["spec"], spec);
}

#[test]
fn invalid_yaml_is_refused_with_its_line() {
    let error = read("\nkind: [").expect_err("not YAML");
    assert!(error.starts_with("streams.yaml, document 1: "), "{error}");
    assert!(error.contains("line 2"), "{error}");
}

#[test]
fn a_directory_is_read_in_the_order_of_its_file_names() {
    let directory = tempfile::tempdir().expect("directory");
    fs::write(
        directory.path().join("b.yml"),
        stream("  streamName: second"),
    )
    .expect("written");
    fs::write(
        directory.path().join("a.yaml"),
        stream("  streamName: first"),
    )
    .expect("written");
    fs::write(directory.path().join("notes.txt"), "not: [yaml").expect("written");
    let manifests = Manifests::read(directory.path()).expect("readable");
    let names: Vec<&str> = manifests
        .streams
        .iter()
        .map(|stream| stream.stream_name.as_str())
        .collect();
    assert_eq!(names, ["first", "second"]);
}

#[test]
fn every_form_that_kubectl_applies_gives_the_same_stream() {
    let plain = stream("  shards: 4\n  retention: 168h");
    let object = r#"{"apiVersion": "anabranch.dev/v1alpha1", "kind": "DataStream", "metadata": {"name": "orders"},
        "spec": {"shards": 4, "retention": "168h"}}"#;
    let marked = format!("\u{feff}{}", plain.replace('\n', "\r\n"));
    let list = |kind| format!("apiVersion: v1\nkind: {kind}\nitems:\n- {object}").into_bytes();
    let files: [(&str, Vec<u8>); 8] = [
        ("a.json", object.into()),
        ("A.YAML", plain.trim_end().into()),
        ("a.yaml", marked.as_str().into()),
        (
            "a.yaml",
            marked.encode_utf16().flat_map(u16::to_le_bytes).collect(),
        ),
        ("a.yaml", list("List")),
        ("a.yaml", list("DataStreamList")),
        (
            "a.yaml",
            stream("  <<: {shards: 1, retention: 168h}\n  shards: 4").into(),
        ),
        ("a.yaml", stream("  shards: 4\n  retention: 7d").into()),
    ];
    let expected = read(&plain).expect("readable");
    assert_eq!(expected.streams[0].retention_hours, 168);
    for (name, content) in files {
        let directory = tempfile::tempdir().expect("directory");
        let file = directory.path().join(name);
        fs::write(&file, content).expect("written");
        for path in [directory.path(), file.as_path()] {
            let manifests = Manifests::read(path).expect(name);
            assert_eq!(manifests.streams, expected.streams);
            assert_eq!(manifests.documents.len(), 1);
        }
    }
}

#[test]
fn what_is_no_manifest_is_reported_and_stops_nothing() {
    let directory = tempfile::tempdir().expect("directory");
    for name in ["orders.yaml.txt", "data.json", ".keep", "._orders.yaml"] {
        fs::write(directory.path().join(name), "[1]").expect("written");
    }
    let manifests = Manifests::read(directory.path()).expect("readable");
    assert_eq!(
        manifests.skipped_files,
        [directory.path().join("orders.yaml.txt")]
    );
    assert_eq!(manifests.skipped.len(), 1);
    assert_eq!(read("\n").expect("empty").skipped.len(), 1);
}

#[test]
fn an_invalid_item_or_other_file_neither_stops_nor_replaces_a_yaml_document() {
    let secret = |value| {
        format!(
            r#"{{"apiVersion": "v1", "kind": "Secret", "metadata": {{"name": "s"}}, "stringData": {{"k": "{value}"}}}}"#
        )
    };
    let object = |name: &str, shards| {
        format!(
            r#"{{"apiVersion": "anabranch.dev/v1alpha1", "kind": "DataStream", "metadata": {{"name": "{name}"}}, "spec": {{"shards": {shards}}}}}"#
        )
    };
    let list = |item: &str| format!("kind: List\nitems: [{item}]").into_bytes();
    let yaml = format!("{}---\n{}", stream("  shards: 4"), secret("yaml"));
    let expected = read(&yaml).expect("readable");
    let files: [(&str, Vec<u8>, &str); 12] = [
        ("a.json", "{\"a\": ".into(), "document 1"),
        ("a.json", b"\"M\xfcller\"".into(), "not text in UTF-8"),
        (
            "a.json",
            ["[", "]"].map(|it| it.repeat(200)).concat().into(),
            "levels of nesting",
        ),
        ("a.json", r#"{"kind": "Pipe"}"#.into(), "apiVersion"),
        ("a.json", object("clicks", 0).into(), "spec.shards"),
        ("a.json", object("orders", 1).into(), "b.yaml, document 1"),
        ("c.json", object("orders", 1).into(), "b.yaml, document 1"),
        ("c.json", secret("json").into(), "b.yaml, document 2"),
        ("a.YAML", "text".into(), "expected an object"),
        ("a.yaml", list(&object("orders", 1)), "b.yaml, document 1"),
        ("a.yaml", list(&object("clicks", 0)), "item 1: spec.shards"),
        ("c.yaml", list(&secret("list")), "b.yaml, document 2"),
    ];
    for (name, content, reason) in files {
        let directory = tempfile::tempdir().expect("directory");
        fs::write(directory.path().join("b.yaml"), &yaml).expect("written");
        fs::write(directory.path().join(name), content).expect("written");
        let mut manifests = Manifests::read(directory.path()).expect(reason);
        let invalid = manifests.invalid.pop().expect(reason);
        assert!(
            invalid.contains(name) && invalid.contains(reason),
            "{invalid}"
        );
        assert_eq!(manifests, expected);
    }
    let foreign = read("kind: AllowList\nitems: [text]").expect("another kind");
    assert_eq!(foreign.skipped.len(), 1);
}

#[test]
fn an_error_in_a_list_names_the_item() {
    let text = "kind: List\nitems:\n- {kind: Other}\n\
        - {apiVersion: anabranch.dev/v1alpha1, kind: DataStream, metadata: {name: a}, spec: {shards: four}}";
    let error = "streams.yaml, document 1, item 2: spec.shards: invalid type: string \"four\", expected a whole number from 0 to 4294967295";
    assert_eq!(read(text), Err(error.to_owned()));
}

#[test]
fn a_reason_is_not_repeated_as_the_source_of_its_error() {
    for text in [
        stream("  shards: four"),
        stream("  shards: 0"),
        "[".repeat(50_000),
    ] {
        let error = Reader::default().read(Path::new("a.yaml"), &text);
        assert!(std::error::Error::source(&error.expect_err("invalid")).is_none());
    }
}

#[test]
fn a_missing_directory_is_named() {
    let error = Manifests::read(Path::new("/nowhere/at/all")).expect_err("missing");
    assert_eq!(error.to_string(), "read manifests: /nowhere/at/all");
}

#[test]
fn the_crd_has_defaults_the_scale_subresource_and_messages() {
    let crd = serde_json::to_value(DataStream::crd()).expect("serializable");
    let version = &crd["spec"]["versions"][0];
    let spec = &version["schema"]["openAPIV3Schema"]["properties"]["spec"];
    assert_eq!(
        crd["spec"]["names"]["shortNames"],
        serde_json::json!(["dstream"])
    );
    assert_eq!(spec["properties"]["maxRecordSize"]["default"], "1Mi");
    assert_eq!(spec["properties"]["replication"]["default"]["factor"], 3);
    assert_eq!(
        version["subresources"]["scale"]["specReplicasPath"],
        ".spec.shards"
    );
    let rules = spec["x-kubernetes-validations"].as_array().expect("rules");
    assert!(rules.iter().all(|rule| {
        rule["message"]
            .as_str()
            .is_some_and(|message| !message.is_empty())
    }));
    for (name, property) in spec["properties"].as_object().expect("properties") {
        assert!(
            property["description"].is_string(),
            "{name} is not described"
        );
    }
}

#[test]
fn a_queue_names_the_object_of_its_stream_and_other_projects_keep_their_queues() {
    let queue = |group: &str, spec: &str| {
        format!("apiVersion: {group}\nkind: Queue\nmetadata: {{name: work}}\nspec: {spec}\n---\n")
    };
    let own = queue("anabranch.dev/v1alpha1", "{stream: orders}");
    let foreign = queue("rabbitmq.com/v1beta1", "{vhost: shop}");
    let text = format!("{own}{foreign}{}", stream("  streamName: Orders"));
    let manifests = read(&text).expect("readable");
    let [queue] = &manifests.queues[..] else {
        panic!("{:?}", manifests.queues);
    };
    assert_eq!((&*queue.queue_name, &*queue.stream), ("work", "Orders"));
    assert_eq!(manifests.skipped.len(), 1);
    let error = read(&format!("{own}{own}")).expect_err("a duplicate");
    assert!(
        error.contains("work is also the name of the queue"),
        "{error}"
    );
}

#[test]
fn an_unreadable_secret_is_not_quoted() {
    for data in [
        "a123456",
        "{p: !!int a123456}",
        "{p: 123456789012345678901234567890}",
    ] {
        let text =
            format!("apiVersion: v1\nkind: Secret\nmetadata: {{name: s}}\nstringData: {data}\n");
        let error = read(&text).expect_err("unreadable");
        assert!(
            error.contains("line 4") && !error.contains("123456"),
            "{error}"
        );
    }
}
