//! The workers of a queue: each receives a batch, acknowledges it, and starts again.

use std::cell::{Cell, RefCell};
use std::collections::HashSet;
use std::hash::BuildHasher as _;
use std::time::{Duration, Instant};

use futures_util::future::join_all;
use tokio::time::{sleep, timeout};

use super::protocol::{BATCH_RECORDS, BatchResult, Queue};
use crate::http1::Connection;
use crate::request::{Prepared, Target};
use crate::window::{ERROR_BACKOFF, Tally};

/// The time for the last batches after the end of a round. A slow server needs seconds for those of 256 workers.
const OVERRUN_MAX: Duration = Duration::from_secs(30);

/// What a worker does with the records that it has received.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum AfterReceive {
    Acknowledge,
    KeepInFlight,
}

/// The state that the workers share. They run on one thread.
pub(super) struct Workers<'a> {
    queue: &'a Queue,
    target: &'a Target,
    record_bytes: u64,
    /// Visible records that no receive has asked for. Receives ask for no more, so none waits at the end of a round.
    pub backlog: Cell<u64>,
    pub tally: RefCell<Tally>,
    /// Hashes of the IDs of all received records.
    seen: RefCell<HashSet<u64>>,
}

impl<'a> Workers<'a> {
    pub(super) fn new(queue: &'a Queue, target: &'a Target, record_bytes: u64) -> Self {
        Self {
            queue,
            target,
            record_bytes,
            backlog: Cell::new(0),
            tally: RefCell::default(),
            seen: RefCell::default(),
        }
    }

    /// Runs a worker on each connection, until the backlog is empty or the time is over. Returns false if a connection
    /// failed or a response is missing: the connections are then unusable.
    pub(super) async fn drain(
        &self,
        connections: &mut [Connection],
        time: Duration,
        after_receive: AfterReceive,
    ) -> bool {
        let ends = Instant::now() + time;
        let all = connections
            .iter_mut()
            .map(|connection| self.work(connection, ends, after_receive));
        let Ok(results) = timeout(time + OVERRUN_MAX, join_all(all)).await else {
            self.error("no response", 1);
            return false;
        };
        for error in results.iter().filter_map(|result| result.as_ref().err()) {
            self.tally.borrow_mut().connection_error(error);
        }
        results.iter().all(Result::is_ok)
    }

    async fn work(
        &self,
        connection: &mut Connection,
        ends: Instant,
        after_receive: AfterReceive,
    ) -> std::io::Result<()> {
        let protocol = self.queue.protocol;
        let mut whole_batch = self.queue.receive(BATCH_RECORDS);
        while self.backlog.get() > 0 && Instant::now() < ends {
            let limit = self.backlog.get().min(BATCH_RECORDS);
            self.backlog.set(self.backlog.get() - limit);
            let mut rest = (limit < BATCH_RECORDS).then(|| self.queue.receive(limit));
            let request = rest.as_mut().unwrap_or(&mut whole_batch);
            let started = Instant::now();
            let body = self.call("receive", connection, request).await?;
            let handles = protocol.texts(body, "ReceiptHandle");
            let mut records = handles.len() as u64;
            self.backlog
                .set(self.backlog.get() + limit.saturating_sub(records));
            if records == 0 {
                continue;
            }
            self.check_unseen(&protocol.record_ids(body));
            if after_receive == AfterReceive::Acknowledge {
                let mut request = self.queue.acknowledge(&handles);
                let body = self.call("acknowledge", connection, &mut request).await?;
                records = self.acknowledged(records, body);
            }
            let bytes = records * self.record_bytes;
            self.tally
                .borrow_mut()
                .success(started, Instant::now(), records, bytes);
        }
        Ok(())
    }

    /// Returns the body of the response. It is empty after an error of the server, which is counted.
    async fn call<'c>(
        &self,
        step: &'static str,
        connection: &'c mut Connection,
        request: &mut Prepared,
    ) -> std::io::Result<&'c [u8]> {
        let (head, body) = request.bytes(self.target);
        let started = Instant::now();
        let response = connection.exchange(head, body).await?;
        let latency = started.elapsed();
        match self.queue.protocol.body(&response) {
            Ok(body) => {
                self.tally.borrow_mut().step(step, latency);
                Ok(body)
            }
            Err(kind) => {
                self.error(&format!("{step}: {kind}"), 1);
                sleep(ERROR_BACKOFF).await;
                Ok(&[])
            }
        }
    }

    fn check_unseen(&self, ids: &[&str]) {
        let mut seen = self.seen.borrow_mut();
        for id in ids {
            let hash = seen.hasher().hash_one(id);
            if !seen.insert(hash) {
                self.error("record received twice", 1);
            }
        }
    }

    /// Counts the failed entries of an acknowledgement, and returns the number of successful ones.
    fn acknowledged(&self, sent: u64, body: &[u8]) -> u64 {
        let BatchResult { successful, codes } = self.queue.protocol.entries(body);
        for code in &codes {
            self.error(&format!("acknowledge: {code}"), 1);
        }
        let missing = sent.saturating_sub(successful + codes.len() as u64);
        if missing > 0 {
            self.error("record not acknowledged", missing);
        }
        successful
    }

    fn error(&self, kind: &str, count: u64) {
        self.tally.borrow_mut().error(kind, count);
    }
}
