//! Reads the token key of a gateway, at the start and whenever it changes.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use anabranch_gateway::{TokenKeyRotation, TokenKeys, TokenSecret, TokenSecrets};
use anabranch_net::RELOAD_INTERVAL;
use anabranch_process::{Entropy as _, StateCache, SystemEntropy, Tasks};
use anabranch_wire::opaque_token::TokenKey;
use anyhow::Context as _;
use ring::digest::{SHA256, digest};
use tokio::task::spawn_blocking;
use tokio::time::sleep;
use tracing::{error, warn};

use super::generated_secrets::GeneratedSecret;
use super::state_cache::TOKEN_KEY;

/// The keys that encrypt tokens. All gateways need the same ones. `secret` is the Secret that `path` is mounted from.
pub(super) async fn follow_token_key(
    path: Option<PathBuf>,
    secret: Option<GeneratedSecret>,
    delay: Duration,
    cache: StateCache,
    tasks: &Tasks,
) -> anyhow::Result<Arc<TokenKeys>> {
    let Some(path) = path else {
        warn!(
            "no --token-key-file: shard iterators are valid only at this gateway and until it restarts"
        );
        let mut secret = [0; TokenKey::LEN];
        SystemEntropy::new().fill(&mut secret);
        return Ok(Arc::new(TokenKey::new(&secret).into()));
    };

    let mut secrets = read(&path, secret.as_ref(), &cache).await?;
    let mut rotation = TokenKeyRotation::new(secrets, delay, Instant::now());
    let keys = rotation.keys();
    tasks.spawn("token key reload", async move {
        let mut has_failed = false;
        loop {
            sleep(RELOAD_INTERVAL).await;
            let result = read(&path, secret.as_ref(), &cache).await;
            if let Err(error) = &result
                && !has_failed
            {
                error!(
                    error = format!("{error:#}"),
                    "reload failed; the last valid token key stays in use"
                );
            }
            has_failed = result.is_err();
            secrets = result.unwrap_or(secrets);
            rotation.update(secrets, Instant::now());
        }
    });
    Ok(keys)
}

/// Reads the current and the previous secret. A missing current one is generated in `secret`.
async fn read(
    path: &Path,
    secret: Option<&GeneratedSecret>,
    cache: &StateCache,
) -> anyhow::Result<TokenSecrets> {
    let previous_path = path.with_added_extension("previous");
    // In this order, a change between the reads loses no key: the old key is then read twice.
    let mounted = read_file(path).await?;
    let previous = read_file(&previous_path).await?;
    let current = match (mounted, secret) {
        (Some(bytes), _) => bytes,
        // The kubelet takes a minute to mount a new entry.
        (None, Some(secret)) => match secret.fill_token_key().await {
            Ok(bytes) => {
                cache.save(TOKEN_KEY, &bytes);
                bytes
            }
            Err(error) => cache.load(TOKEN_KEY).ok_or(error)?,
        },
        (None, None) => anyhow::bail!("read the token key {}: no such file", path.display()),
    };
    Ok(TokenSecrets {
        current: derive(&current, path)?,
        previous: previous
            .map(|bytes| derive(&bytes, &previous_path))
            .transpose()?,
    })
}

async fn read_file(path: &Path) -> anyhow::Result<Option<Vec<u8>>> {
    let owned = path.to_owned();
    match spawn_blocking(move || std::fs::read(owned)).await? {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        read => read
            .map(Some)
            .with_context(|| format!("read the token key {}", path.display())),
    }
}

fn derive(bytes: &[u8], path: &Path) -> anyhow::Result<TokenSecret> {
    anyhow::ensure!(
        bytes.len() >= TokenKey::LEN,
        "the token key {} is shorter than {} bytes; `head -c 32 /dev/urandom` creates one",
        path.display(),
        TokenKey::LEN
    );
    let mut secret = [0; TokenKey::LEN];
    secret.copy_from_slice(digest(&SHA256, bytes).as_ref());
    Ok(secret)
}
