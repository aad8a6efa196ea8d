//! A bucket in memory that delays, fails and loses responses. For tests and the simulation.

use std::collections::BTreeMap;
use std::ops::{Bound, Range};
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use parking_lot::Mutex;

use crate::{Backend, BucketError, Listed};

#[derive(Clone, Copy, Debug, Default)]
pub struct Faults {
    /// The pause before each request takes effect.
    pub delay: Duration,
    /// One in this many requests fails without an effect. Zero turns this off.
    pub fail_every: u64,
    /// One in this many requests takes effect and then fails. Zero turns this off.
    pub lose_every: u64,
    pub is_down: bool,
}

#[derive(Debug)]
pub struct MemoryBackend(Mutex<State>);

#[derive(Debug)]
struct State {
    objects: BTreeMap<String, Bytes>,
    faults: Faults,
    /// The seed is fixed, so that a simulation can be repeated.
    random: fastrand::Rng,
}

impl MemoryBackend {
    pub fn new() -> Arc<Self> {
        Arc::new(Self(Mutex::new(State {
            objects: BTreeMap::new(),
            faults: Faults::default(),
            random: fastrand::Rng::with_seed(1),
        })))
    }

    pub fn set_faults(&self, faults: Faults) {
        self.0.lock().faults = faults;
    }

    pub fn objects(&self) -> BTreeMap<String, Bytes> {
        self.0.lock().objects.clone()
    }

    pub fn insert(&self, name: &str, bytes: Bytes) {
        self.0.lock().objects.insert(name.to_owned(), bytes);
    }

    pub fn remove(&self, name: &str) -> Option<Bytes> {
        self.0.lock().objects.remove(name)
    }

    async fn call<T>(
        &self,
        effect: impl FnOnce(&mut BTreeMap<String, Bytes>) -> T,
    ) -> Result<T, BucketError> {
        let faults = self.0.lock().faults;
        if !faults.delay.is_zero() {
            tokio::time::sleep(faults.delay).await;
        }
        let mut state = self.0.lock();
        let mut hits = |every| every > 0 && state.random.u64(..every) == 0;
        let fails = hits(faults.fail_every);
        let is_lost = hits(faults.lose_every);
        if faults.is_down || fails {
            return Err(BucketError::Unreachable("the request failed".to_owned()));
        }
        let result = effect(&mut state.objects);
        if is_lost {
            return Err(BucketError::Unreachable("the response was lost".to_owned()));
        }
        Ok(result)
    }
}

#[async_trait]
impl Backend for MemoryBackend {
    async fn put(&self, name: &str, bytes: Bytes) -> Result<(), BucketError> {
        self.call(|objects| drop(objects.insert(name.to_owned(), bytes)))
            .await
    }

    async fn get(&self, name: &str, range: Option<Range<u64>>) -> Result<Bytes, BucketError> {
        let found = self.call(|objects| objects.get(name).cloned()).await?;
        let name = name.to_owned();
        let bytes = found.ok_or(BucketError::Missing { name })?;
        let within = |at| usize::try_from(at).map_or(bytes.len(), |at: usize| at.min(bytes.len()));
        let range = range.unwrap_or(0..u64::MAX);
        Ok(bytes.slice(within(range.start)..within(range.end)))
    }

    async fn list(
        &self,
        folder: &str,
        after: Option<&str>,
        max: usize,
    ) -> Result<Vec<Listed>, BucketError> {
        let start = Bound::Excluded(after.map_or(folder, |after| after.max(folder)));
        self.call(|objects| {
            let rest = objects.range::<str, _>((start, Bound::Unbounded));
            let inside = rest.take_while(|(name, _)| name.starts_with(folder));
            let listed = inside.take(max).map(|(name, bytes)| Listed {
                name: name.clone(),
                bytes: bytes.len() as u64,
            });
            listed.collect()
        })
        .await
    }

    async fn delete(&self, name: &str) -> Result<(), BucketError> {
        self.call(|objects| drop(objects.remove(name))).await
    }
}
