//! Issues and renews the certificate for TLS between pods, and decides when pods stop accepting unencrypted connections.
//!
//! The chart creates an empty Secret and an empty `ConfigMap` of the same name, and the operator fills them. The entry `mode` of
//! the `ConfigMap` is `permissive` while a gateway or a shard pod runs without the certificate, and `strict` otherwise. So one
//! upgrade takes an installation from plain text to TLS. The Secret outlives a release. The mode must not: after a rollback, the
//! next upgrade would start with `strict`.

mod plan;

use std::collections::BTreeMap;

use anabranch_crds::labels::MANAGED_BY;
use anabranch_net::InternalTlsMode;
use anyhow::Context as _;
use jiff::{SignedDuration, Timestamp};
use k8s_openapi::ByteString;
use k8s_openapi::api::core::v1::{ConfigMap, Pod, Secret};
use kube::ResourceExt as _;
use kube::api::{ListParams, Patch, PatchParams, PostParams};
use rcgen::{
    BasicConstraints, CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair,
    KeyUsagePurpose, date_time_ymd,
};
use serde_json::json;
use tracing::{info, warn};

use self::plan::{Circumstances, Identity, LIFETIME, State};
use super::Settings;

const STATE: &str = "state.json";
/// Annotation of the Secret that starts a renewal. The operator removes it when the renewal has started.
const RENEW: &str = "anabranch.dev/renew";
/// Annotation of the Secret for people and for `kubectl wait`.
const RENEWING: &str = "anabranch.dev/renewing";
/// Entry of the `ConfigMap`, and so the name of a file.
pub(super) const MODE: &str = "mode";
/// The pods that connect to each other.
const PEERS: &str = "app.kubernetes.io/part-of=anabranch,app.kubernetes.io/component in (gateway,shard),!anabranch.dev/pipe";
/// A certificate is valid this long before it is issued, for nodes whose clock is behind.
const BACKDATING: SignedDuration = SignedDuration::from_hours(24);

/// Takes the next step, if one is due. Returns the Secret as it is afterwards. `last` is the previous result.
pub(super) async fn reconcile(
    secrets: &kube::Api<Secret>,
    name: &str,
    last: Option<&Secret>,
    settings: &Settings,
) -> anyhow::Result<Secret> {
    let stored = secrets.get_opt(name).await;
    let stored = match stored.with_context(|| format!("read Secret {name}"))? {
        Some(stored) => stored,
        None => create_again(secrets, last.with_context(|| missing("Secret", name))?).await?,
    };
    let secret = updated(&stored, last, settings, Timestamp::now())?;
    if secret == stored {
        return Ok(stored);
    }

    let namespace = secret.namespace();
    let is_renewing = secret.annotations().get(RENEWING);
    info!(
        namespace,
        secret = name,
        is_renewing,
        "updating the certificate for TLS between pods"
    );
    let written = secrets.replace(name, &PostParams::default(), &secret).await;
    written.with_context(|| format!("update Secret {name}"))
}

fn missing(kind: &str, name: &str) -> String {
    format!("{kind} {name} does not exist: run `helm upgrade` to create it")
}

/// Creates a deleted Secret again, without its data. It uses server-side apply, because a Role cannot limit a POST to
/// one name.
async fn create_again(secrets: &kube::Api<Secret>, last: &Secret) -> anyhow::Result<Secret> {
    let name = last.name_any();
    warn!(
        secret = name,
        "the certificate for TLS between pods was deleted, restoring it"
    );
    // Helm recognises its objects by this label. The other labels change with each release, and Helm would conflict
    // with a second owner of them.
    let mut labels = last.labels().clone();
    labels.retain(|label, _| label == "app.kubernetes.io/managed-by");
    let metadata = json!({ "name": name, "labels": labels, "annotations": last.annotations() });
    let secret =
        Patch::Apply(json!({ "apiVersion": "v1", "kind": "Secret", "metadata": metadata }));
    let created = secrets
        .patch(&name, &PatchParams::apply(MANAGED_BY), &secret)
        .await;
    created.with_context(|| format!("create Secret {name}"))
}

