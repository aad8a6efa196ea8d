//! Finds unknown fields in a document, and suggests the field that was probably meant. Uses the generated schema of the kind.

use serde_json::Value;

/// A field that the kind does not have.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct UnknownField {
    /// Path from the root of the document.
    pub(crate) path: String,
    /// The field that was probably meant, or a list of all fields.
    pub(crate) instead: String,
}

/// The first field of `value` that is not in `schema`.
pub(crate) fn find(schema: &Value, value: &Value, path: &str) -> Option<UnknownField> {
    if schema.get("x-kubernetes-preserve-unknown-fields") == Some(&Value::Bool(true)) {
        return None;
    }
    match value {
        Value::Object(fields) => {
            if let Some(properties) = schema.get("properties").and_then(Value::as_object) {
                fields.iter().find_map(|(name, value)| {
                    let path = join(path, name);
                    match properties.get(name) {
                        Some(schema) => find(schema, value, &path),
                        None => Some(UnknownField {
                            path,
                            instead: instead(name, properties.keys()),
                        }),
                    }
                })
            } else {
                // A map with any keys, or an object without a schema.
                let schema = schema.get("additionalProperties")?;
                fields
                    .iter()
                    .find_map(|(name, value)| find(schema, value, &join(path, name)))
            }
        }
        Value::Array(items) => {
            let schema = schema.get("items")?;
            items
                .iter()
                .enumerate()
                .find_map(|(index, item)| find(schema, item, &format!("{path}[{index}]")))
        }
        _ => None,
    }
}

fn join(path: &str, name: &str) -> String {
    if path.is_empty() {
        name.to_owned()
    } else {
        format!("{path}.{name}")
    }
}

fn instead<'a>(name: &str, known: impl Iterator<Item = &'a String> + Clone) -> String {
    let nearest = known
        .clone()
        .map(|known| (distance(name, known), known))
        .min();
    match nearest {
        Some((distance, known)) if distance <= 1 + name.len() / 4 => format!("use `{known}`"),
        _ => {
            let known: Vec<&str> = known.map(String::as_str).collect();
            format!("use one of {}", known.join(", "))
        }
    }
}

/// The Levenshtein distance, ignoring case.
fn distance(left: &str, right: &str) -> usize {
    let left = left.to_ascii_lowercase().into_bytes();
    let right = right.to_ascii_lowercase().into_bytes();
    let mut row: Vec<usize> = (0..=right.len()).collect();
    for (i, left_byte) in left.iter().enumerate() {
        let mut diagonal = row[0];
        row[0] = i + 1;
        for (j, right_byte) in right.iter().enumerate() {
            let changed = diagonal + usize::from(left_byte != right_byte);
            diagonal = row[j + 1];
            row[j + 1] = changed.min(row[j] + 1).min(diagonal + 1);
        }
    }
    row[right.len()]
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn schema() -> Value {
        json!({ "properties": {
            "shards": { "type": "integer" },
            "replication": { "properties": { "factor": {} } },
            "tags": { "additionalProperties": { "type": "string" } },
            "list": { "items": { "properties": { "key": {} } } },
            "policy": { "x-kubernetes-preserve-unknown-fields": true },
        } })
    }

    #[test]
    fn a_misspelt_field_is_found_with_its_path_and_a_suggestion() {
        for (value, path, instead) in [
            (json!({ "shard": 1 }), "spec.shard", "use `shards`"),
            (json!({ "Shards": 1 }), "spec.Shards", "use `shards`"),
            (
                json!({ "replication": { "fctor": 1 } }),
                "spec.replication.fctor",
                "use `factor`",
            ),
            (
                json!({ "list": [{ "key": 1 }, { "kee": 1 }] }),
                "spec.list[1].kee",
                "use `key`",
            ),
            (
                json!({ "colour": 1 }),
                "spec.colour",
                "use one of list, policy, replication, shards, tags",
            ),
        ] {
            let unknown = find(&schema(), &value, "spec").expect("unknown");
            assert_eq!(
                (unknown.path.as_str(), unknown.instead.as_str()),
                (path, instead)
            );
        }
    }

    #[test]
    fn maps_and_objects_without_a_schema_accept_any_field() {
        let value =
            json!({ "tags": { "anything": "x" }, "policy": { "Statement": [{ "Any": 1 }] } });
        assert_eq!(find(&schema(), &value, "spec"), None);
    }
}
