//! Creates the file `admin-key` of a data directory. The key authorizes changes to the pipes of the server (ADR 24).

use std::fs::{self, File};
use std::io::{self, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::Path;

use anabranch_gateway::admin_key_file::{FILE, read};
use anabranch_process::Entropy;

const NEW_FILE: &str = "admin-key.new";

/// The caller has locked the directory.
pub(super) fn read_or_create(directory: &Path, entropy: &dyn Entropy) -> io::Result<String> {
    let path = directory.join(FILE);
    let new = directory.join(NEW_FILE);
    match read(&path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => {}
        result => return result,
    }

    let high = entropy.random_u128();
    let low = entropy.random_u128();
    let secret = format!("{high:032x}{low:032x}");
    // A crash may have left this file. `create_new` reports any other error.
    let _ = fs::remove_file(&new);
    let mut file = File::options()
        .write(true)
        .create_new(true)
        .mode(0o600)
        .open(&new)?;
    writeln!(file, "{secret}")?;
    file.sync_all()?;
    fs::rename(new, path)?;
    Ok(secret)
}
