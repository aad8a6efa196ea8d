//! Encodes and decodes the frames of the log: one frame for each group commit. It does no I/O.
//!
//! ```text
//! frame      header ‖ operations ‖ values ‖ padding to 8 bytes
//! header      0 checksum u32             4 bytes of operations u32   8 bytes of values u32
//!            12 epoch u32               16 segment u64              24 offset u32
//!            28 synced: offset u32      32 synced: segment u64
//! operation   0 kind u8                  1 family u8                 2 bytes of the key u16
//!             4 bytes of the value, or of the end of the range, u32  8 checksum of the value u32
//!            12 offset of the value in the frame u32                16 key ‖ end of the range
//! ```
//!
//! The checksum of the header covers the ID of the data directory, the header and the operations. Producers do not know the
//! ID, so no record can look like a frame. Segment and offset tell a frame from what was at its place before the segment was
//! written over. The epoch does so for frames that a crash left behind the end of the log: it increases with each start.
//!
//! Each frame says up to where the log was on stable storage before it. A damaged frame before that point was acknowledged,
//! and any other is an incomplete write.
//!
//! Frames have the version of the data directory. A frame with a valid checksum is never an incomplete write: if one of its
//! operations is unknown, [`Frame::verify`] fails.

use std::fmt;

use anabranch_store::{Family, Operation, StoreError};
use bytes::Bytes;

pub(crate) const HEADER_BYTES: usize = 40;
const OPERATION_BYTES: usize = 16;
/// The length of the ID of a shard, with which the key of a log entry begins.
const SHARD_BYTES: usize = 16;
/// Frames start at multiples of this.
pub(crate) const ALIGNMENT: u32 = 8;

const PUT: u8 = 1;
const DELETE: u8 = 2;
const DELETE_RANGE: u8 = 3;

/// A place in the log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct LogPosition {
    pub(crate) segment: u64,
    pub(crate) offset: u32,
}

impl LogPosition {
    pub(crate) fn start_of(segment: u64) -> Self {
        Self { segment, offset: 0 }
    }
}

/// Where a value is, and its CRC-32C.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ValuePointer {
    pub(crate) position: LogPosition,
    pub(crate) len: u32,
    pub(crate) checksum: u32,
}

impl ValuePointer {
    /// Whether `value` has the checksum.
    pub(crate) fn matches(self, value: &[u8]) -> bool {
        crc32c::crc32c(value) == self.checksum
    }
}

/// The fields of a frame header other than the lengths and the checksum.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Placement {
    pub(crate) position: LogPosition,
    pub(crate) epoch: u32,
    /// All of the log before this position was on stable storage.
    pub(crate) synced: LogPosition,
}

/// An operation as the log stores it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum StoredOperation<'a> {
    Put {
        family: Family,
        key: &'a [u8],
        value: ValuePointer,
    },
    Delete {
        family: Family,
        key: &'a [u8],
    },
    DeleteRange {
        family: Family,
        start: &'a [u8],
        end: &'a [u8],
    },
}

impl StoredOperation<'_> {
    pub(crate) fn family(&self) -> Family {
        match self {
            Self::Put { family, .. }
            | Self::Delete { family, .. }
            | Self::DeleteRange { family, .. } => *family,
        }
    }
}

/// Collects the operations of a group.
#[derive(Debug)]
pub(crate) struct FrameBuilder {
    /// The header, still empty, and the operations.
    bytes: Vec<u8>,
    values: Vec<Value>,
    value_bytes: usize,
}

#[derive(Debug)]
struct Value {
    bytes: Bytes,
    /// Where the operation starts in the frame.
    operation: usize,
}

impl FrameBuilder {
    pub(crate) fn new() -> Self {
        Self {
            bytes: vec![0; HEADER_BYTES],
            values: Vec::new(),
            value_bytes: 0,
        }
    }

    pub(crate) fn add(&mut self, operation: &Operation) {
        match operation {
            Operation::Put { family, key, value } => {
                self.put(*family, key, value.clone(), crc32c::crc32c(value));
            }
            Operation::Delete { family, key } => self.header(DELETE, *family, key, 0, 0),
            Operation::DeleteRange { family, range } => {
                self.header(DELETE_RANGE, *family, range.start(), range.end().len(), 0);
                self.bytes.extend_from_slice(range.end());
            }
        }
    }

