//! Computes the difference of two JSON values as a merge patch (RFC 7396). It does no I/O.

use serde_json::{Map, Value};

/// Returns the patch from `before` to `after`. None if they are equal.
pub(crate) fn merge_patch(before: &Value, after: &Value) -> Option<Value> {
    if before == after {
        return None;
    }
    let (Value::Object(before), Value::Object(after)) = (before, after) else {
        return Some(after.clone());
    };
    let mut patch = Map::new();
    for (name, value) in after {
        let known = before.get(name).unwrap_or(&Value::Null);
        if let Some(change) = merge_patch(known, value) {
            patch.insert(name.clone(), change);
        }
    }
    for name in before.keys().filter(|name| !after.contains_key(*name)) {
        patch.insert(name.clone(), Value::Null);
    }
    Some(Value::Object(patch))
}

/// Applies `patch` as an API server does.
#[cfg(test)]
pub(crate) fn apply_merge_patch(object: &mut Value, patch: &Value) {
    let Value::Object(fields) = patch else {
        *object = patch.clone();
        return;
    };
    if !object.is_object() {
        *object = Value::Object(Map::new());
    }
    for (name, value) in fields {
        if value.is_null() {
            object.as_object_mut().expect("an object").remove(name);
        } else {
            apply_merge_patch(&mut object[name], value);
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_patch_has_only_differences_and_null_for_removed_fields() {
        for (before, after, patch) in [
            (json!({"a": 1}), json!({"a": 1}), None),
            (json!({"a": 1}), json!({"a": 2}), Some(json!({"a": 2}))),
            (json!({"a": 1}), json!({}), Some(json!({"a": null}))),
            (
                json!({}),
                json!({"a": {"b": 1}}),
                Some(json!({"a": {"b": 1}})),
            ),
            (
                json!({"a": {"b": 1, "c": [1]}}),
                json!({"a": {"b": 1, "c": [2]}}),
                Some(json!({"a": {"c": [2]}})),
            ),
        ] {
            assert_eq!(merge_patch(&before, &after), patch, "{before} {after}");
            let mut patched = before.clone();
            if let Some(patch) = &patch {
                apply_merge_patch(&mut patched, patch);
            }
            assert_eq!(patched, after, "{before} {after}");
        }
    }
}
