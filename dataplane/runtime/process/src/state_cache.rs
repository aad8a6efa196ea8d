//! Caches the last known state in files, so that a restarted process can use it at once.
//!
//! **Invariant:** `load` returns a value exactly as it was saved, or nothing.

use std::path::{Path, PathBuf};

use anyhow::Context as _;
use serde::Serialize;
use serde::de::DeserializeOwned;
use tracing::warn;

/// A directory with one JSON file for each saved value.
#[derive(Debug, Clone)]
pub struct StateCache {
    directory: Option<PathBuf>,
}

impl StateCache {
    /// Without a directory, nothing is saved.
    pub fn new(directory: Option<PathBuf>) -> Self {
        Self { directory }
    }

    /// Saves a value, replacing the previous one. A failure is only logged.
    pub fn save(&self, name: &str, value: &impl Serialize) {
        let Some(directory) = &self.directory else {
            return;
        };
        if let Err(error) = write(directory, name, value) {
            warn!(name, %error, "failed to save state for the next start");
        }
    }

    /// Loads a saved value.
    pub fn load<T: DeserializeOwned>(&self, name: &str) -> Option<T> {
        let path = self.directory.as_ref()?.join(name);
        let bytes = std::fs::read(&path).ok()?;
        match serde_json::from_slice(&bytes) {
            Ok(value) => Some(value),
            Err(error) => {
                warn!(name, %error, "saved state is invalid, ignoring it");
                None
            }
        }
    }
}

fn write(directory: &Path, name: &str, value: &impl Serialize) -> anyhow::Result<()> {
    use std::os::unix::fs::OpenOptionsExt as _;
    let temporary = directory.join(format!("{name}.new"));
    let path = directory.join(name);
    let mut options = std::fs::OpenOptions::new();
    // The state may include access keys.
    options.write(true).create(true).truncate(true).mode(0o600);
    let file = options.open(&temporary).context("open")?;
    let mut file = std::io::BufWriter::new(file);
    serde_json::to_writer(&mut file, value).context("write")?;
    file.into_inner().context("write")?;
    std::fs::rename(&temporary, &path).context("rename")
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    const FILE: &str = "state.json";

    #[test]
    fn a_saved_value_is_loaded_and_a_torn_file_is_ignored() {
        let directory = tempfile::tempdir().expect("a directory");
        let path = directory.path().to_owned();
        let state_cache = StateCache::new(Some(path.clone()));
        assert_eq!(state_cache.load::<u32>(FILE), None);
        let pods = BTreeMap::from([("a-0", 1), ("a-1", 2)]);
        state_cache.save(FILE, &pods);
        let loaded: BTreeMap<String, u32> = state_cache.load(FILE).expect("saved");
        assert_eq!(loaded.len(), 2);
        std::fs::write(path.join(FILE), "{\"a-0\":").expect("written");
        assert_eq!(state_cache.load::<BTreeMap<String, u32>>(FILE), None);
        let disabled = StateCache::new(None);
        disabled.save(FILE, &pods);
        assert_eq!(disabled.load::<u32>(FILE), None);
    }
}
