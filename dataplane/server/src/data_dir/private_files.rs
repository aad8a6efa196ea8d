//! Keeps other users of the machine from the records and the secrets in a data directory.
//!
//! The directory itself keeps its permissions. It may be a home directory, or the root of a volume whose permissions Kubernetes
//! checks before each start.

use std::path::Path;

use anabranch_gateway::admin_key_file;
use anabranch_store::private_files::make_private;
use tracing::warn;

use super::{CREDENTIALS_FILE, DRILL_FOLDER, KEY_FILE};

/// The entries of a data directory that have records or secrets. A folder protects all that it contains.
const PRIVATE: [&str; 9] = [
    "log",
    "rocks",
    "rocks.repair",
    "filled",
    "migration-1-to-2",
    DRILL_FOLDER,
    CREDENTIALS_FILE,
    admin_key_file::FILE,
    KEY_FILE,
];
/// A repair keeps the old `rocks` under this name, with a number.
const KEPT_BY_REPAIR: &str = "rocks.damaged-";

/// Protects files that others may read, for example after a copy. A failure is only logged, because the files may belong to another user.
pub(crate) fn protect_data_dir(directory: &Path) {
    let entries = match std::fs::read_dir(directory) {
        Ok(entries) => entries.flatten(),
        Err(error) => {
            warn!(path = %directory.display(), %error, "cannot check who may read the data directory");
            return;
        }
    };
    for entry in entries {
        let file_name = entry.file_name();
        let name = file_name.to_string_lossy();
        if (PRIVATE.contains(&&*name) || name.starts_with(KEPT_BY_REPAIR))
            && let Err(error) = make_private(&entry.path())
        {
            warn!(path = %entry.path().display(), %error, "cannot remove the permissions of other users");
        }
    }
}

#[cfg(test)]
mod tests {
    use std::fs::{self, Permissions};
    use std::os::unix::fs::PermissionsExt as _;

    use super::*;

    #[test]
    fn only_the_entries_of_a_server_become_private() {
        let directory = tempfile::tempdir().expect("a directory");
        let expected = [
            ("", 0o2775),
            ("notes", 0o2775),
            ("log", 0o2700),
            ("rocks", 0o2700),
            ("rocks.damaged-1", 0o2700),
        ];
        for (name, _) in expected {
            let path = directory.path().join(name);
            fs::create_dir_all(&path).expect("created");
            fs::set_permissions(&path, Permissions::from_mode(0o2775)).expect("set");
        }
        protect_data_dir(directory.path());
        for (name, mode) in expected {
            let found = directory.path().join(name).metadata().expect("there");
            assert_eq!(found.permissions().mode() & 0o7777, mode, "{name}");
        }
    }
}
