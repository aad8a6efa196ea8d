//! The queue in front of a lane, which bounds the memory of the waiting records.

use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use anabranch_pipes_records::UserRecord;
use anabranch_wire::Text;
use tokio::sync::{Mutex, Notify, mpsc, oneshot};
use tokio::time::sleep;

use crate::memory::budget::{Account, Share, memory};
use crate::tasks::Stop;

/// A batch does not wait longer for more records while their shards wait for its memory.
const STARVATION: Duration = Duration::from_secs(1);

#[derive(Debug)]
pub(crate) enum Item {
    Records(Vec<UserRecord>),
    Signal(Signal),
}

/// Says something about the records before it.
#[derive(Debug)]
pub(crate) enum Signal {
    /// The records are all that this shard has in the batch that the last worker was sending.
    Passed(Text),
    /// The records are all that had arrived at this time, in milliseconds since 1970, and all that an earlier worker has read.
    CaughtUp(i64),
    /// The records are the last ones of a shard. The lane answers when it has finished them.
    End(oneshot::Sender<()>),
}

/// An item with the memory of its records.
#[derive(Debug)]
struct Queued {
    item: Item,
    bytes: usize,
}

/// The capacity of a queue, which its senders and its receiver share.
#[derive(Debug)]
struct Room {
    account: Account,
    bytes_max: usize,
    bytes: AtomicUsize,
    /// Lets the senders wait one after the other.
    send_order: Mutex<()>,
    freed: Notify,
}

#[derive(Clone, Debug)]
pub(crate) struct Sender {
    items: mpsc::UnboundedSender<Queued>,
    room: Arc<Room>,
}

#[derive(Debug)]
pub(crate) struct Receiver {
    items: mpsc::UnboundedReceiver<Queued>,
    room: Arc<Room>,
    /// The memory of the records that were received and are not finished.
    received: usize,
    /// Whether no more records come until the received ones are sent.
    is_starved: bool,
    /// The last count of [`Account::shortage`].
    shortages: usize,
}

pub(crate) fn queue(share: Arc<Share>, bytes_max: usize) -> (Sender, Receiver) {
    let (sender, items) = mpsc::unbounded_channel();
    let room = Arc::new(Room {
        account: Account::new(share),
        bytes_max,
        bytes: AtomicUsize::new(0),
        send_order: Mutex::new(()),
        freed: Notify::new(),
    });
    let sender = Sender {
        items: sender,
        room: Arc::clone(&room),
    };
    let receiver = Receiver {
        items,
        shortages: 0,
        room,
        received: 0,
        is_starved: false,
    };
    (sender, receiver)
}

impl Sender {
    /// Waits for room. An empty queue always has some.
    pub(crate) async fn send(&self, records: Vec<UserRecord>) -> Result<(), Stop> {
        if records.is_empty() {
            return Ok(());
        }
        let room = &self.room;
        let _in_order = room.send_order.lock().await;
        loop {
            let queued = room.bytes.load(Relaxed);
            if queued == 0 || queued < room.bytes_max.min(room.account.queue_bytes_max()) {
                break;
            }
            tokio::select! {
                biased;
                () = self.items.closed() => return Err(Stop::Stopped),
                () = room.freed.notified() => {}
            }
        }

        let bytes = records.iter().map(memory).sum();
        room.account.take(bytes);
        room.bytes.fetch_add(bytes, Relaxed);
        self.items
            .send(Queued {
                item: Item::Records(records),
                bytes,
            })
            .map_err(|_| Stop::Stopped)
    }

    pub(crate) fn signal(&self, signal: Signal) -> Result<(), Stop> {
        self.items
            .send(Queued {
                item: Item::Signal(signal),
                bytes: 0,
            })
            .map_err(|_| Stop::Stopped)
    }
}

impl Receiver {
    /// `None` if the senders are gone, which does not mean that their shards have ended. An item without records makes the
    /// lane look at [`Self::batch_memory_max`] again.
    pub(crate) async fn recv(&mut self) -> Option<Item> {
        while self.received > 0 {
            tokio::select! {
                biased;
                next = self.items.recv() => return next.map(|next| self.take(next)),
                () = self.room.account.shortage(&mut self.shortages) => {}
                () = sleep(STARVATION) => self.is_starved = self.room.account.is_short(),
            }
            if self.room.account.is_short() {
                return Some(Item::Records(Vec::new()));
            }
        }
        let next = self.items.recv().await?;
        Some(self.take(next))
    }

    fn take(&mut self, Queued { item, bytes }: Queued) -> Item {
        self.is_starved = false;
        self.received += bytes;
        self.room.bytes.fetch_sub(bytes, Relaxed);
        self.room.freed.notify_one();
        item
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.items.is_empty()
    }

    /// Gives back the memory of the received records, except for `bytes`.
    pub(crate) fn keep(&mut self, bytes: usize) {
        let finished = self.received.saturating_sub(bytes);
        self.received -= finished;
        self.room.account.give_back(finished);
    }

    pub(crate) fn batch_memory_max(&self) -> usize {
        if self.is_starved {
            return 0;
        }
        self.room.account.batch_memory_max()
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt as _;
    use tokio::time::timeout;

    use super::*;
    use crate::memory::budget::Budget;

    #[tokio::test]
    async fn large_records_wait_for_room() {
        for (budget, bytes_max) in [(usize::MAX, 4 << 20), (4 << 20, usize::MAX)] {
            let share = Arc::new(Budget::new(budget)).share("p");
            let (sender, mut receiver) = queue(share, bytes_max);
            let records = || vec![UserRecord::of(vec![0; 5 << 20])];
            sender.send(records()).await.expect("empty");
            let mut second = Box::pin(sender.send(records()));
            assert!((&mut second).now_or_never().is_none());
            assert!(receiver.recv().await.is_some());
            second.await.expect("empty again");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_batch_is_due_if_its_memory_keeps_the_shards_from_reading() {
        let share = Arc::new(Budget::new(100_000)).share("p");
        let (sender, mut receiver) = queue(share, usize::MAX);
        for (bytes, is_due) in [(10_000, false), (90_000, true)] {
            let records = vec![UserRecord::of(vec![0; bytes])];
            sender.send(records).await.expect("empty");
            assert!(receiver.recv().await.is_some());
            assert!(receiver.batch_memory_max() > 0);
            let woken = timeout(Duration::from_mins(1), receiver.recv()).await;
            assert_eq!(woken.is_ok(), is_due);
            assert_eq!(receiver.batch_memory_max() == 0, is_due);
        }
    }

    #[tokio::test]
    async fn a_shard_that_begins_to_wait_wakes_the_lane_at_once() {
        let share = Arc::new(Budget::new(100_000)).share("p");
        let (sender, mut receiver) = queue(Arc::clone(&share), usize::MAX);
        let records = vec![UserRecord::of(vec![0; 90_000])];
        sender.send(records).await.expect("empty");
        assert!(receiver.recv().await.is_some());
        assert!(receiver.recv().now_or_never().is_none());
        assert!(share.admit(1).now_or_never().is_none());
        assert!(receiver.recv().now_or_never().is_some());
    }
}