/// Tells the pods whether to accept plain text. Returns the mode.
pub(super) async fn publish_mode(
    client: &kube::Client,
    namespace: &str,
    name: &str,
    settings: &Settings,
) -> anyhow::Result<String> {
    let pod_api = kube::Api::<Pod>::namespaced(client.clone(), namespace);
    let pods = pod_api.list(&ListParams::default().labels(PEERS)).await;
    let has_plain_pods = pods.context("list the pods")?.iter().any(is_plain);
    let mode = match settings.internal_tls.mode() {
        InternalTlsMode::Auto if has_plain_pods => InternalTlsMode::Permissive,
        InternalTlsMode::Auto => InternalTlsMode::Strict,
        fixed => fixed,
    }
    .to_string();

    let maps = kube::Api::<ConfigMap>::namespaced(client.clone(), namespace);
    let mut map = maps
        .get_opt(name)
        .await
        .with_context(|| format!("read ConfigMap {name}"))?
        .with_context(|| missing("ConfigMap", name))?;
    let data = map.data.get_or_insert_with(BTreeMap::new);
    if data.insert(MODE.to_owned(), mode.clone()).as_ref() != Some(&mode) {
        info!(namespace, mode, "changing the mode of TLS between pods");
        let written = maps.replace(name, &PostParams::default(), &map).await;
        written.with_context(|| format!("update ConfigMap {name}"))?;
    }
    Ok(mode)
}

/// Whether the pod can still run, and has no certificate.
fn is_plain(pod: &Pod) -> bool {
    let phase = pod
        .status
        .as_ref()
        .and_then(|status| status.phase.as_deref());
    let mut volumes = pod
        .spec
        .iter()
        .flat_map(|spec| spec.volumes.iter().flatten());
    !matches!(phase, Some("Failed" | "Succeeded"))
        && !volumes.any(|volume| volume.name == "internal-tls")
}

/// The Secret after the step that is due. `last` is the Secret as the issuer last saw it.
fn updated(
    stored: &Secret,
    last: Option<&Secret>,
    settings: &Settings,
    now: Timestamp,
) -> anyhow::Result<Secret> {
    let mut secret = stored.clone();
    let data = secret.data.get_or_insert_with(BTreeMap::new);
    // Pods still use the certificate of an emptied Secret, so a renewal replaces it.
    let removed = last
        .and_then(|secret| secret.data.as_ref()?.get(STATE))
        .filter(|_| !data.contains_key(STATE));
    let state = data
        .get(STATE)
        .or(removed)
        .map(|entry| serde_json::from_slice::<State>(&entry.0))
        .transpose()
        .map_err(|_| {
            // The parser's message could quote a key.
            anyhow::anyhow!(
                "{STATE} of the Secret is damaged: remove the entry to get a new certificate"
            )
        })?;

    let was_renewing = state.as_ref().is_some_and(State::is_renewing);
    let circumstances = Circumstances {
        now,
        step_seconds: settings.internal_tls_renewal_step.into(),
        is_renewal_requested: removed.is_some() || stored.annotations().contains_key(RENEW),
    };
    let state = State::after(state, &circumstances, || {
        issue(&settings.internal_tls.name(), now)
    })?;
    let own = [(STATE, serde_json::to_string(&state)?)];
    for (name, content) in state.files().into_iter().chain(own) {
        data.insert(name.to_owned(), ByteString(content.into_bytes()));
    }

    let annotations = secret.annotations_mut();
    annotations.insert(RENEWING.to_owned(), state.is_renewing().to_string());
    // A request during a renewal waits: the next key may have been exposed together with the current one.
    if !was_renewing {
        annotations.remove(RENEW);
    } else if removed.is_some() {
        annotations.insert(RENEW.to_owned(), true.to_string());
    }
    Ok(secret)
}

/// A certificate for servers and clients with the DNS name `name`, from a new CA.
fn issue(name: &str, now: Timestamp) -> Result<Identity, rcgen::Error> {
    let midnight = |time: Timestamp| {
        let day = time.to_zoned(jiff::tz::TimeZone::UTC).date();
        date_time_ymd(
            day.year().into(),
            day.month().unsigned_abs(),
            day.day().unsigned_abs(),
        )
    };
    let start = midnight(now - BACKDATING);
    let end = midnight(now + LIFETIME);

    let mut authority = CertificateParams::default();
    authority.not_before = start;
    authority.not_after = end;
    authority.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    authority.key_usages = vec![KeyUsagePurpose::KeyCertSign];
    authority.distinguished_name.push(
        DnType::CommonName,
        format!("Anabranch CA {}", now.as_second()),
    );

    let mut own = CertificateParams::new([name.to_owned()])?;
    own.not_before = start;
    own.not_after = end;
    own.distinguished_name.push(DnType::CommonName, "Anabranch");
    own.extended_key_usages = vec![
        ExtendedKeyUsagePurpose::ServerAuth,
        ExtendedKeyUsagePurpose::ClientAuth,
    ];
    own.use_authority_key_identifier_extension = true;

    let authority_key = KeyPair::generate()?;
    let key = KeyPair::generate()?;
    Ok(Identity {
        authority: authority.self_signed(&authority_key)?.pem(),
        certificate: own
            .signed_by(&key, &Issuer::new(authority, authority_key))?
            .pem(),
        key: key.serialize_pem(),
        expires_seconds: end.unix_timestamp(),
    })
}
