//! The data directory of a single server or a shard pod: the names of its files, and how a start inspects and opens it.

mod closed_store;
mod private_files;
mod shard_names;
mod slow_start;

use std::fs::File;
use std::io;
use std::path::Path;

pub(crate) use closed_store::ClosedStore;
pub(crate) use shard_names::ShardNames;
pub(crate) use slow_start::answering_probes;

/// The keys for encryption at rest, unless `--encryption-keys` names another file.
pub(crate) const KEY_FILE: &str = "encryption-keys.yaml";
/// The access keys that a restore has taken from the backup.
pub(crate) const CREDENTIALS_FILE: &str = "credentials.yaml";
/// The history of the guarded clock.
pub(crate) const CLOCK_HISTORY_FILE: &str = "clock.json";
/// A data directory with this folder is a restore drill.
pub(crate) const DRILL_FOLDER: &str = "drill";

/// The kind of process that uses a data directory. Only the shards of a pod can have replicas elsewhere.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Owner {
    SingleServer,
    ShardPod,
}

/// Makes the entries of `directory` durable.
pub(crate) fn sync_directory(directory: &Path) -> io::Result<()> {
    File::open(directory)?.sync_all()
}