    /// Adds a value whose CRC-32C is known.
    pub(crate) fn put(&mut self, family: Family, key: &[u8], value: Bytes, checksum: u32) {
        let operation = self.bytes.len();
        self.header(PUT, family, key, value.len(), checksum);
        self.value_bytes += value.len();
        self.values.push(Value {
            bytes: value,
            operation,
        });
    }

    fn header(&mut self, kind: u8, family: Family, key: &[u8], len: usize, checksum: u32) {
        self.bytes.extend_from_slice(&[kind, family as u8]);
        let key_bytes = u16::try_from(key.len()).expect("a key is short");
        self.bytes.extend_from_slice(&key_bytes.to_be_bytes());
        self.bytes.extend_from_slice(&length(len).to_be_bytes());
        self.bytes.extend_from_slice(&checksum.to_be_bytes());
        self.bytes.extend_from_slice(&[0; 4]);
        self.bytes.extend_from_slice(key);
    }

    /// Places the values of a shard beside each other, so that their space can be released together. Returns their order.
    fn place_values(&mut self) -> Vec<usize> {
        let bytes = &self.bytes;
        let shard = |number: &usize| {
            let key = self.values[*number].operation + OPERATION_BYTES;
            bytes.get(key..key + SHARD_BYTES)
        };
        let mut order: Vec<usize> = (0..self.values.len()).collect();
        order.sort_by(|one, other| shard(one).cmp(&shard(other)));
        let mut offset = self.bytes.len();
        for number in &order {
            let value = &self.values[*number];
            let at = value.operation + 12;
            self.bytes[at..at + 4].copy_from_slice(&length(offset).to_be_bytes());
            offset += value.bytes.len();
        }
        order
    }

    /// Bytes in the log.
    pub(crate) fn len(&self) -> u32 {
        length(self.bytes.len() + self.value_bytes).next_multiple_of(ALIGNMENT)
    }

    /// Fills in the header. `directory` is the ID of the data directory.
    pub(crate) fn finish(mut self, directory: u128, placement: Placement) -> Frame {
        let order = self.place_values();
        let Placement {
            position,
            epoch,
            synced,
        } = placement;
        let operation_bytes = length(self.bytes.len() - HEADER_BYTES);
        let mut put =
            |at: usize, number: &[u8]| self.bytes[at..at + number.len()].copy_from_slice(number);
        put(4, &operation_bytes.to_be_bytes());
        put(8, &length(self.value_bytes).to_be_bytes());
        put(12, &epoch.to_be_bytes());
        put(16, &position.segment.to_be_bytes());
        put(24, &position.offset.to_be_bytes());
        put(28, &synced.offset.to_be_bytes());
        put(32, &synced.segment.to_be_bytes());
        let checksum = checksum(directory, &self.bytes);
        self.bytes[..4].copy_from_slice(&checksum.to_be_bytes());
        Frame {
            placement,
            value_bytes: length(self.value_bytes),
            bytes: self.bytes,
            values: self.values.into_iter().map(|value| value.bytes).collect(),
            order,
        }
    }
}

/// One group commit as it is written to the log or read from it.
#[derive(Debug)]
pub(crate) struct Frame {
    pub(crate) placement: Placement,
    value_bytes: u32,
    /// The header and the operations.
    pub(crate) bytes: Vec<u8>,
    /// In the order of the operations. Empty if the frame comes from the log.
    pub(crate) values: Vec<Bytes>,
    /// The order of the values in the log.
    order: Vec<usize>,
}

/// How long the header and the operations are, as the header at the start of `bytes` says. Not verified. `None` if it is not
/// the header of a frame at `position`.
pub(crate) fn head_bytes(bytes: &[u8], position: LogPosition) -> Option<usize> {
    let header = bytes.first_chunk::<HEADER_BYTES>()?;
    let is_here = u32_at(header, 24) == position.offset && u64_at(header, 16) == position.segment;
    is_here.then(|| HEADER_BYTES + u32_at(header, 4) as usize)
}

