//! The state cache of a gateway: the last known streams, access keys and pod addresses.
//!
//! The cache survives a restart of the container but not of the pod. A gateway that restarts while the Kubernetes API
//! is unavailable continues with it. A new pod does not need it, because Kubernetes cannot create pods without its API.

use std::fs::{self, File};
use std::io::{self, BufReader, BufWriter, Seek as _, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use anabranch_catalog::Catalog as _;
use anabranch_catalog_kube::{CatalogObjects, KubernetesCatalog};
use tokio::time::sleep;
use tracing::warn;

/// Minimum time between two writes of the catalog.
const SAVE_INTERVAL_MIN: Duration = Duration::from_secs(1);

/// Cache entry with the custom resources of the streams.
const CATALOG: &str = "catalog.json";
/// Cache entry with the access keys from labelled Secrets.
pub(super) const KEYS: &str = "keys.json";
/// Cache entry with the keys that sign the tokens of service accounts.
pub(super) const ISSUER_KEYS: &str = "issuer-keys.json";
/// Cache entry with a generated token key that is not mounted yet.
pub(super) const TOKEN_KEY: &str = "token-key.json";
/// Cache entry with the addresses of the shard pods.
pub(super) const PODS: &str = "pods.json";

/// Writes the changes of the catalog to the cache in `directory`.
pub(super) async fn save_catalog(directory: Option<PathBuf>, catalog: Arc<KubernetesCatalog>) {
    let Some(directory) = directory else {
        return;
    };
    let mut file: Option<CatalogFile> = None;
    let mut versions = catalog.subscribe();
    versions.mark_changed();
    while versions.changed().await.is_ok() {
        if catalog.is_listed() {
            let appendable = file.take().filter(CatalogFile::has_room);
            let saved = match appendable.zip(catalog.changed_objects()) {
                Some((open, changed)) if changed.has_changes() => open.append(&changed),
                Some((open, _)) => Ok(open),
                None => CatalogFile::create(&directory, &catalog.objects()),
            };
            match saved {
                Ok(open) => file = Some(open),
                Err(error) => warn!(%error, "catalog not saved for the next start"),
            }
        }
        sleep(SAVE_INTERVAL_MIN).await;
    }
}

/// The catalog as of the last complete write to the cache in `directory`.
pub(super) fn saved_catalog(directory: &Path) -> Option<CatalogObjects> {
    let file = BufReader::new(File::open(directory.join(CATALOG)).ok()?);
    let mut exports = Vec::new();
    for line in serde_json::Deserializer::from_reader(file).into_iter() {
        match line {
            Ok(export) => exports.push(export),
            Err(error) => {
                warn!(%error, "end of the saved catalog is invalid, ignoring it");
                break;
            }
        }
    }
    exports.into_iter().rev().reduce(CatalogObjects::on_top_of)
}

/// A file of JSON lines. The first has all objects, and each later one has changes.
///
/// The file is replaced when it has grown by half. So on average a change costs three times its size, in a catalog of any size.
struct CatalogFile {
    writer: BufWriter<File>,
    bytes: u64,
    bytes_max: u64,
}

impl CatalogFile {
    fn create(directory: &Path, all: &CatalogObjects) -> io::Result<Self> {
        let temporary = directory.join(format!("{CATALOG}.new"));
        let mut options = File::options();
        options.write(true).create(true).truncate(true).mode(0o600);
        let mut writer = BufWriter::new(options.open(&temporary)?);
        let bytes = write_line(&mut writer, all)?;
        fs::rename(temporary, directory.join(CATALOG))?;
        Ok(Self {
            writer,
            bytes,
            bytes_max: bytes + bytes / 2,
        })
    }

    /// Takes `self`, because nothing may follow a line that has failed.
    fn append(mut self, changed: &CatalogObjects) -> io::Result<Self> {
        self.bytes = write_line(&mut self.writer, changed)?;
        Ok(self)
    }

    fn has_room(&self) -> bool {
        self.bytes < self.bytes_max
    }
}

/// Returns the new size of the file.
fn write_line(writer: &mut BufWriter<File>, objects: &CatalogObjects) -> io::Result<u64> {
    serde_json::to_writer(&mut *writer, objects)?;
    writer.write_all(b"\n")?;
    writer.flush()?;
    writer.stream_position()
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    /// The streams `names`, as a complete catalog without the member `replaces`.
    fn streams(names: &[&str]) -> Value {
        let object = |name| json!({ "metadata": { "name": name }, "spec": {} });
        let streams: Vec<_> = names.iter().map(object).collect();
        json!({ "streams": streams, "shards": [], "reshards": [], "consumers": [], "queues": [] })
    }

    fn export(present: &[&str], replaced: &[&str]) -> CatalogObjects {
        let mut export = streams(present);
        let id = |name| json!({ "kind": "Stream", "name": name });
        export["replaces"] = replaced.iter().map(id).collect();
        serde_json::from_value(export).expect("an export")
    }

    fn saved_names(directory: &Path) -> Value {
        let saved = json!(saved_catalog(directory).expect("a catalog"));
        let streams = saved["streams"].as_array().expect("a list").iter();
        streams.map(|it| it["metadata"]["name"].clone()).collect()
    }

    #[test]
    fn a_cache_of_one_object_without_a_line_break_is_read() {
        let directory = tempfile::tempdir().expect("a directory");
        let path = directory.path();
        assert!(saved_catalog(path).is_none());
        fs::write(path.join(CATALOG), streams(&["a"]).to_string()).expect("written");
        assert_eq!(saved_names(path), json!(["a"]));
    }

    #[test]
    fn changes_are_appended_up_to_a_bound_and_a_torn_one_is_ignored() -> io::Result<()> {
        let directory = tempfile::tempdir()?;
        let path = directory.path();
        let mut file = CatalogFile::create(path, &export(&["a", "b"], &[]))?;
        file = file.append(&export(&[], &["a"]))?;
        assert!(file.has_room());
        file = file.append(&export(&["c"], &["c"]))?;
        assert!(!file.has_room());
        assert_eq!(saved_names(path), json!(["c", "b"]));
        file.writer.get_ref().set_len(file.bytes - 5)?;
        assert_eq!(saved_names(path), json!(["b"]));
        Ok(())
    }
}
