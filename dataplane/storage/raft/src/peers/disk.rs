//! Tracks whether this pod's disk completes writes. An idle disk is not written to.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use anabranch_store::keys::CatalogKey;
use anabranch_store::{Family, Store, StoreError, WriteSet};
use parking_lot::Mutex;

use super::TICK;

/// Work that has waited this long may wait for something else than the disk. A write of our own then finds out.
const PROBE_AFTER: Duration = Duration::from_millis(500);
/// A disk is stalled if it completes no write for this long while work waits.
const WAIT_MAX: Duration = Duration::from_secs(3);
/// A pod gives way only if it has waited this many times as long as the others. Otherwise they would lead no better.
const OUTLIER_FACTOR: u32 = 3;
/// A long wait is remembered for one to two of these periods, because disks that hang together do not recover in the same moment.
const PERIOD: Duration = Duration::from_secs(10);

/// A write that changes nothing. It only makes the store sync all earlier writes.
pub(crate) fn empty_write() -> WriteSet {
    let mut set = WriteSet::new();
    let absent = CatalogKey::Installation("sync".to_owned());
    set.delete(Family::Catalog, absent.encode());
    set
}

#[derive(Debug, Default)]
pub(crate) struct DiskWatch {
    store: OnceLock<Weak<dyn Store>>,
    state: Mutex<State>,
    /// Each put reads this flag, so it is outside of the lock.
    gives_way: AtomicBool,
}

#[derive(Debug, Default)]
struct State {
    waiters: usize,
    has_last_write_failed: bool,
    is_probing: bool,
    /// For how long work has waited without any successful write.
    wait: Duration,
    period_age: Duration,
    longest_in_period: Duration,
    longest_in_last_period: Duration,
}

impl State {
    fn tick(&mut self) {
        if self.waiters > 0 || self.is_probing || self.has_last_write_failed {
            self.wait += TICK;
        } else {
            self.wait = Duration::ZERO;
        }
        self.period_age += TICK;
        if self.period_age >= PERIOD {
            self.period_age = Duration::ZERO;
            self.longest_in_last_period = std::mem::take(&mut self.longest_in_period);
        }
        self.longest_in_period = self.longest_in_period.max(self.wait);
    }

    fn record_write(&mut self, result: &Result<(), StoreError>) {
        self.has_last_write_failed = result.is_err();
        if result.is_ok() {
            self.wait = Duration::ZERO;
        }
    }
}

/// Whether `wait` is far above the median of the longest waits of the `others`. False without others.
fn is_outlier(wait: Duration, others: &mut [Duration]) -> bool {
    others.sort_unstable();
    let median = others.get(others.len() / 2);
    median.is_some_and(|median| wait > *median * OUTLIER_FACTOR)
}

impl DiskWatch {
    pub(super) fn set_store(&self, store: &Arc<dyn Store>) {
        let _ = self.store.set(Arc::downgrade(store));
    }

    /// Notes that work may wait for the disk, until the result is dropped.
    pub(crate) fn begin(self: &Arc<Self>) -> DiskWait {
        self.state.lock().waiters += 1;
        DiskWait(self.clone())
    }

    /// Lets one [`TICK`] pass. `others` has the [longest waits](Self::longest_wait) of the pods that answer.
    pub(super) fn tick(self: &Arc<Self>, others: &mut [Duration]) {
        let wait = {
            let mut state = self.state.lock();
            state.tick();
            state.wait
        };
        let gave_way = self.gives_way();
        let gives_way = wait > WAIT_MAX && (gave_way || is_outlier(wait, others));
        self.gives_way.store(gives_way, Ordering::Relaxed);
        if gives_way && !gave_way {
            tracing::warn!(?wait, "disk completes no write, giving up the leaderships");
        } else if gave_way && !gives_way {
            tracing::info!("disk completes writes again");
        }
        if wait >= PROBE_AFTER {
            self.probe();
        }
    }

    fn probe(self: &Arc<Self>) {
        let Some(store) = self.store.get().and_then(Weak::upgrade) else {
            return;
        };
        if std::mem::replace(&mut self.state.lock().is_probing, true) {
            return;
        }
        let this = self.clone();
        let done = move |result| {
            let mut state = this.state.lock();
            state.is_probing = false;
            state.record_write(&result);
        };
        store.submit(empty_write(), Box::new(done));
    }