impl Frame {
    /// Verifies a header with its operations. `None` if the checksum is wrong. The values are not verified.
    ///
    /// # Errors
    /// The checksum is right, but this release cannot decode an operation.
    pub(crate) fn verify(directory: u128, bytes: Vec<u8>) -> Result<Option<Self>, StoreError> {
        let header = bytes.first_chunk::<HEADER_BYTES>().copied();
        let Some(header) = header.filter(|header| u32_at(header, 0) == checksum(directory, &bytes))
        else {
            return Ok(None);
        };
        let frame = Self {
            placement: Placement {
                position: LogPosition {
                    segment: u64_at(&header, 16),
                    offset: u32_at(&header, 24),
                },
                epoch: u32_at(&header, 12),
                synced: LogPosition {
                    segment: u64_at(&header, 32),
                    offset: u32_at(&header, 28),
                },
            },
            value_bytes: u32_at(&header, 8),
            bytes,
            values: Vec::new(),
            order: Vec::new(),
        };
        let position = frame.placement.position;
        let mut rest = &frame.bytes[HEADER_BYTES..];
        while !rest.is_empty() {
            take_operation(&mut rest, position).map_err(|unknown| StoreError::UnknownFormat {
                what: format!(
                    "the frame in segment {} at byte {}",
                    position.segment, position.offset
                )
                .into(),
                detail: unknown.to_string().into(),
            })?;
        }
        Ok(Some(frame))
    }

    /// Where the next frame starts.
    pub(crate) fn end(&self) -> LogPosition {
        let LogPosition { segment, offset } = self.placement.position;
        let len = length(self.bytes.len()) + self.value_bytes;
        LogPosition {
            segment,
            offset: offset + len.next_multiple_of(ALIGNMENT),
        }
    }

    pub(crate) fn operations(&self) -> impl Iterator<Item = StoredOperation<'_>> {
        let start = self.placement.position;
        let mut rest = &self.bytes[HEADER_BYTES..];
        std::iter::from_fn(move || {
            let operation = (!rest.is_empty()).then(|| take_operation(&mut rest, start))?;
            Some(operation.expect("a frame was built here, or `verify` has decoded it"))
        })
    }

    /// What is written to the log, piece by piece.
    pub(crate) fn pieces(&self) -> impl Iterator<Item = &[u8]> {
        let values = self.order.iter().map(|number| &self.values[*number][..]);
        std::iter::once(&self.bytes[..]).chain(values)
    }
}

/// Why an operation cannot be decoded.
#[derive(Clone, Copy, Debug)]
enum UnknownOperation {
    Kind(u8),
    Family(u8),
    Length,
}

impl fmt::Display for UnknownOperation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Kind(kind) => write!(f, "unknown operation kind {kind}"),
            Self::Family(family) => write!(f, "unknown column family {family}"),
            Self::Length => f.write_str("an operation does not fit into the frame"),
        }
    }
}

/// Removes the first operation from `rest`. `frame` is where its frame starts.
fn take_operation<'a>(
    rest: &mut &'a [u8],
    frame: LogPosition,
) -> Result<StoredOperation<'a>, UnknownOperation> {
    let mut take = |len: usize| rest.split_off(..len).ok_or(UnknownOperation::Length);
    let header = take(OPERATION_BYTES)?;
    let family = Family::ALL
        .into_iter()
        .find(|family| *family as u8 == header[1])
        .ok_or(UnknownOperation::Family(header[1]))?;
    let key_bytes = usize::from(u16::from_be_bytes([header[2], header[3]]));
    let len = u32_at(header, 4);
    match header[0] {
        PUT => {
            let offset = frame.offset.checked_add(u32_at(header, 12));
            let value = ValuePointer {
                position: LogPosition {
                    offset: offset.ok_or(UnknownOperation::Length)?,
                    ..frame
                },
                len,
                checksum: u32_at(header, 8),
            };
            let key = take(key_bytes)?;
            Ok(StoredOperation::Put { family, key, value })
        }
        DELETE => Ok(StoredOperation::Delete {
            family,
            key: take(key_bytes)?,
        }),
        DELETE_RANGE => Ok(StoredOperation::DeleteRange {
            family,
            start: take(key_bytes)?,
            end: take(len as usize)?,
        }),
        kind => Err(UnknownOperation::Kind(kind)),
    }
}

