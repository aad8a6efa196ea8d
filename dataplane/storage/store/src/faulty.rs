//! An in-memory store with disk failures on demand, for tests.

use std::ops::ControlFlow;
use std::sync::Arc;

use anabranch_domain::ShardUid;
use bytes::Bytes;
use parking_lot::Mutex;

use crate::{
    CommitCallback, DiskFault, Family, KeyRange, MemoryStore, Operation, Order, Store, StoreError,
    Usage, WriteSet,
};

/// How the disk handles a write set.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DiskMode {
    Normal,
    /// Writes nothing and returns an error.
    FailsBeforeWrite,
    /// Writes the set and returns an error.
    FailsAfterWrite,
    /// Keeps write sets back until [`FaultyStore::release_blocked`].
    Blocks,
    /// Like `Blocks`, but only for sets with log entries. Votes are written.
    BlocksEntries,
    /// Admits only the state of consumers, because free space is low.
    LowSpace,
    /// Writes, but fails each scan.
    FailsScans,
    /// Also fails each read of a header.
    FailsScansAndHeads,
    /// Blocks each `get` until the mode changes.
    HangsInGets,
}

/// A store whose disk behaves as its [`DiskMode`] says.
pub struct FaultyStore {
    inner: MemoryStore,
    mode: Mutex<DiskMode>,
    blocked: Mutex<Vec<(WriteSet, CommitCallback)>>,
}

impl FaultyStore {
    pub fn new() -> Arc<Self> {
        Arc::new(Self {
            inner: MemoryStore::new(),
            mode: Mutex::new(DiskMode::Normal),
            blocked: Mutex::default(),
        })
    }

    pub fn set(&self, mode: DiskMode) {
        *self.mode.lock() = mode;
    }

    fn mode(&self) -> DiskMode {
        *self.mode.lock()
    }

    /// Takes the blocked write sets out, without writing them.
    pub fn take_blocked(&self) -> Vec<(WriteSet, CommitCallback)> {
        std::mem::take(&mut *self.blocked.lock())
    }

    /// The number of blocked write sets.
    pub fn blocked_count(&self) -> usize {
        self.blocked.lock().len()
    }

    /// The error of a failed write.
    pub fn error() -> StoreError {
        StoreError::Disk {
            doing: "write",
            fault: DiskFault::Io,
            detail: "injected by a test".into(),
        }
    }

    /// Writes the blocked write sets.
    pub fn release_blocked(&self) {
        for (set, done) in self.take_blocked() {
            self.inner.submit(set, done);
        }
    }
}

fn has_entries(set: &WriteSet) -> bool {
    let family = |operation: &Operation| match operation {
        Operation::Put { family, .. }
        | Operation::Delete { family, .. }
        | Operation::DeleteRange { family, .. } => *family,
    };
    set.operations()
        .iter()
        .any(|operation| family(operation) == Family::Log)
}

impl Store for FaultyStore {
    fn submit(&self, set: WriteSet, done: CommitCallback) {
        match self.mode() {
            DiskMode::Normal
            | DiskMode::LowSpace
            | DiskMode::FailsScans
            | DiskMode::FailsScansAndHeads
            | DiskMode::HangsInGets => {
                self.inner.submit(set, done);
            }
            DiskMode::FailsBeforeWrite => done(Err(Self::error())),
            DiskMode::FailsAfterWrite => self
                .inner
                .submit(set, Box::new(|_| done(Err(Self::error())))),
            DiskMode::BlocksEntries if !has_entries(&set) => self.inner.submit(set, done),
            DiskMode::Blocks | DiskMode::BlocksEntries => {
                let mut blocked = self.blocked.lock();
                blocked.push((set, done));
            }
        }
    }

    fn admits(&self, bytes: usize) -> Result<(), StoreError> {
        if self.mode() == DiskMode::LowSpace {
            return Err(StoreError::StorageLow {
                free_bytes: 1,
                reserve_bytes: 2,
            });
        }
        self.inner.admits(bytes)
    }

    fn admits_state(&self, bytes: usize) -> Result<(), StoreError> {
        self.inner.admits(bytes)
    }

    fn get(&self, family: Family, key: &[u8]) -> Result<Option<Bytes>, StoreError> {
        while self.mode() == DiskMode::HangsInGets {
            std::thread::sleep(std::time::Duration::from_millis(1));
        }
        self.inner.get(family, key)
    }

    fn head(&self, key: &[u8]) -> Result<Option<Bytes>, StoreError> {
        if self.mode() == DiskMode::FailsScansAndHeads {
            return Err(Self::error());
        }
        self.inner.head(key)
    }

    fn scan(
        &self,
        family: Family,
        range: &KeyRange,
        order: Order,
        visit: &mut dyn FnMut(&[u8], Bytes) -> ControlFlow<()>,
    ) -> Result<(), StoreError> {
        if let DiskMode::FailsScans | DiskMode::FailsScansAndHeads = self.mode() {
            return Err(Self::error());
        }
        self.inner.scan(family, range, order, visit)
    }

    fn release(&self) -> Result<(), StoreError> {
        self.inner.release()
    }

    fn log_bytes(&self, shard: ShardUid) -> u64 {
        self.inner.log_bytes(shard)
    }

    fn usage(&self) -> Result<Usage, StoreError> {
        self.inner.usage()
    }
}
