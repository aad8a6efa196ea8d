//! The limits of the pipe state API. A decoded JSON object takes about 700 bytes, so a request is measured before it is decoded.

use anabranch_wire::own_limits::skip_string;

/// The size of an entry, in bytes of JSON. A window of a function has up to 1 MB of state.
pub const ENTRY_BYTES_MAX: usize = 2 << 20;
/// The name of an entry, and each text of a command.
pub const NAME_BYTES_MAX: usize = 2048;
pub const PREFIXES_MAX: usize = 100;
/// The largest response that a worker reads.
pub const LISTED_BYTES_MAX: usize = 32 << 20;
/// All entries of all pipes.
pub const STATE_BYTES_MAX: usize = 256 << 20;
/// Enough for any state of 1 MB, and for the positions of 10,000 shards.
const VALUES_MAX: usize = 600_000;
const OBJECTS_MAX: usize = 200_000;

/// The limit that a request exceeds.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Exceeded {
    #[error("an entry may have {ENTRY_BYTES_MAX} bytes")]
    EntryBytes,
    #[error("a request may have {VALUES_MAX} JSON values, of which {OBJECTS_MAX} may be objects")]
    Values,
}

/// Counts the parts of a request. What is not JSON passes: the decoder names the error, and limits the depth to 128.
pub fn check(body: &[u8]) -> Result<(), Exceeded> {
    let mut values = 0;
    let mut objects = 0;
    let mut depth = 0;
    let mut entry_bytes = 0;
    let mut rest = body;
    while let Some(&byte) = rest.split_off_first() {
        match byte {
            b'"' => entry_bytes += skip_string(&mut rest),
            b'{' | b'[' => {
                depth += 1;
                values += 1;
                objects += usize::from(byte == b'{');
            }
            b'}' | b']' => depth -= 1,
            b',' => values += 1,
            _ => {}
        }
        entry_bytes += usize::from(!byte.is_ascii_whitespace());
        // Entries are the members of a member of the request.
        if depth <= 2 && matches!(byte, b',' | b':') {
            entry_bytes = 0;
        }
        // The end of the request counts with the last entry.
        if entry_bytes > ENTRY_BYTES_MAX + "}}".len() {
            return Err(Exceeded::EntryBytes);
        }
        if values > VALUES_MAX || objects > OBJECTS_MAX {
            return Err(Exceeded::Values);
        }
    }
    Ok(())
}