fn checksum(directory: u128, frame: &[u8]) -> u32 {
    crc32c::crc32c_append(crc32c::crc32c(&directory.to_be_bytes()), &frame[4..])
}

pub(crate) fn u32_at(bytes: &[u8], at: usize) -> u32 {
    u32::from_be_bytes(bytes[at..at + 4].try_into().expect("four bytes"))
}

pub(crate) fn u64_at(bytes: &[u8], at: usize) -> u64 {
    u64::from_be_bytes(bytes[at..at + 8].try_into().expect("eight bytes"))
}

/// Converts a length to `u32`. It fits, because the commit queue holds far less than 4 GiB.
fn length(bytes: usize) -> u32 {
    u32::try_from(bytes).expect("a group is smaller than 4 GiB")
}

#[cfg(test)]
mod tests {
    use anabranch_store::KeyRange;

    use super::*;
    use crate::segments::golden_file::unchanged;

    const DIRECTORY: u128 = 7;

    fn frame() -> Frame {
        let mut builder = FrameBuilder::new();
        let put = |family, key: &[u8], value: &'static [u8]| Operation::Put {
            family,
            key: key[..].into(),
            value: Bytes::from_static(value),
        };
        builder.add(&put(Family::Log, b"one shard, 16 B, 1", b"12345"));
        builder.add(&Operation::Delete {
            family: Family::Raft,
            key: b"vote"[..].into(),
        });
        builder.add(&Operation::DeleteRange {
            family: Family::Log,
            range: KeyRange::new(b"a", b"bcd"),
        });
        builder.add(&put(Family::Catalog, b"the other, 16 bytes", b"678"));
        let len = builder.len();
        let frame = builder.finish(
            DIRECTORY,
            Placement {
                position: LogPosition {
                    segment: 3,
                    offset: 800,
                },
                epoch: 2,
                synced: LogPosition {
                    segment: 2,
                    offset: 9,
                },
            },
        );
        assert_eq!(frame.end().offset, 800 + len);
        frame
    }

    #[test]
    fn the_golden_frame_is_written_and_read() {
        let written = frame();
        let golden = unchanged("frame", &written.pieces().collect::<Vec<_>>().concat());
        let head = head_bytes(&golden, written.placement.position).expect("a header");
        let read = Frame::verify(DIRECTORY, golden[..head].to_vec())
            .expect("known")
            .expect("whole");
        assert_eq!(read.placement, written.placement);
        assert_eq!(read.end(), written.end());
        let values = 800 + length(written.bytes.len());
        let pointer = |offset, value: &[u8]| ValuePointer {
            position: LogPosition { segment: 3, offset },
            len: length(value.len()),
            checksum: crc32c::crc32c(value),
        };
        let expected = [
            StoredOperation::Put {
                family: Family::Log,
                key: b"one shard, 16 B, 1",
                value: pointer(values, b"12345"),
            },
            StoredOperation::Delete {
                family: Family::Raft,
                key: b"vote",
            },
            StoredOperation::DeleteRange {
                family: Family::Log,
                start: b"a",
                end: b"bcd",
            },
            StoredOperation::Put {
                family: Family::Catalog,
                key: b"the other, 16 bytes",
                value: pointer(values + 5, b"678"),
            },
        ];
        assert_eq!(read.operations().collect::<Vec<_>>(), expected);
    }

    #[test]
    fn no_damaged_or_foreign_frame_is_taken() {
        let bytes = frame().bytes;
        assert!(matches!(
            Frame::verify(DIRECTORY + 1, bytes.clone()),
            Ok(None)
        ));
        for at in 0..bytes.len() {
            let mut damaged = bytes.clone();
            damaged[at] ^= 0x10;
            assert!(
                matches!(Frame::verify(DIRECTORY, damaged), Ok(None)),
                "byte {at}"
            );
        }
    }
}
