//! Remembers which objects were applied recently, so that a reconcile does not send unchanged objects again.
//!
//! **Invariant:** a change by another client is reverted after [`REAPPLY_AFTER`] at the latest.

use std::collections::HashMap;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::time::Duration;

use kube::api::{DynamicObject, Patch, PatchParams};
use kube::core::{ApiResource, GroupVersionKind};
use parking_lot::Mutex;
use serde_json::Value;
use tokio::time::Instant;

use crate::context::Context;

/// Unchanged objects are applied again after this time, in case another client has changed them.
const REAPPLY_AFTER: Duration = Duration::from_secs(30);

/// The last apply of each object, by name.
#[derive(Debug, Default)]
pub struct ApplyCache {
    objects: Mutex<HashMap<String, LastApply>>,
}

#[derive(Debug)]
struct LastApply {
    /// A hash of the object and its generation.
    digest: u64,
    at: Instant,
}

impl ApplyCache {
    /// Whether the object has changed since its last apply, or the last apply is too long ago. `generation` is the
    /// object's generation on the API server: a change of it means that another client has written the object.
    pub fn is_due(&self, name: &str, object: &Value, generation: Option<i64>) -> bool {
        let mut objects = self.objects.lock();
        let now = Instant::now();
        objects.retain(|_, last| now.duration_since(last.at) < REAPPLY_AFTER);
        objects.get(name).map(|last| last.digest) != Some(digest(object, generation))
    }

    /// Writes `object` with server-side apply if that is due. `generation` is the object's last known generation, and `None`
    /// if the caller does not know it. Returns whether the object was sent.
    pub async fn apply(
        &self,
        context: &Context,
        field_manager: &str,
        object: &Value,
        generation: Option<i64>,
    ) -> Result<bool, kube::Error> {
        let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
        let api_version = text(&object["apiVersion"]);
        let kind = text(&object["kind"]);
        let name = text(&object["metadata"]["name"]);
        let key = format!("{kind} {name}");
        if !self.is_due(&key, object, generation) {
            return Ok(false);
        }
        let (group, version) = api_version.split_once('/').unwrap_or(("", &api_version));
        let resource = ApiResource::from_gvk(&GroupVersionKind::gvk(group, version, &kind));
        let api: kube::Api<DynamicObject> =
            kube::Api::namespaced_with(context.client.clone(), &context.namespace, &resource);
        let params = PatchParams::apply(field_manager).force();
        let applied = api.patch(&name, &params, &Patch::Apply(object)).await?;
        // The next call can compare the generation only if the caller knows it.
        let new_generation = applied.metadata.generation.filter(|_| generation.is_some());
        self.record(&key, object, new_generation);
        Ok(true)
    }

    /// Makes the next apply of the object due.
    pub fn forget(&self, kind: &str, name: &str) {
        let mut objects = self.objects.lock();
        objects.remove(&format!("{kind} {name}"));
    }

    /// Records that the object was applied.
    pub fn record(&self, name: &str, object: &Value, generation: Option<i64>) {
        let mut objects = self.objects.lock();
        objects.insert(
            name.to_owned(),
            LastApply {
                digest: digest(object, generation),
                at: Instant::now(),
            },
        );
    }
}

fn digest(object: &Value, generation: Option<i64>) -> u64 {
    let mut hasher = DefaultHasher::new();
    (object.to_string(), generation).hash(&mut hasher);
    hasher.finish()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn an_unchanged_object_is_applied_again_after_a_while() {
        let applied = ApplyCache::default();
        let one = json!({ "replicas": 1 });
        let two = json!({ "replicas": 2 });
        assert!(applied.is_due("set", &one, None));
        applied.record("set", &one, Some(1));
        assert!(!applied.is_due("set", &one, Some(1)));
        assert!(applied.is_due("set", &two, Some(1)), "the object differs");
        assert!(
            applied.is_due("set", &one, Some(2)),
            "another client changed it"
        );
        assert!(applied.is_due("service", &one, Some(1)));
        tokio::time::advance(REAPPLY_AFTER).await;
        assert!(
            applied.is_due("set", &one, Some(1)),
            "REAPPLY_AFTER has passed"
        );
    }
}
