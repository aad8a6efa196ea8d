//! Gives a gateway its access keys, its roles and the keys of the cluster's tokens, and keeps them up to date.

use std::sync::Arc;
use std::time::Duration;

use anabranch_catalog_kube::{Client, LabelledSecret, follow_secrets, issuer_keys};
use anabranch_gateway::{Authenticator, IssuerKeys, KeySource, Services, SharedKeys};
use anabranch_process::StateCache;
use anabranch_wire::sts::KeySet;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};
use tracing::warn;

use super::GatewayOptions;
use super::generated_secrets::GeneratedSecret;
use super::process::Process;
use super::state_cache::{ISSUER_KEYS, KEYS};
use crate::standalone::serve::authenticator;
use crate::standalone::web_identity::web_identity;

/// How often the keys of the cluster are read, and the generated access key is checked.
const POLL_INTERVAL: Duration = Duration::from_secs(30);
/// The timeout of such a request, and the pause after it has failed.
const RETRY_INTERVAL: Duration = Duration::from_secs(5);

/// Creates the authenticator from the options. By default, it uses the access keys in labelled Secrets.
pub(super) async fn create_authenticator(
    options: &GatewayOptions,
    services: &Services,
    client: &Client,
    state_cache: &StateCache,
    process: &Process,
) -> anyhow::Result<Authenticator> {
    let namespace = &options.cluster.namespace;
    let cached = state_cache.load::<Vec<LabelledSecret>>(KEYS);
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
        process
            .background
            .spawn("generated access key", async move {
                loop {
                    let is_filled = fill(&secret).await;
                    sleep(if is_filled {
                        POLL_INTERVAL
                    } else {
                        RETRY_INTERVAL
                    })
                    .await;
                }
            });
    }
    let account = services.snapshot().account.id;
    let region = &options.region;
    let skew = options.clock_skew_max;
    let tasks = &process.background;
    let authenticator = if let Some(method) = &options.authentication {
        authenticator(method, account, region, skew, tasks)?
    } else {
        let keys = Arc::new(SharedKeys::new(account));
        if let Some(secrets) = cached {
            keys.replace(secrets);
        }
        let followed = Arc::clone(&keys);
        let namespace = namespace.clone();
        let client = client.clone();
        let state_cache = state_cache.clone();
        process.background.spawn("access key watch", async move {
            follow_secrets(client, &namespace, |secrets| {
                state_cache.save(KEYS, &secrets);
                followed.replace(secrets);
            })
            .await;
        });
        Authenticator::with_keys(KeySource::Shared(keys), region, skew)
    };
    // Each namespace has its own audience, so that no installation can use the tokens that it receives at another.
    let audience = format!("anabranch/{namespace}");
    let mut identity = web_identity(&options.web_identity, &audience, services, tasks)?;
    if options.web_identity.keys.is_none() && authenticator.anonymous_caller().is_none() {
        identity.issuer_keys = follow_issuer_keys(client.clone(), state_cache.clone(), process);
    }
    Ok(authenticator.with_web_identity(identity))
}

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

fn follow_issuer_keys(client: Client, state_cache: StateCache, process: &Process) -> IssuerKeys {
    let cached = state_cache.load::<String>(ISSUER_KEYS);
    let cached = cached.and_then(|text| KeySet::parse(&text).ok());
    let (sender, receiver) = watch::channel(cached.map(Arc::new));
    process.background.spawn("issuer key fetch", async move {
        let mut has_failed = false;
        loop {
            let fetch = async {
                let text = timeout(RETRY_INTERVAL, issuer_keys(&client)).await??;
                sender.send_replace(Some(Arc::new(KeySet::parse(&text)?)));
                state_cache.save(ISSUER_KEYS, &text);
                anyhow::Ok(())
            };
            let result = fetch.await;
            if let (Err(error), false) = (&result, has_failed) {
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
