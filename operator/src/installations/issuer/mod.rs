//! Issues and renews the certificate for TLS between pods, and decides when plain text ends.
//!
//! The chart creates an empty Secret, and the operator fills it. Its entry `mode` is `permissive` while a gateway or a shard
//! pod runs without the certificate, and `strict` otherwise. So one upgrade takes an installation from plain text to TLS.

mod plan;

use std::collections::BTreeMap;

use anabranch_net::InternalTlsMode;
use anyhow::Context as _;
use jiff::{SignedDuration, Timestamp};
use k8s_openapi::ByteString;
use k8s_openapi::api::core::v1::{Pod, Secret};
use kube::ResourceExt as _;
use kube::api::{ListParams, PostParams};
use rcgen::{
    BasicConstraints, CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair,
    KeyUsagePurpose, date_time_ymd,
};
use tracing::info;

use self::plan::{Identity, LIFETIME, Question, State};
use super::Settings;

const STATE: &str = "state.json";
/// Annotation of the Secret that starts a renewal. The operator removes it when the renewal has started.
const RENEW: &str = "anabranch.dev/renew";
/// Annotations of the Secret for people and for `kubectl wait`.
const MODE: &str = "anabranch.dev/mode";
const RENEWING: &str = "anabranch.dev/renewing";
/// The pods that connect to each other.
const PEERS: &str = "app.kubernetes.io/part-of=anabranch,app.kubernetes.io/component in (gateway,shard),!anabranch.dev/pipe";
/// A certificate is valid this long before it is issued, for nodes whose clock is behind.
const BACKDATING: SignedDuration = SignedDuration::from_hours(24);

/// Takes the next step, if one is due. Returns the Secret as it is afterwards.
pub(super) async fn reconcile(
    client: &kube::Client,
    stored: Secret,
    settings: &Settings,
) -> anyhow::Result<Secret> {
    let (name, namespace) = (stored.name_any(), stored.namespace().unwrap_or_default());
    let pods = kube::Api::<Pod>::namespaced(client.clone(), &namespace);
    let pods = pods.list(&ListParams::default().labels(PEERS)).await;
    let has_plain_pods = pods.context("list the pods")?.iter().any(is_plain);
    let mode = match settings.internal_tls.mode() {
        InternalTlsMode::Auto if has_plain_pods => InternalTlsMode::Permissive,
        InternalTlsMode::Auto => InternalTlsMode::Strict,
        fixed => fixed,
    };
    let secret = updated(&stored, mode, settings, Timestamp::now())?;
    if secret == stored {
        return Ok(stored);
    }
    let is_renewing = secret.annotations().get(RENEWING);
    info!(namespace, secret = name, %mode, is_renewing, "updating the certificate for TLS between pods");
    let secrets = kube::Api::<Secret>::namespaced(client.clone(), &namespace);
    let written = secrets
        .replace(&name, &PostParams::default(), &secret)
        .await;
    written.with_context(|| format!("update Secret {name}"))
}

/// Whether the pod can still run, and has no certificate.
fn is_plain(pod: &Pod) -> bool {
    let phase = pod.status.as_ref().and_then(|it| it.phase.as_deref());
    let mut volumes = pod.spec.iter().flat_map(|it| it.volumes.iter().flatten());
    !matches!(phase, Some("Failed" | "Succeeded")) && !volumes.any(|it| it.name == "internal-tls")
}

fn updated(
    stored: &Secret,
    mode: InternalTlsMode,
    settings: &Settings,
    now: Timestamp,
) -> anyhow::Result<Secret> {
    let mut secret = stored.clone();
    let data = secret.data.get_or_insert_with(BTreeMap::new);
    let state = data
        .get(STATE)
        .map(|it| serde_json::from_slice::<State>(&it.0));
    let state = state.transpose().map_err(|_| {
        // The parser's message could quote a key.
        anyhow::anyhow!(
            "{STATE} of the Secret is damaged: remove the entry to get a new certificate"
        )
    })?;
    let was_renewing = state.as_ref().is_some_and(State::is_renewing);
    let question = Question {
        now,
        step_seconds: settings.internal_tls_renewal_step.into(),
        is_renewal_requested: stored.annotations().contains_key(RENEW),
    };
    let state = State::after(state, &question, || {
        issue(&settings.internal_tls.name(), now)
    })?;
    let own = [
        (STATE, serde_json::to_string(&state)?),
        ("mode", mode.to_string()),
    ];
    for (name, content) in state.files().into_iter().chain(own) {
        data.insert(name.to_owned(), ByteString(content.into_bytes()));
    }
    let annotations = secret.annotations_mut();
    annotations.insert(MODE.to_owned(), mode.to_string());
    annotations.insert(RENEWING.to_owned(), state.is_renewing().to_string());
    // A request during a renewal waits: the next key may have been exposed together with the current one.
    if !was_renewing {
        annotations.remove(RENEW);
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
    let (start, end) = (midnight(now - BACKDATING), midnight(now + LIFETIME));
    let mut authority = CertificateParams::default();
    (authority.not_before, authority.not_after) = (start, end);
    authority.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    authority.key_usages = vec![KeyUsagePurpose::KeyCertSign];
    authority.distinguished_name.push(
        DnType::CommonName,
        format!("Anabranch CA {}", now.as_second()),
    );
    let mut own = CertificateParams::new([name.to_owned()])?;
    (own.not_before, own.not_after) = (start, end);
    own.distinguished_name.push(DnType::CommonName, "Anabranch");
    own.extended_key_usages = vec![
        ExtendedKeyUsagePurpose::ServerAuth,
        ExtendedKeyUsagePurpose::ClientAuth,
    ];
    own.use_authority_key_identifier_extension = true;
    let (authority_key, key) = (KeyPair::generate()?, KeyPair::generate()?);
    Ok(Identity {
        authority: authority.self_signed(&authority_key)?.pem(),
        certificate: own
            .signed_by(&key, &Issuer::new(authority, authority_key))?
            .pem(),
        key: key.serialize_pem(),
        expires_seconds: end.unix_timestamp(),
    })
}
