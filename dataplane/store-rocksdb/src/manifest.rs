//! Removes the end of RocksDB's manifest that was not synced before a power loss. RocksDB refuses to open a database with it.
//!
//! Nothing is lost: the log has what the incomplete flush would have written. After damage to an earlier part, the log may not
//! have it any more. The start then fails with [`StoreError::Corrupt`].
//!
//! ```text
//! file     blocks of 32 KiB, with padding of less than 7 bytes at the end
//! record   checksum u32 ‖ length of the payload u16 ‖ type u8 ‖ payload    little-endian
//! ```
//!
//! Source: RocksDB's wiki, "Write Ahead Log File Format". Manifests have the same format.

use std::fs::{self, File};
use std::io;
use std::path::Path;

use anabranch_store::StoreError;
use tracing::warn;

use crate::fault::io_error;

pub(crate) const BLOCK_BYTES: usize = 32 * 1024;
pub(crate) const HEADER_BYTES: usize = 7;

/// Cuts the manifest in RocksDB's directory `path` before its first invalid record. The directory may not exist yet.
pub(crate) fn cut_torn_end(path: &Path) -> Result<(), StoreError> {
    let fail = |error: io::Error| io_error("repair the manifest", &error);
    let Ok(current) = fs::read_to_string(path.join("CURRENT")) else {
        // A new database, or damage that RocksDB reports.
        return Ok(());
    };
    let path = path.join(current.trim_end());
    let manifest = fs::read(&path).map_err(fail)?;
    let valid = valid_bytes(&manifest);
    if valid < manifest.len() {
        let bytes = manifest.len() - valid;
        warn!(file = %path.display(), bytes, "removed an incomplete change from the end of a manifest");
        let file = File::options().write(true).open(&path).map_err(fail)?;
        let cut = file.set_len(valid as u64).and_then(|()| file.sync_all());
        cut.map_err(fail)?;
    }
    Ok(())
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