    pub(super) fn is_stalled(&self) -> bool {
        self.state.lock().wait > WAIT_MAX
    }

    /// Whether the disk is stalled although those of the other pods work.
    pub(crate) fn gives_way(&self) -> bool {
        self.gives_way.load(Ordering::Relaxed)
    }

    /// The longest recent wait for a write, including the present one.
    pub(super) fn longest_wait(&self) -> Duration {
        let state = self.state.lock();
        state.longest_in_period.max(state.longest_in_last_period)
    }
}

/// Work that may wait for the disk.
pub(crate) struct DiskWait(Arc<DiskWatch>);

impl DiskWait {
    pub(crate) fn record_write(&self, result: &Result<(), StoreError>) {
        self.0.state.lock().record_write(result);
    }
}

impl Drop for DiskWait {
    fn drop(&mut self) {
        self.0.state.lock().waiters -= 1;
    }
}

#[cfg(test)]
mod tests {
    use anabranch_store::{DiskMode, FaultyStore};

    use super::*;

    struct Pod {
        store: Arc<FaultyStore>,
        watch: Arc<DiskWatch>,
        work: Option<DiskWait>,
    }

    impl Pod {
        fn busy(mode: DiskMode) -> Self {
            let store = FaultyStore::new();
            store.set(mode);
            let watch = Arc::<DiskWatch>::default();
            watch.set_store(&(store.clone() as Arc<dyn Store>));
            let work = Some(watch.begin());
            Self { store, watch, work }
        }

        fn heal(&self) {
            self.store.set(DiskMode::Normal);
            self.store.release_blocked();
        }
    }

    /// Returns the pods that give way after `seconds`.
    fn pass(pods: &[Pod], seconds: u32) -> Vec<usize> {
        for _ in 0..seconds * 10 {
            for (index, pod) in pods.iter().enumerate() {
                let mut others: Vec<_> = pods.iter().map(|it| it.watch.longest_wait()).collect();
                others.remove(index);
                pod.watch.tick(&mut others);
            }
        }
        let all = 0..pods.len();
        all.filter(|index| pods[*index].watch.gives_way()).collect()
    }

    #[test]
    fn a_disk_that_alone_hangs_or_fails_gives_way_until_a_write_succeeds() {
        for fault in [DiskMode::Blocks, DiskMode::FailsBeforeWrite] {
            let mut pods = [fault, DiskMode::Normal, DiskMode::Normal].map(Pod::busy);
            assert!(pass(&pods, 3).is_empty());
            assert_eq!(pass(&pods, 1), [0]);
            pods[0].work = None;
            assert_eq!(pass(&pods, 60), [0], "the end of the work proves nothing");
            assert!(pods[0].store.blocked_count() <= 1);
            pods[0].heal();
            assert!(pass(&pods, 1).is_empty());
        }
    }

    #[test]
    fn of_disks_that_hang_together_only_one_that_stays_behind_gives_way() {
        let pods = [DiskMode::Blocks; 3].map(Pod::busy);
        assert!(pass(&pods, 59).is_empty());
        assert!(pods.iter().all(|pod| pod.watch.is_stalled()));
        pods[1].heal();
        pods[2].heal();
        assert!(pass(&pods, 9).is_empty());
        assert_eq!(pass(&pods, 12), [0]);
    }

    #[test]
    fn disks_that_are_all_slow_do_not_give_way() {
        let pods = [DiskMode::Blocks; 3].map(Pod::busy);
        for pod in pods.iter().cycle().take(300) {
            assert!(pass(&pods, 2).is_empty());
            pod.store.release_blocked();
        }
    }

    #[test]
    fn a_pod_without_peers_does_not_give_way() {
        assert!(pass(&[Pod::busy(DiskMode::Blocks)], 60).is_empty());
    }

    #[test]
    fn an_idle_disk_gets_no_write() {
        let mut pods = [Pod::busy(DiskMode::Blocks)];
        pods[0].work = None;
        pass(&pods, 60);
        assert_eq!(pods[0].store.blocked_count(), 0);
        assert!(!pods[0].watch.is_stalled());
    }
}
