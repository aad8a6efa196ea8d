//! What the store of a single server knows about its backup.

use anabranch_backup::Claim;
use anabranch_store::keys::CatalogKey;
use anabranch_store::{Family, Store, WriteSet, commit};
use anyhow::Context as _;
use serde::{Deserialize, Serialize};

const VERSION: u32 = 1;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct StoredClaim {
    pub(crate) version: u32,
    pub(crate) claim: Claim,
    /// No restore point of this data directory has a later round.
    pub(crate) round: u64,
    /// Why the server must not start.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) superseded: Option<String>,
}

fn key() -> Vec<u8> {
    CatalogKey::Installation("backup".to_owned()).encode()
}

impl StoredClaim {
    pub(crate) fn new(claim: Claim) -> Self {
        Self {
            version: VERSION,
            claim,
            round: 0,
            superseded: None,
        }
    }

    /// `None` if the server never had a bucket.
    pub(crate) fn read(store: &dyn Store) -> anyhow::Result<Option<Self>> {
        let bytes = store.get(Family::Catalog, &key());
        let bytes = bytes.context("read the claim on the bucket")?;
        bytes.map(|bytes| Self::decode(&bytes)).transpose()
    }

    fn decode(bytes: &[u8]) -> anyhow::Result<Self> {
        let stored = serde_json::from_slice::<Self>(bytes).ok();
        let stored = stored.filter(|it| it.version == VERSION);
        stored
            .context("the claim on the bucket is of a later release: run the release that wrote it")
    }

    pub(crate) async fn write(&self, store: &dyn Store) -> anyhow::Result<()> {
        let mut set = WriteSet::new();
        set.put_critical(Family::Catalog, key(), serde_json::to_vec(self)?);
        let written = commit(store, set).await;
        written.context("store the claim on the bucket")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_stored_form_is_stable_and_another_version_is_rejected() {
        let stored = StoredClaim::new(Claim::first(255));
        let text = r#"{"version":1,"claim":"0000000001-00000000000000ff","round":0}"#;
        assert_eq!(serde_json::to_string(&stored).unwrap(), text);
        assert_eq!(StoredClaim::decode(text.as_bytes()).unwrap(), stored);
        StoredClaim::decode(text.replace(":1,", ":2,").as_bytes()).unwrap_err();
    }
}
