//! Finds a torn end of RocksDB's manifest: bytes that were not synced before a power loss. RocksDB refuses to open a
//! database with such an end.
//!
//! Nothing is lost without it: the log has what the incomplete flush would have written. Damage to an earlier part looks the same,
//! but the log may not have the rest any more, and RocksDB deletes the tables that a manifest does not name. So the end is cut
//! only after an inspection has read the directory without it.
//!
//! ```text
//! file     blocks of 32 KiB, with padding of less than 7 bytes at the end
//! record   checksum u32 ‖ length of the payload u16 ‖ type u8 ‖ payload    little-endian
//! ```
//!
//! Source: RocksDB's wiki, "Write Ahead Log File Format". Manifests have the same format.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

use anabranch_store::StoreError;
use tracing::warn;

use crate::fault::io_error;

pub(crate) const BLOCK_BYTES: usize = 32 * 1024;
pub(crate) const HEADER_BYTES: usize = 7;

/// The file that names the tables of RocksDB.
#[derive(Clone, Debug)]
pub(crate) struct Manifest {
    pub(crate) path: PathBuf,
    /// Where its first invalid record starts.
    pub(crate) invalid_at: Option<u64>,
}

impl Manifest {
    /// Reads the manifest in RocksDB's directory `rocks`. `None` if there is no database yet.
    pub(crate) fn read(rocks: &Path) -> Result<Option<Self>, StoreError> {
        let fail = |error: io::Error| io_error("read the manifest", &error);
        let current = rocks.join("CURRENT");
        let name = match fs::read(&current) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                // RocksDB would create a new database, and delete the tables.
                let is_new = tables(rocks)?.is_empty();
                return if is_new {
                    Ok(None)
                } else {
                    Err(needs_repair(current, "is missing"))
                };
            }
            read => read.map_err(fail)?,
        };
        let is_name = |name: &&str| {
            let number = name.strip_prefix("MANIFEST-");
            number.is_some_and(|number| number.parse::<u64>().is_ok())
        };
        let name = str::from_utf8(&name)
            .ok()
            .and_then(|it| it.strip_suffix('\n'));
        let Some(name) = name.filter(is_name) else {
            return Err(needs_repair(current, "does not name a manifest"));
        };
        let path = rocks.join(name);
        let bytes = match fs::read(&path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                return Err(needs_repair(path, "is missing, although CURRENT names it"));
            }
            read => read.map_err(fail)?,
        };
        let valid = valid_bytes(&bytes);
        let invalid_at = (valid < bytes.len()).then_some(valid as u64);
        Ok(Some(Self { path, invalid_at }))
    }

    /// Cuts the manifest before its first invalid record.
    pub(crate) fn cut(&self) -> Result<(), StoreError> {
        let Some(at) = self.invalid_at else {
            return Ok(());
        };
        warn!(file = %self.path.display(), at, "removing an incomplete change from the end of a manifest");
        let file = File::options().write(true).open(&self.path);
        let cut = file.and_then(|file| file.set_len(at).and_then(|()| file.sync_all()));
        cut.map_err(|error| io_error("repair the manifest", &error))
    }

    /// The error for a directory that cannot be read with this manifest, because of `effect`.
    pub(crate) fn blame(&self, effect: &StoreError) -> StoreError {
        let fault = match self.invalid_at {
            Some(at) => format!("is damaged at byte {at}"),
            None => "is incomplete".to_owned(),
        };
        let detail = format!(
            "{fault}, and the store cannot do without the rest of this manifest ({effect})"
        );
        needs_repair(self.path.clone(), &detail)
    }
}

fn needs_repair(file: PathBuf, fault: &str) -> StoreError {
    let detail = format!(
        "{fault}. Put the intact file back, or run `anabranch check --repair`, which builds the manifest again from the tables"
    );
    StoreError::NeedsRepair {
        file,
        detail: detail.into(),
    }
}

/// The table files in the folder `rocks`, oldest first. The folder may not exist.
pub(crate) fn tables(rocks: &Path) -> Result<Vec<PathBuf>, StoreError> {
    let fail = |error: io::Error| io_error("list the tables", &error);
    let entries = match fs::read_dir(rocks) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
        listed => listed.map_err(fail)?,
    };
    let paths: io::Result<Vec<_>> = entries.map(|entry| Ok(entry?.path())).collect();
    let mut paths = paths.map_err(fail)?;
    paths.retain(|path| path.extension().is_some_and(|extension| extension == "sst"));
    paths.sort_by_key(|path| (path.as_os_str().len(), path.clone()));
    Ok(paths)
}

/// Where the first invalid record starts.
fn valid_bytes(manifest: &[u8]) -> usize {
    let mut valid = 0;
    for block in manifest.chunks(BLOCK_BYTES) {
        let mut rest = block;
        while let Some((header, after)) = rest.split_first_chunk::<HEADER_BYTES>() {
            let [c0, c1, c2, c3, l0, l1, _] = *header;
            let len = usize::from(u16::from_le_bytes([l0, l1]));
            let is_valid = rest
                .get(HEADER_BYTES - 1..HEADER_BYTES + len)
                .is_some_and(|content| {
                    masked(crc32c::crc32c(content)) == u32::from_le_bytes([c0, c1, c2, c3])
                });
            if !is_valid {
                return valid;
            }
            rest = &after[len..];
            valid += HEADER_BYTES + len;
        }
        valid += rest.len();
    }
    valid
}

/// Masks a checksum as RocksDB does (`util/crc32c.h`).
pub(crate) const fn masked(checksum: u32) -> u32 {
    checksum.rotate_right(15).wrapping_add(0xa282_ead8)
}
