//! Distinguishes a torn write at the end of RocksDB's write-ahead log from damage, by the rules of the release that wrote the
//! log.
//!
//! RocksDB 11.8 cannot: it skips zeros, takes a damaged length for the end of the file, and never returns from a header with
//! the type of a recycled log.
//!
//! ```text
//! file       blocks of 32 KiB, with padding of less than 7 bytes at the end
//! fragment   checksum u32 ‖ length of the payload u16 ‖ type u8 ‖ payload    little-endian, within one block
//! record     one Full fragment, or First ‖ Middle* ‖ Last: one group commit
//! ```
//!
//! A group was synced before the next one was written, so no record starts after an incomplete one.

use std::fs::File;
use std::io::{self, Read};
use std::path::Path;

use anabranch_store::{Family, StoreError};

use crate::fault::io_error;
use crate::manifest::{BLOCK_BYTES, HEADER_BYTES, masked};

/// A disk writes this much atomically.
const SECTOR_BYTES: usize = 512;

/// This many zeros up to the end of a sector were never written. Fewer may be the end of a value.
const ZEROS_MIN: usize = 16;

/// Where the last complete record of the file ends. Fails with [`StoreError::Corrupt`] if the file is damaged.
pub(super) fn complete_bytes(path: &Path) -> Result<u64, StoreError> {
    let fail = |error: io::Error| io_error("read the write-ahead log of format 1", &error);
    let damaged = |Damage(at)| StoreError::Corrupt {
        doing: "open format 1",
        family: Family::Log,
        entry: None,
        detail: format!("{} is damaged at byte {at}", path.display()).into(),
    };
    let file = File::open(path).map_err(fail)?;
    let mut scan = Scan::default();
    let mut block = Vec::with_capacity(BLOCK_BYTES);
    let mut start = 0;
    loop {
        block.clear();
        let read = (&file).take(BLOCK_BYTES as u64).read_to_end(&mut block);
        if read.map_err(fail)? == 0 {
            return match scan.invalid {
                Some(invalid) if !invalid.is_incomplete => Err(damaged(Damage(invalid.offset))),
                _ => Ok(scan.complete_bytes),
            };
        }
        scan.block(&block, start).map_err(damaged)?;
        start += block.len() as u64;
    }
}

/// The offset of damage in the file.
struct Damage(u64);

#[derive(Default)]
struct Scan {
    complete_bytes: u64,
    /// A record has started after `complete_bytes`.
    is_in_record: bool,
    /// The first invalid fragment of the file.
    invalid: Option<InvalidFragment>,
}

#[derive(Clone, Copy)]
struct InvalidFragment {
    offset: u64,
    /// Whether the fragment looks like an incomplete write, and not like damage.
    is_incomplete: bool,
}

impl Scan {
    fn block(&mut self, block: &[u8], start: u64) -> Result<(), Damage> {
        let mut at = 0;
        while block.len() - at >= HEADER_BYTES {
            let offset = start + at as u64;
            let Some(Fragment { part, len }) = fragment(&block[at..]) else {
                if self.invalid.is_none() {
                    // Its length may be wrong, so a record can start at any later byte.
                    if (at + 1..block.len()).any(|later| starts_record(&block[later..])) {
                        return Err(Damage(offset));
                    }
                    self.invalid = Some(InvalidFragment {
                        offset,
                        is_incomplete: is_incomplete(&block[at..], at),
                    });
                }
                return Ok(());
            };
            at += len;
            match (self.invalid, part, self.is_in_record) {
                // The disk wrote the pages of the incomplete record in another order.
                (Some(_), Part::Middle | Part::Last, _) | (None, Part::Middle, true) => {}
                (Some(invalid), ..) => return Err(Damage(invalid.offset)),
                (None, Part::Full, false) | (None, Part::Last, true) => {
                    self.is_in_record = false;
                    self.complete_bytes = start + at as u64;
                }
                (None, Part::First, false) => self.is_in_record = true,
                (None, ..) => return Err(Damage(offset)),
            }
        }
        Ok(())
    }
}

#[derive(Clone, Copy)]
enum Part {
    Full,
    First,
    Middle,
    Last,
}

struct Fragment {
    part: Part,
    /// The length in bytes, including the header.
    len: usize,
}

/// The fragment at the start of `bytes`, if it is valid.
fn fragment(bytes: &[u8]) -> Option<Fragment> {
    let [c0, c1, c2, c3, l0, l1, kind] = *bytes.first_chunk::<HEADER_BYTES>()?;
    let part = match kind {
        // From 9 on, RocksDB's notes about the log itself. The odd ones after 9 belong to recycled logs, as do 5 to 8.
        1 | 9 => Part::Full,
        10.. if kind % 2 == 0 => Part::Full,
        2 => Part::First,
        3 => Part::Middle,
        4 => Part::Last,
        _ => return None,
    };
    let len = HEADER_BYTES + usize::from(u16::from_le_bytes([l0, l1]));
    let checksum = masked(crc32c::crc32c(bytes.get(HEADER_BYTES - 1..len)?));
    (checksum == u32::from_le_bytes([c0, c1, c2, c3])).then_some(Fragment { part, len })
}

fn starts_record(bytes: &[u8]) -> bool {
    // The type first, because a checksum costs more.
    matches!(bytes.get(HEADER_BYTES - 1), Some(1 | 2)) && fragment(bytes).is_some()
}

/// Whether the invalid fragment at the start of `bytes` is cut short or has an unwritten sector. `at` is its place in the block.
fn is_incomplete(bytes: &[u8], at: usize) -> bool {
    let is_zero = |bytes: &[u8]| bytes.iter().all(|byte| *byte == 0);
    let len = HEADER_BYTES + usize::from(u16::from_le_bytes([bytes[4], bytes[5]]));
    let Some(fragment) = bytes
        .get(..len)
        .filter(|fragment| !is_zero(&fragment[..HEADER_BYTES]))
    else {
        return true;
    };
    let (head, rest) = fragment.split_at((SECTOR_BYTES - at % SECTOR_BYTES).min(len));
    let mut sectors = std::iter::once(head).chain(rest.chunks(SECTOR_BYTES));
    sectors.any(|sector| sector.len() >= ZEROS_MIN && is_zero(sector))
}
