//! Generates the keys of the Secrets that the chart creates empty. Random values in a chart would differ in each rendering.

use std::collections::BTreeMap;
use std::time::Duration;

use anabranch_catalog_kube::{Client, fill_secret};
use anabranch_process::{Entropy as _, SystemEntropy};
use anyhow::Context as _;
use base64_simd::STANDARD;
use tokio::time::timeout;

const FILL_TIMEOUT: Duration = Duration::from_secs(5);

/// A Secret whose missing entries a gateway generates.
#[derive(Clone)]
pub(super) struct GeneratedSecret {
    pub(super) client: Client,
    pub(super) namespace: String,
    pub(super) name: String,
}

impl GeneratedSecret {
    pub(super) async fn fill_access_key(&self) -> anyhow::Result<()> {
        let id = format!("AKIA{:016X}", SystemEntropy::new().random_u128() >> 64);
        let entries = [
            ("accessKeyId", id),
            ("secretAccessKey", random_text::<30>()),
        ];
        self.fill(&entries).await.map(drop)
    }

    /// Returns the key, which another gateway may have generated.
    pub(super) async fn fill_token_key(&self) -> anyhow::Result<Vec<u8>> {
        let mut entries = self.fill(&[("key", random_text::<48>())]).await?;
        entries
            .remove("key")
            .context("the Secret has no entry `key`")
    }

    async fn fill(&self, entries: &[(&str, String)]) -> anyhow::Result<BTreeMap<String, Vec<u8>>> {
        let filling = fill_secret(&self.client, &self.namespace, &self.name, entries);
        let what = || format!("generate the key in the Secret {}", self.name);
        timeout(FILL_TIMEOUT, filling)
            .await
            .with_context(what)?
            .with_context(what)
    }
}

/// Letters and digits, which need no quotes in a shell or in YAML.
fn random_text<const BYTES: usize>() -> String {
    let mut bytes = [0; BYTES];
    SystemEntropy::new().fill(&mut bytes);
    STANDARD
        .encode_to_string(bytes)
        .replace('+', "p")
        .replace('/', "s")
}
