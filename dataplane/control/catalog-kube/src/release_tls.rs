//! Detects whether the installed Helm release uses TLS between pods, by watching a label of the gateways' Service.
//!
//! `helm rollback` runs no code of the release that it leaves, and a mounted file changes only after a minute. But Helm removes
//! the label before it starts a pod, and every release lets its pods watch `EndpointSlice`s, which copy the label.

use std::collections::BTreeMap;

use anabranch_crds::labels;
use futures_util::future::BoxFuture;
use k8s_openapi::api::discovery::v1::EndpointSlice;
use kube::ResourceExt as _;
use kube::runtime::watcher::Config;

use super::follow_all;

const GATEWAY_ENDPOINTS: &str =
    "app.kubernetes.io/part-of=anabranch,app.kubernetes.io/component=gateway";

/// Calls `emit` after each change, with whether the release has turned TLS between pods off.
pub fn follow_tls_removal<'a>(
    client: kube::Client,
    namespace: &'a str,
    emit: &'a (dyn Fn(bool) + Sync),
) -> BoxFuture<'a, ()> {
    Box::pin(async move {
        follow_all(
            kube::Api::<EndpointSlice>::namespaced(client, namespace),
            Config::default().labels(GATEWAY_ENDPOINTS),
            "endpoints of the gateways",
            EndpointSlice::name_any,
            |slice| slice.labels().contains_key(labels::INTERNAL_TLS),
            |has_label| emit(is_removed(has_label)),
        )
        .await;
    })
}

/// Neither an uninstalled release nor an additional Service turns TLS off.
fn is_removed(has_label: &BTreeMap<String, bool>) -> bool {
    !has_label.is_empty() && !has_label.values().any(|it| *it)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_service_that_lost_its_label_turns_tls_off() {
        let of = |slices: &[bool]| {
            let named = slices.iter().enumerate();
            is_removed(&named.map(|(name, it)| (name.to_string(), *it)).collect())
        };
        assert!(of(&[false]) && of(&[false, false]));
        assert!(!of(&[]) && !of(&[true]) && !of(&[true, false]));
    }
}
