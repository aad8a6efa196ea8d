//! The file that says that a data directory was restored, and still has the open shards of the backup.

use std::fs::{self, File};
use std::io::{self, Write as _};
use std::path::Path;

use anabranch_process::Entropy;
use anyhow::Context as _;
use serde::{Deserialize, Serialize};

use crate::data_dir::sync_directory;

pub(super) const FILE: &str = "RESTORED";
const NEW_FILE: &str = "RESTORED.new";
const VERSION: u32 = 1;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Marker {
    version: u32,
    /// A random number, by which a start recognizes the streams that an interrupted start has completed.
    pub(super) id: u64,
    /// All streams of the backup have new shards, and only damaged logs remain to be closed.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) is_replaced: bool,
}

impl Marker {
    pub(crate) fn new(entropy: &dyn Entropy) -> Self {
        let mut bytes = [0; 8];
        entropy.fill(&mut bytes);
        Self::with_id(u64::from_be_bytes(bytes))
    }

    pub(super) fn with_id(id: u64) -> Self {
        Self {
            version: VERSION,
            id,
            is_replaced: false,
        }
    }

    /// `None` if `directory` needs no new shards.
    pub(crate) fn read(directory: &Path) -> anyhow::Result<Option<Self>> {
        let path = directory.join(FILE);
        let bytes = match fs::read(&path) {
            // The store reports what is wrong with the directory itself.
            Err(_) if !path.exists() => return Ok(None),
            read => read.with_context(|| format!("read {}", path.display()))?,
        };
        let marker = serde_json::from_slice::<Self>(&bytes)
            .ok()
            .filter(|marker| marker.version == VERSION);
        marker.map(Some).with_context(|| {
            format!(
                "{} is damaged or of a later release: restore the backup again with this release",
                path.display()
            )
        })
    }

    /// The caller syncs the directory.
    pub(crate) fn write(self, directory: &Path) -> io::Result<()> {
        let path = directory.join(NEW_FILE);
        let mut file = File::create(&path)?;
        file.write_all(&serde_json::to_vec(&self)?)?;
        file.sync_all()?;
        fs::rename(path, directory.join(FILE))
    }

    pub(super) fn set_replaced(mut self, directory: &Path) -> anyhow::Result<()> {
        self.is_replaced = true;
        self.write(directory)
            .and_then(|()| sync_directory(directory))
            .with_context(|| format!("write {}", directory.join(FILE).display()))
    }

    pub(super) fn remove(directory: &Path) -> anyhow::Result<()> {
        let path = directory.join(FILE);
        fs::remove_file(&path)
            .and_then(|()| sync_directory(directory))
            .with_context(|| format!("remove {}", path.display()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_stored_form_is_stable_and_another_version_is_rejected() {
        let directory = tempfile::tempdir().unwrap();
        let directory = directory.path();
        let marker = Marker {
            version: 1,
            id: 7,
            is_replaced: false,
        };
        assert_eq!(Marker::read(directory).unwrap(), None);
        marker.write(directory).unwrap();
        let stored = fs::read_to_string(directory.join(FILE)).unwrap();
        assert_eq!(stored, r#"{"version":1,"id":7}"#);
        assert_eq!(Marker::read(directory).unwrap(), Some(marker));
        marker.set_replaced(directory).unwrap();
        let stored = fs::read_to_string(directory.join(FILE)).unwrap();
        assert_eq!(stored, r#"{"version":1,"id":7,"is_replaced":true}"#);
        fs::write(directory.join(FILE), r#"{"version":2,"id":7}"#).unwrap();
        Marker::read(directory).unwrap_err();
    }
}
