//! Gives a gateway its access keys, its roles and the keys of the cluster's tokens, and keeps them up to date.

use std::sync::Arc;
use std::time::Duration;

use anabranch_catalog_kube::{Client, LabelledSecret, follow_secrets, issuer_keys};
use anabranch_domain::AccountId;
use anabranch_gateway::{Authenticator, IssuerKeys, KeySource, Services, SharedKeys};
use anabranch_process::{StateCache, Tasks};
use anabranch_wire::sts::KeySet;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};
use tracing::warn;

use super::GatewayOptions;
use super::generated_secrets::GeneratedSecret;
use super::state_cache::{ISSUER_KEYS, KEYS};
use crate::gateways;

/// How often the keys of the cluster are read, and the generated access key is checked.
const POLL_INTERVAL: Duration = Duration::from_secs(30);
/// The timeout of such a request, and the pause after it has failed.
const RETRY_INTERVAL: Duration = Duration::from_secs(5);

/// Creates the authenticator from the options. By default, it uses the access keys in labelled Secrets.
pub(super) async fn create_authenticator(
    options: &GatewayOptions,
    services: &Services,
    client: &Client,
    tasks: &Tasks,
) -> anyhow::Result<Authenticator> {
    let namespace = &options.cluster.namespace;
    let access = &options.access;
    let cached = options.state_cache().load::<Vec<LabelledSecret>>(KEYS);
    if let Some(name) = options.generate_credentials.clone() {
        let secret = GeneratedSecret {
            client: client.clone(),
            namespace: namespace.clone(),
            name,
        };
        // Users read the key as soon as a gateway is ready. A restart must not wait for the Kubernetes API.
        if cached.is_none() {
            fill(&secret).await;
        }
        tasks.spawn("generated access key", keep_filled(secret));
    }

    let account = services.snapshot().account.id;
    let authenticator = if let Some(method) = access.authentication()? {
        gateways::authenticator(&method, access, account, tasks)?
    } else {
        let keys = follow_access_keys(options, account, cached, client.clone(), tasks);
        Authenticator::with_keys(keys, &access.region, access.clock_skew_max)
    };

    // Each namespace has its own audience, so that no installation can use the tokens that it receives at another.
    let audience = format!("anabranch/{namespace}");
    let mut identity = gateways::web_identity(access, &audience, services, tasks)?;
    if access.web_identity_keys.is_none() && authenticator.anonymous_caller().is_none() {
        identity.issuer_keys = follow_issuer_keys(client.clone(), options.state_cache(), tasks);
    }
    Ok(authenticator.with_web_identity(identity))
}

/// Follows the access keys in labelled Secrets. The `cached` ones apply until the Kubernetes API responds.
fn follow_access_keys(
    options: &GatewayOptions,
    account: AccountId,
    cached: Option<Vec<LabelledSecret>>,
    client: Client,
    tasks: &Tasks,
) -> KeySource {
    let keys = Arc::new(SharedKeys::new(account));
    if let Some(secrets) = cached {
        keys.replace(secrets);
    }

    let followed = Arc::clone(&keys);
    let namespace = options.cluster.namespace.clone();
    let state_cache = options.state_cache();
    tasks.spawn("access key watch", async move {
        follow_secrets(client, &namespace, &|secrets| {
            state_cache.save(KEYS, &secrets);
            followed.replace(secrets);
        })
        .await;
    });
    KeySource::Shared(keys)
}

/// Generates the access key again whenever its Secret lacks it. Runs until dropped.
async fn keep_filled(secret: GeneratedSecret) {
    loop {
        let is_filled = fill(&secret).await;
        let pause = if is_filled {
            POLL_INTERVAL
        } else {
            RETRY_INTERVAL
        };
        sleep(pause).await;
    }
}

/// Returns whether the Secret has an access key now.
async fn fill(secret: &GeneratedSecret) -> bool {
    let filled = secret.fill_access_key().await;
    if let Err(error) = &filled {
        warn!(
            error = format!("{error:#}"),
            "cannot check the generated access key, retrying"
        );
    }
    filled.is_ok()
}

/// Polls the keys with which the cluster signs the tokens of service accounts.
fn follow_issuer_keys(client: Client, state_cache: StateCache, tasks: &Tasks) -> IssuerKeys {
    let cached = state_cache
        .load::<String>(ISSUER_KEYS)
        .and_then(|text| KeySet::parse(&text).ok());
    let (sender, receiver) = watch::channel(cached.map(Arc::new));
    tasks.spawn("issuer key fetch", async move {
        let mut has_failed = false;
        loop {
            let fetch = async {
                let text = timeout(RETRY_INTERVAL, issuer_keys(&client)).await??;
                sender.send_replace(Some(Arc::new(KeySet::parse(&text)?)));
                state_cache.save(ISSUER_KEYS, &text);
                anyhow::Ok(())
            };
            let result = fetch.await;
            if let Err(error) = &result
                && !has_failed
            {
                warn!(%error, "cannot read /openid/v1/jwks for workload identity, retrying");
            }
            has_failed = result.is_err();
            sleep(if has_failed {
                RETRY_INTERVAL
            } else {
                POLL_INTERVAL
            })
            .await;
        }
    });
    IssuerKeys::Fetched(receiver)
}
