//! Restricts the permissions of files to their owner.

use std::fs::{self, Permissions};
use std::io;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;

/// The permissions of the group and of all other users.
const NOT_OWNER: u32 = 0o077;

/// Removes the permissions of all but the owner from a file or folder, if it exists. Only the owner and root may do that.
pub fn make_private(path: &Path) -> io::Result<()> {
    let mode = match fs::metadata(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        found => found?.permissions().mode(),
    };
    if mode & NOT_OWNER == 0 {
        return Ok(());
    }
    fs::set_permissions(path, Permissions::from_mode(mode & !NOT_OWNER))
}
