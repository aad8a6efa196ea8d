//! The types in which an inspection receives the values of a data directory, whatever its format.

use std::collections::BTreeMap;
use std::ops::ControlFlow;

use anabranch_store::keys::LogKey;
use anabranch_store::{Family, StoreError};
use bytes::Bytes;

/// The values that are not log entries, by column family and key.
pub(crate) type SmallValues = BTreeMap<(Family, Vec<u8>), Bytes>;

/// Receives a log entry, or the [`StoreError::Corrupt`] that reading the entry gives.
pub(crate) type VisitEntry<'a> =
    dyn FnMut(LogKey, Result<Bytes, StoreError>) -> ControlFlow<()> + 'a;
