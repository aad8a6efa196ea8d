//! A disk in use by a process. Its store is the real one, with writes that take simulated time.

use std::collections::VecDeque;
use std::ops::ControlFlow;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use anabranch_domain::ShardUid;
use anabranch_store::{
    CommitCallback, DiskFault, Family, KeyRange, Order, Reserve, Store, StoreError, Usage, WriteSet,
};
use bytes::Bytes;
use tokio::sync::Notify;

use super::disk_image::DiskImage;

const RESERVE_BYTES: u64 = 1 << 30;
const HANG_POLL_INTERVAL: Duration = Duration::from_millis(50);

/// A disk in use by a process. A crash drops it, and with it all pending callbacks.
pub(crate) struct MountedDisk {
    image: Arc<DiskImage>,
    queue: Mutex<Queue>,
    news: Notify,
}

#[derive(Default)]
struct Queue {
    waiting: VecDeque<Waiting>,
    /// The error of a failed sync. All writes fail until the next start.
    broken: Option<StoreError>,
}

struct Waiting {
    grows: bool,
    done: CommitCallback,
}

impl MountedDisk {
    /// Opens `image` with the writes that survived the last crash.
    pub(crate) fn mount(image: Arc<DiskImage>) -> Arc<Self> {
        let (left, survived) = image.mount();
        if left > 0 {
            crate::trace::note(|| {
                format!(
                    "{}: {survived} of {left} waiting writes survived",
                    image.name
                )
            });
        }
        let disk = Arc::new(Self {
            image,
            queue: Mutex::default(),
            news: Notify::new(),
        });
        let committing = Arc::clone(&disk);
        tokio::spawn(async move {
            loop {
                committing.news.notified().await;
                committing.commit_all().await;
            }
        });
        disk
    }

    fn lock(&self) -> MutexGuard<'_, Queue> {
        self.queue.lock().unwrap_or_else(PoisonError::into_inner)
    }

    async fn commit_all(&self) {
        loop {
            // Later sets belong to the next group.
            let count = self.lock().waiting.len();
            if count == 0 {
                return;
            }
            while self.image.condition().hangs {
                tokio::time::sleep(HANG_POLL_INTERVAL).await;
            }
            let condition = self.image.condition();
            let random = &self.image.random;
            tokio::time::sleep(random.millis(0..=2 + condition.delay_ms)).await;
            if random.chance_per_mille(condition.sync_failures) {
                self.fail(count);
                return;
            }
            if condition.fails_writes {
                self.refuse_waiting();
                return;
            }
            for _ in 0..count {
                self.commit_first(condition.is_full);
            }
            let written: Vec<_> = self.lock().waiting.drain(..count).collect();
            // A crash may happen between the sync and the callbacks.
            tokio::time::sleep(random.millis(0..=1)).await;
            for waiting in written {
                let refused = condition.is_full && waiting.grows;
                (waiting.done)(if refused { Err(refusal()) } else { Ok(()) });
            }
        }
    }

    fn commit_first(&self, is_full: bool) {
        // Sets are removed in order, whether refused or not.
        if is_full && self.image.first_waiting_grows() {
            self.image.drop_waiting();
        } else {
            self.image.write_first();
        }
    }

    fn refuse_waiting(&self) {
        let error = StoreError::Disk {
            doing: "write the log",
            fault: DiskFault::Io,
            detail: "simulated: input/output error".into(),
        };
        let refused = std::mem::take(&mut self.lock().waiting);
        self.image.forget_waiting(0);
        for waiting in refused {
            (waiting.done)(Err(error.clone()));
        }
    }

    /// Fails the sync of the first `count` sets. After a restart, some of them may be present, but no later ones.
    fn fail(&self, count: usize) {
        let error = StoreError::Disk {
            doing: "sync the log",
            fault: DiskFault::Io,
            detail: "simulated: input/output error".into(),
        };
        let refused: Vec<_> = {
            let mut queue = self.lock();
            queue.broken = Some(error.clone());
            queue.waiting.drain(..).collect()
        };
        self.image.forget_waiting(count);
        crate::trace::note(|| format!("{}: a sync failed", self.image.name));
        for waiting in refused {
            (waiting.done)(Err(error.clone()));
        }
    }
}

fn refusal() -> StoreError {
    StoreError::StorageLow {
        free_bytes: 0,
        reserve_bytes: RESERVE_BYTES,
    }
}

impl Store for MountedDisk {
    fn submit(&self, set: WriteSet, done: CommitCallback) {
        let broken = self.lock().broken.clone();
        if let Some(error) = broken {
            return done(Err(error));
        }
        let grows = set.grows();
        self.image.note_waiting(set);
        self.lock().waiting.push_back(Waiting { grows, done });
        self.news.notify_one();
    }

    fn admits(&self, _: usize) -> Result<(), StoreError> {
        if self.image.condition().is_full {
            Err(refusal())
        } else {
            Ok(())
        }
    }

    fn get(&self, family: Family, key: &[u8]) -> Result<Option<Bytes>, StoreError> {
        self.image.store().get(family, key)
    }

    fn head(&self, key: &[u8]) -> Result<Option<Bytes>, StoreError> {
        self.image.store().head(key)
    }

    fn scan(
        &self,
        family: Family,
        range: &KeyRange,
        order: Order,
        visit: &mut dyn FnMut(&[u8], Bytes) -> ControlFlow<()>,
    ) -> Result<(), StoreError> {
        self.image.store().scan(family, range, order, visit)
    }

    fn release(&self) -> Result<(), StoreError> {
        self.image.store().release()
    }

    fn may_block(&self) -> bool {
        // Threads would make the order of events depend on the machine.
        false
    }

    fn log_bytes(&self, shard: ShardUid) -> u64 {
        self.image.store().log_bytes(shard)
    }

    fn usage(&self) -> Result<Usage, StoreError> {
        let is_full = self.image.condition().is_full;
        let free_bytes = if is_full { 0 } else { u64::MAX };
        Ok(Usage {
            disk_bytes: 0,
            free_bytes,
            room_bytes: free_bytes,
            has_room_for_state: !is_full,
            reserve_bytes: RESERVE_BYTES,
            reserve: if is_full {
                Reserve::Low
            } else {
                Reserve::Intact
            },
        })
    }
}
