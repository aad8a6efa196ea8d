//! Adds the labels and annotations of an installation to every object that one of its processes creates.
//!
//! A cluster's policy may demand a label on any kind. The client therefore adds them to the requests, so that code
//! which creates a new kind of object cannot forget them.

use std::collections::BTreeMap;
use std::str::FromStr;
use std::sync::Arc;

use http::header::CONTENT_TYPE;
use http::{Method, Request};
use kube::Client;
use kube::client::Body;
use serde::Deserialize;
use serde_json::Value;
use tower::service_fn;

/// Argo CD and kubectl prune an object that has one of these keys, and neither a manifest nor an owner.
const TRACKING_KEYS: [&str; 4] = [
    "app.kubernetes.io/instance",
    "applyset.kubernetes.io/part-of",
    "argocd.argoproj.io/instance",
    "argocd.argoproj.io/tracking-id",
];
const SERVER_SIDE_APPLY: &str = "application/apply-patch+yaml";

/// Labels and annotations that several objects share.
#[derive(Debug, Clone, Default, PartialEq, Eq, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct CommonMetadata {
    pub labels: BTreeMap<String, String>,
    pub annotations: BTreeMap<String, String>,
}

impl FromStr for CommonMetadata {
    type Err = serde_json::Error;

    fn from_str(json: &str) -> Result<Self, Self::Err> {
        serde_json::from_str(json)
    }
}

impl CommonMetadata {
    pub fn from_labels(labels: &BTreeMap<String, String>) -> Self {
        Self {
            labels: labels.clone(),
            annotations: BTreeMap::new(),
        }
    }

    /// Adds the keys that the manifest `object` lacks, except those for which a tool would prune it.
    pub fn add_to(&self, object: &mut Value) {
        // A pool loses its owner when other streams use it.
        let keeps_owner =
            object["metadata"]["ownerReferences"][0].is_object() && object["kind"] != "ShardPool";
        for (field, entries) in [("labels", &self.labels), ("annotations", &self.annotations)] {
            for (key, value) in entries {
                let is_safe = keeps_owner || !TRACKING_KEYS.contains(&key.as_str());
                if is_safe && object["metadata"][field].get(key).is_none() {
                    object["metadata"][field][key] = Value::from(value.as_str());
                }
            }
        }
    }

    /// A client that adds this metadata to each object that it creates, replaces or applies in a namespace.
    pub fn added_by(&self, client: Client) -> Client {
        if *self == Self::default() {
            return client;
        }
        let namespace = client.default_namespace().to_owned();
        let metadata = Arc::new(self.clone());
        let service = service_fn(move |request: Request<Body>| {
            let client = client.clone();
            let metadata = Arc::clone(&metadata);
            async move { client.send(metadata.add_to_request(request).await?).await }
        });
        Client::new(service, namespace)
    }

    async fn add_to_request(&self, request: Request<Body>) -> kube::Result<Request<Body>> {
        if !stores_whole_object(&request) {
            return Ok(request);
        }
        let (head, body) = request.into_parts();
        let json = body.collect_bytes().await?;
        let mut object: Value = serde_json::from_slice(&json).map_err(kube::Error::SerdeError)?;
        self.add_to(&mut object);
        let body = Body::from(object.to_string().into_bytes());
        Ok(Request::from_parts(head, body))
    }
}

/// A merge patch does not count, because it also changes the objects of users. Reviews have no namespace, and the API
/// server rejects them if they have metadata.
fn stores_whole_object(request: &Request<Body>) -> bool {
    let content_type = request.headers().get(CONTENT_TYPE);
    let is_whole = [Method::POST, Method::PUT].contains(request.method())
        || content_type.is_some_and(|it| it == SERVER_SIDE_APPLY);
    is_whole && request.uri().path().contains("/namespaces/")
}

#[cfg(test)]
mod tests {
    use std::convert::Infallible;
    use std::future::ready;

    use http::Response;
    use k8s_openapi::api::authentication::v1::SelfSubjectReview;
    use k8s_openapi::api::core::v1::ConfigMap;
    use kube::api::{Patch, PatchParams, PostParams};
    use kube::{Api, ResourceExt as _};
    use serde_json::json;

    use super::*;

    #[tokio::test]
    async fn only_requests_that_store_a_whole_object_get_the_metadata() {
        let echo = service_fn(|request: Request<Body>| {
            ready(Ok::<_, Infallible>(Response::new(request.into_body())))
        });
        let common = r#"{"labels":{"team":"shop","tier":"all"},"annotations":{"owner":"ann"}}"#;
        let common: CommonMetadata = common.parse().unwrap();
        let client = common.added_by(Client::new(echo, "streams"));
        let maps = Api::<ConfigMap>::default_namespaced(client.clone());
        let mut map = ConfigMap::default();
        map.labels_mut().insert("tier".to_owned(), "own".to_owned());
        let post = PostParams::default();
        let patch = PatchParams::apply("test");

        let created = maps.create(&post, &map).await;
        let replaced = maps.replace("it", &post, &map).await;
        let applied = maps.patch("it", &patch, &Patch::Apply(&map)).await;
        for sent in [created, replaced, applied].map(Result::unwrap) {
            let labels = json!({ "team": "shop", "tier": "own" });
            assert_eq!(json!(sent.labels()), labels);
            assert_eq!(sent.annotations()["owner"], "ann");
        }

        let merged = maps.patch("it", &patch, &Patch::Merge(&map)).await;
        assert_eq!(merged.unwrap(), map);
        let review = SelfSubjectReview::default();
        let reviews = Api::<SelfSubjectReview>::all(client);
        assert_eq!(reviews.create(&post, &review).await.unwrap(), review);
    }

    #[test]
    fn an_object_that_a_tool_could_prune_gets_no_tracking_label() {
        let labels = TRACKING_KEYS.map(|key| (key.to_owned(), "shop".to_owned()));
        let common = CommonMetadata::from_labels(&labels.into());
        for (kind, owners, is_labelled) in [
            ("StatefulSet", json!([{ "uid": "1" }]), true),
            ("ShardPool", json!([{ "uid": "1" }]), false),
            ("DataStream", Value::Null, false),
            ("PersistentVolumeClaim", json!([]), false),
        ] {
            let mut object = json!({ "kind": kind, "metadata": { "ownerReferences": owners } });
            common.add_to(&mut object);
            assert_eq!(
                object["metadata"]["labels"].is_object(),
                is_labelled,
                "{kind}"
            );
        }
    }
}
