//! Reads the file `admin-key` of a data directory, for the server and for the commands. The key authorizes changes to the
//! pipes of a single server (ADR 24).

use std::io;
use std::path::Path;

use anabranch_user_files::read_text;

/// The name of the file in the data directory.
pub const FILE: &str = "admin-key";
const CHARS_MIN: usize = 32;
const FILE_BYTES_MAX: u64 = 1024;

/// Returns the secret in the file at `path`. Fails if it is too short.
pub fn read(path: &Path) -> io::Result<String> {
    let secret = read_text(path, FILE_BYTES_MAX)?.trim().to_owned();
    if secret.len() < CHARS_MIN {
        let message = format!("the key has fewer than {CHARS_MIN} characters");
        return Err(io::Error::new(io::ErrorKind::InvalidData, message));
    }
    Ok(secret)
}
