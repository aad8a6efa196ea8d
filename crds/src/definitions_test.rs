//! Requirements of API servers on the definitions, and of users on their texts.

use std::collections::BTreeSet;

use super::*;

/// Every schema of every kind below `spec` and `status`, with its path.
fn walk(visit: &mut impl FnMut(&str, &Value)) {
    for definition in all() {
        let kind = definition.spec.names.kind.clone();
        let definition = serde_json::to_value(definition).expect("JSON");
        let schema = &definition["spec"]["versions"][0]["schema"]["openAPIV3Schema"];
        for part in ["spec", "status"] {
            descend(
                &format!("{kind}.{part}"),
                &schema["properties"][part],
                visit,
            );
        }
    }
}

fn descend(path: &str, schema: &Value, visit: &mut impl FnMut(&str, &Value)) {
    visit(path, schema);
    let properties = schema.get("properties").and_then(Value::as_object);
    for (name, property) in properties.into_iter().flatten() {
        descend(&format!("{path}.{name}"), property, visit);
    }
    if let Some(items) = schema.get("items") {
        descend(&format!("{path}[]"), items, visit);
    }
    if let Some(values) = schema.get("additionalProperties") {
        descend(&format!("{path}.*"), values, visit);
    }
}

/// Paths of schemas that match.
fn matching(matches: impl Fn(&str, &Value) -> bool) -> Vec<String> {
    let mut paths = Vec::new();
    walk(&mut |path, schema| {
        if matches(path, schema) {
            paths.push(path.to_owned());
        }
    });
    paths
}

#[test]
fn every_field_is_described() {
    let undescribed = matching(|path, schema| {
        let is_field = !path.ends_with("[]") && !path.ends_with(".*");
        is_field && schema["description"].as_str().is_none_or(str::is_empty)
    });
    assert_eq!(undescribed, [""; 0]);
}

#[test]
fn a_description_explains_every_value_of_an_enumeration() {
    let unexplained = matching(|path, schema| {
        let description = schema["description"].as_str().unwrap_or_default();
        let words = schema["enum"].as_array();
        !path.ends_with("[]")
            && words
                .into_iter()
                .flatten()
                .any(|word| !word.as_str().is_some_and(|word| description.contains(word)))
    });
    assert_eq!(unexplained, [""; 0]);
}

#[test]
fn every_schema_is_structural() {
    const UNTYPED: [&str; 2] = [
        "x-kubernetes-int-or-string",
        "x-kubernetes-preserve-unknown-fields",
    ];
    let untyped = matching(|_, schema| {
        schema.get("type").is_none() && !UNTYPED.iter().any(|mark| schema[*mark] == true)
    });
    assert_eq!(untyped, [""; 0]);
    let forbidden = matching(|_, schema| {
        // `not` is structural if it only excludes values.
        let mut negated = schema["not"].as_object().into_iter().flat_map(Map::keys);
        negated.any(|word| word != "enum")
            || ["$ref", "oneOf", "anyOf", "allOf", "uniqueItems"]
                .iter()
                .any(|word| schema.get(*word).is_some())
    });
    assert_eq!(forbidden, [""; 0]);
    let both = matching(|_, schema| {
        schema.get("properties").is_some() && schema.get("additionalProperties").is_some()
    });
    assert_eq!(both, [""; 0]);
}

#[test]
fn formats_are_known_to_kubernetes_and_nothing_is_nullable() {
    const KNOWN: [&str; 3] = ["int32", "int64", "date-time"];
    let unknown = matching(|_, schema| {
        schema
            .get("format")
            .is_some_and(|format| !format.as_str().is_some_and(|name| KNOWN.contains(&name)))
    });
    assert_eq!(unknown, [""; 0]);
    assert_eq!(
        matching(|_, schema| schema.get("nullable").is_some()),
        [""; 0]
    );
}

#[test]
fn every_rule_has_a_message_and_applies_to_a_bounded_value() {
    let unsaid = matching(|_, schema| {
        let rules = schema["x-kubernetes-validations"].as_array();
        rules
            .into_iter()
            .flatten()
            .any(|rule| rule["message"].as_str().is_none_or(str::is_empty))
    });
    assert_eq!(unsaid, [""; 0]);
    // The API server estimates the cost of a rule from these bounds, and refuses a definition with expensive rules.
    let unbounded = matching(|_, schema| {
        let bound = match schema["type"].as_str() {
            Some("string") if schema.get("enum").is_none() => "maxLength",
            Some("array") => "maxItems",
            Some("object") if schema.get("additionalProperties").is_some() => "maxProperties",
            _ => return false,
        };
        schema.get("x-kubernetes-validations").is_some() && schema.get(bound).is_none()
    });
    assert_eq!(unbounded, [""; 0]);
}

