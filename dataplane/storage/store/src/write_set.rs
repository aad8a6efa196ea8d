//! Atomic writes. Values are reference-counted: the only copy is into the write-ahead log.

use bytes::Bytes;
use smallvec::SmallVec;

use crate::keys::LogKey;
use crate::{Family, KeyRange};

/// Estimated overhead of an operation beside its key and value, for queue limits.
const OPERATION_OVERHEAD_BYTES: usize = 32;

/// That of a log entry needs no allocation.
pub type Key = SmallVec<[u8; LogKey::LEN]>;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Operation {
    /// Writes `value` under `key`. Replaces an existing value.
    Put {
        family: Family,
        key: Key,
        value: Bytes,
    },
    Delete {
        family: Family,
        key: Key,
    },
    /// Removes all keys in `range`.
    DeleteRange {
        family: Family,
        range: KeyRange,
    },
}

/// Changes that become durable atomically, applied in order.
#[derive(Clone, Debug, Default)]
pub struct WriteSet {
    operations: Vec<Operation>,
    bytes: usize,
    grows: bool,
    allows_async_durability: bool,
}

impl WriteSet {
    pub fn new() -> Self {
        Self::default()
    }

    pub fn with_capacity(operations: usize) -> Self {
        Self {
            operations: Vec::with_capacity(operations),
            ..Self::default()
        }
    }

    /// Writes `value` under `key`. The store may refuse the set with [`crate::StoreError::StorageLow`] if the disk is
    /// nearly full, or with [`crate::StoreError::Overloaded`] if the write queue is full.
    pub fn put(
        &mut self,
        family: Family,
        key: impl AsRef<[u8]>,
        value: impl Into<Bytes>,
    ) -> &mut Self {
        self.grows = true;
        self.put_critical(family, key, value)
    }

    /// Writes a `value` that must not be refused: a trim point, a vote, or a log entry whose index is assigned. It
    /// ignores the disk reserve and the queue limit. If the disk is full, it waits for space.
    pub fn put_critical(
        &mut self,
        family: Family,
        key: impl AsRef<[u8]>,
        value: impl Into<Bytes>,
    ) -> &mut Self {
        let key = Key::from_slice(key.as_ref());
        let value = value.into();
        self.add(
            key.len() + value.len(),
            Operation::Put { family, key, value },
        )
    }

    pub fn delete(&mut self, family: Family, key: impl AsRef<[u8]>) -> &mut Self {
        let key = Key::from_slice(key.as_ref());
        self.add(key.len(), Operation::Delete { family, key })
    }

    /// Removes all keys in `range`.
    pub fn delete_range(&mut self, family: Family, range: KeyRange) -> &mut Self {
        if range.is_empty() {
            return self;
        }
        self.add(
            range.start().len() + range.end().len(),
            Operation::DeleteRange { family, range },
        )
    }

    /// Allows async durability: the set is acknowledged once the operating system has its bytes. It then survives a
    /// crash of this process, and a power loss after at most 200 ms. The order of sets is unchanged: a set without
    /// async durability is acknowledged only after all earlier sets are on stable storage.
    pub fn allow_async_durability(&mut self) -> &mut Self {
        self.allows_async_durability = true;
        self
    }

    pub fn allows_async_durability(&self) -> bool {
        self.allows_async_durability
    }

    fn add(&mut self, bytes: usize, operation: Operation) -> &mut Self {
        self.bytes += bytes + OPERATION_OVERHEAD_BYTES;
        self.operations.push(operation);
        self
    }

    /// Moves the operations of `other` to the end of this set. `other` keeps its memory, for the next ones.
    pub fn append(&mut self, other: &mut Self) {
        self.operations.append(&mut other.operations);
        self.bytes += std::mem::take(&mut other.bytes);
        self.grows |= std::mem::take(&mut other.grows);
    }

    pub fn operations(&self) -> &[Operation] {
        &self.operations
    }

    pub fn into_operations(self) -> Vec<Operation> {
        self.operations
    }

    /// Approximate bytes in the write-ahead log.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// Whether the set has puts that may be refused when space is low.
    pub fn grows(&self) -> bool {
        self.grows
    }

    pub fn is_empty(&self) -> bool {
        self.operations.is_empty()
    }
}
