//! An in-memory implementation of [`Store`], for tests and for archived shards.

use std::collections::BTreeMap;
use std::ops::{Bound, ControlFlow};

use anabranch_domain::ShardUid;
use bytes::Bytes;
use parking_lot::Mutex;

use crate::entry::HEADER_LEN;
use crate::keys::LogKey;
use crate::{
    CommitCallback, Family, KeyRange, Operation, Order, Reserve, Store, StoreError, Usage, WriteSet,
};

type Map = BTreeMap<Vec<u8>, Bytes>;

#[derive(Debug, Default)]
pub struct MemoryStore {
    families: Mutex<[Map; Family::ALL.len()]>,
}

impl MemoryStore {
    pub fn new() -> Self {
        Self::default()
    }
}

fn slot(family: Family) -> usize {
    family as usize - 1
}

fn bounds(range: &KeyRange) -> (Bound<&[u8]>, Bound<&[u8]>) {
    (Bound::Included(range.start()), Bound::Excluded(range.end()))
}

fn apply(families: &mut [Map], operation: Operation) {
    match operation {
        Operation::Put { family, key, value } => {
            families[slot(family)].insert(key.into_vec(), value);
        }
        Operation::Delete { family, key } => {
            families[slot(family)].remove(&key[..]);
        }
        Operation::DeleteRange { family, range } => {
            families[slot(family)].retain(|key, _| !range.contains(key));
        }
    }
}

impl Store for MemoryStore {
    fn submit(&self, set: WriteSet, done: CommitCallback) {
        let mut families = self.families.lock();
        for operation in set.into_operations() {
            apply(&mut families[..], operation);
        }
        // Called under the lock, so callbacks keep the order of submission. They must not call the store.
        done(Ok(()));
    }

    fn admits(&self, _bytes: usize) -> Result<(), StoreError> {
        Ok(())
    }

    fn get(&self, family: Family, key: &[u8]) -> Result<Option<Bytes>, StoreError> {
        Ok(self.families.lock()[slot(family)].get(key).cloned())
    }

    fn head(&self, key: &[u8]) -> Result<Option<Bytes>, StoreError> {
        let value = self.get(Family::Log, key)?;
        Ok(value.map(|value| value.slice(..value.len().min(HEADER_LEN))))
    }

    fn scan(
        &self,
        family: Family,
        range: &KeyRange,
        order: Order,
        visit: &mut dyn FnMut(&[u8], Bytes) -> ControlFlow<()>,
    ) -> Result<(), StoreError> {
        if range.is_empty() {
            return Ok(());
        }
        // Values are reference-counted, so this is cheap. The visitor may be slow or use the store.
        let found: Vec<(Vec<u8>, Bytes)> = self.families.lock()[slot(family)]
            .range::<[u8], _>(bounds(range))
            .map(|(key, value)| (key.clone(), value.clone()))
            .collect();
        let mut visit = |(key, value): (Vec<u8>, Bytes)| visit(&key, value);
        let _ = match order {
            Order::Forward => found.into_iter().try_for_each(&mut visit),
            Order::Backward => found.into_iter().rev().try_for_each(&mut visit),
        };
        Ok(())
    }

    fn release(&self) -> Result<(), StoreError> {
        Ok(())
    }

    fn may_block(&self) -> bool {
        false
    }

    fn log_bytes(&self, shard: ShardUid) -> u64 {
        self.families.lock()[slot(Family::Log)]
            .range::<[u8], _>(bounds(&LogKey::all(shard)))
            .map(|(key, value)| (key.len() + value.len()) as u64)
            .sum()
    }

    fn usage(&self) -> Result<Usage, StoreError> {
        let bytes: usize = self
            .families
            .lock()
            .iter()
            .flatten()
            .map(|(key, value)| key.len() + value.len())
            .sum();
        Ok(Usage {
            disk_bytes: bytes as u64,
            free_bytes: u64::MAX,
            room_bytes: u64::MAX,
            has_room_for_state: true,
            reserve_bytes: 0,
            reserve: Reserve::Intact,
        })
    }
}