#[test]
fn every_list_has_a_merge_strategy() {
    let unsaid = matching(|path, schema| {
        // Parents and children of a running operation are inside of an atomic list.
        schema["type"] == "array"
            && !path.contains("[]")
            && schema.get("x-kubernetes-list-type").is_none()
    });
    assert_eq!(unsaid, [""; 0]);
}

#[test]
fn short_names_are_unique() {
    // `kubectl api-resources` of Kubernetes 1.36, and what is often installed beside it.
    const TAKEN: &str = "cm cs cj crd crds csr deploy ds ep ev hpa ing ip limits netpol no ns pc pdb po psp pv pvc quota rc rs \
        sa sc sts svc vac vap gw gc gtw tlsroute cert certs cr crs issuer pmon smon prom alert am ssm es ss css";
    let taken: BTreeSet<&str> = TAKEN.split_whitespace().collect();
    let mut names = BTreeSet::new();
    for definition in all() {
        let found = definition.spec.names;
        for name in found
            .short_names
            .into_iter()
            .flatten()
            .chain(found.singular)
            .chain([found.plural])
        {
            assert!(!taken.contains(name.as_str()), "{name}");
            assert!(names.insert(name.clone()), "{name} twice");
        }
        assert_eq!(found.categories, Some(vec!["anabranch".to_owned()]));
    }
}

#[test]
fn columns_of_kubectl_get() {
    let columns: Vec<(String, String)> = all()
        .into_iter()
        .map(|definition| {
            let version = &definition.spec.versions[0];
            let names = version.additional_printer_columns.iter().flatten();
            let shown = names.map(|column| match column.priority {
                Some(1) => format!("({})", column.name),
                _ => column.name.clone(),
            });
            (
                definition.spec.names.kind,
                shown.collect::<Vec<_>>().join(" "),
            )
        })
        .collect();
    let columns: Vec<(&str, &str)> = columns
        .iter()
        .map(|(kind, names)| (kind.as_str(), names.as_str()))
        .collect();
    assert_eq!(
        columns,
        [
            (
                "DataStream",
                "Ready Mode Shards Desired Load Throttled Lag (Recommended) Retention (Stream) (Pool) (Reason) Age"
            ),
            (
                "ShardPool",
                "Ready Desired Available Shards Size (Reason) Age"
            ),
            (
                "Shard",
                "Shard Phase Share Leader (Stream) (Parents) (Start) (End) (Voters) (Closed) Age"
            ),
            (
                "Reshard",
                "Stream Phase Trigger Done (Split) (Merge) (Target) (Reason) (Message) (Finished) Age"
            ),
            ("StreamConsumer", "Stream Phase (Consumer) (ARN) Age"),
            (
                "Queue",
                "Ready Stream Visible In-Flight Dead Oldest (Reason) (ARN) Age"
            ),
            ("Pipe", "Stream Lag Rate State Age"),
        ]
    );
}

/// No other test checks the paths of columns, of the `scale` subresource and of selectable fields.
#[test]
fn every_path_leads_to_a_field() {
    for definition in all() {
        let kind = definition.spec.names.kind.clone();
        let value = serde_json::to_value(definition).expect("JSON");
        let version = &value["spec"]["versions"][0];
        let scale = &version["subresources"]["scale"];
        let columns = version["additionalPrinterColumns"].as_array();
        let selectable = version["selectableFields"].as_array();
        let paths = columns
            .into_iter()
            .chain(selectable)
            .flatten()
            .map(|column| &column["jsonPath"])
            .chain(scale.as_object().into_iter().flat_map(Map::values))
            .map(|path| path.as_str().expect("a path"));
        for path in paths.filter(|path| !path.starts_with(".metadata.")) {
            let mut schema = &version["schema"]["openAPIV3Schema"];
            for step in path.trim_start_matches('.').split('.') {
                let name = step.split('[').next().unwrap_or(step);
                if schema["type"] == "array" || name.ends_with(')') {
                    break;
                }
                schema = &schema["properties"][name];
            }
            assert!(schema.is_object(), "{kind}: {path} leads nowhere");
        }
    }
}
