//! Writes files in the ustar format of POSIX.

use std::io::{self, Write};

const BLOCK_BYTES: usize = 512;
const NAME_BYTES_MAX: usize = 100;
/// The folder that all files are in.
const FOLDER: &[u8] = b"anabranch-support";

/// Appends a file that only its owner may read. `modified` is in seconds since 1970.
pub(super) fn append(
    archive: &mut impl Write,
    name: &str,
    content: &[u8],
    modified: u64,
) -> io::Result<()> {
    let mut header = [0_u8; BLOCK_BYTES];
    let size = format!("{:011o}", content.len());
    let time = format!("{modified:011o}");
    // The offsets of name, mode, owner, group, size, time, checksum, type, format and the prefix of the name.
    let fields: [(usize, &[u8]); 10] = [
        (0, &name.as_bytes()[..name.len().min(NAME_BYTES_MAX)]),
        (100, b"0000600"),
        (108, b"0000000"),
        (116, b"0000000"),
        (124, size.as_bytes()),
        (136, time.as_bytes()),
        (148, b"        "),
        (156, b"0"),
        (257, b"ustar\x0000"),
        (345, FOLDER),
    ];
    for (offset, value) in fields {
        header[offset..offset + value.len()].copy_from_slice(value);
    }
    let checksum: u32 = header.iter().copied().map(u32::from).sum();
    header[148..155].copy_from_slice(format!("{checksum:06o}\0").as_bytes());
    archive.write_all(&header)?;
    archive.write_all(content)?;
    let padding = content.len().next_multiple_of(BLOCK_BYTES) - content.len();
    archive.write_all(&[0; BLOCK_BYTES][..padding])
}

pub(super) fn finish(archive: &mut impl Write) -> io::Result<()> {
    archive.write_all(&[0; 2 * BLOCK_BYTES])
}
