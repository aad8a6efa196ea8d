//! The file `admin-key` of a data directory. It authorizes changes to the pipes of the server (ADR 24).

use std::fs::{self, File};
use std::io::{self, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::Path;

use anabranch_process::Entropy;
use anabranch_user_files::read_text;

pub(crate) const FILE: &str = "admin-key";
const NEW_FILE: &str = "admin-key.new";
const CHARS_MIN: usize = 32;
const FILE_BYTES_MAX: u64 = 1024;

pub(crate) fn read(path: &Path) -> io::Result<String> {
    let secret = read_text(path, FILE_BYTES_MAX)?.trim().to_owned();
    if secret.len() < CHARS_MIN {
        let message = format!("the key has fewer than {CHARS_MIN} characters");
        return Err(io::Error::new(io::ErrorKind::InvalidData, message));
    }
    Ok(secret)
}

/// The caller has locked the directory.
pub(super) fn read_or_create(directory: &Path, entropy: &dyn Entropy) -> io::Result<String> {
    let path = directory.join(FILE);
    let new = directory.join(NEW_FILE);
    match read(&path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => {}
        result => return result,
    }
    let [high, low] = [(); 2].map(|()| entropy.random_u128());
    let secret = format!("{high:032x}{low:032x}");
    // A crash may have left one. `create_new` reports any other error.
    let _ = fs::remove_file(&new);
    let mut options = File::options();
    let mut file = options
        .write(true)
        .create_new(true)
        .mode(0o600)
        .open(&new)?;
    writeln!(file, "{secret}")?;
    file.sync_all()?;
    fs::rename(new, path)?;
    Ok(secret)
}
