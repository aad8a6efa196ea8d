//! The encoding of log entries: a fixed-size [`Envelope`] and a payload.
//!
//! ```text
//!  envelope (72)                                              payload (payload_len)
//! ┌──────┬────┬─────┬─────┬──────────┬───────────┬─────┬ ─ ─ ┬──────────────────────────────────────────┐
//! │format│kind│flags│phase│header crc│payload crc│ len │ ... │ append: records_len, records, tokens     │
//! └──────┴────┴─────┴─────┴──────────┴───────────┴─────┴ ─ ─ ┴──────────────────────────────────────────┘
//! ```
//!
//! Every entry, even an empty one, stores its ordinal and time. A search by ordinal or time therefore reads only
//! headers, and the last entry gives the shard's state after a restart. Header and payload have separate checksums: a
//! header can be checked without its payload, and the log position can be filled in last without reading the payload
//! again.
//!
//! Writers create an [`EntryBuilder`] (for records with [`BatchBuilder`]) and then assign its log position. Readers
//! decode an [`Entry`] and open a [`BatchView`] on it. Records are copied only once, into the `EntryBuilder`.

mod batch_builder;
mod batch_view;
mod call_marks;
mod control;
mod encryption;
mod entry_builder;
mod envelope;
mod error;
mod packed_records;

pub use anabranch_domain::RecordView;
pub use batch_builder::{BatchBuilder, PAYLOAD_BYTES_MAX};
pub use batch_view::{BatchView, Records, Tokens, borrowed_tokens, key_fingerprint, tokens};
pub use control::{Activate, Close};
pub use encryption::{KeyFingerprint, KeyRing, RecordKey, UnsealError};
pub use entry_builder::{EntryBuilder, EntryPosition};
pub use envelope::{Entry, EntryKind, Envelope, HEADER_LEN, Position};
pub use error::{EntryError, EntryFault};
pub use packed_records::{BatchFull, PackedRecords, pack, stored_len};
