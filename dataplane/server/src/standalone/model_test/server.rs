//! The real server on a simulated machine.

use std::collections::VecDeque;
use std::ops::ControlFlow;
use std::path::PathBuf;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use anabranch_access::Caller;
use anabranch_domain::Timestamp;
use anabranch_domain::catalog::Change;
use anabranch_gateway::{Client, OperationOutput, dispatch};
use anabranch_process::{Clock, Entropy};
use anabranch_shard::StoreMetrics;
use anabranch_store::{DiskMode, Family, FaultyStore, KeyRange, Order, Store, WriteSet};
use anabranch_wire::{Action, Codec, ErrorKind, decode};
use bytes::Bytes;
use fastrand::Rng;
use prometheus::Registry;
use serde_json::Value;
use tempfile::TempDir;
use tokio::time::{Instant, sleep, timeout};

use crate::standalone::assemble::{self, Components, assemble_on};
use crate::standalone::serve::RunningServer;

pub(super) const RETENTION_INTERVAL: Duration = Duration::from_secs(10);
/// The write limit of a shard.
pub(super) const BYTES_PER_SECOND: u64 = 2_000;
const CALLS_KEPT: usize = 60;

#[derive(Debug)]
struct Time {
    /// The true time at `started`, or now if no server runs.
    base: Timestamp,
    started: Option<Instant>,
    error_millis: i64,
}

impl Time {
    fn true_time(&self) -> Timestamp {
        self.base.plus(
            self.started
                .map_or(Duration::ZERO, |started| started.elapsed()),
        )
    }
}

struct WallClock(Mutex<Time>);

impl Clock for WallClock {
    fn now(&self) -> Timestamp {
        let time = self.0.lock().unwrap();
        let millis = time.true_time().as_millis();
        Timestamp::from_millis(millis.saturating_add_signed(time.error_millis))
    }
}

struct Seeded(Mutex<Rng>);

impl Entropy for Seeded {
    fn fill(&self, bytes: &mut [u8]) {
        self.0.lock().unwrap().fill(bytes);
    }
}

/// A copy of the store and of the files beside it.
pub(super) struct Disk {
    store: Arc<FaultyStore>,
    files: Vec<(PathBuf, Vec<u8>)>,
}

/// What survives the process.
pub(super) struct Machine {
    store: Arc<FaultyStore>,
    directory: TempDir,
    clock: Arc<WallClock>,
    calls: Arc<Mutex<VecDeque<String>>>,
    pub is_stopped_cleanly: bool,
    pub had_wrong_clock: bool,
    /// Whether the server runs with `--downtime-max`.
    pub counts_stops: bool,
}

impl Machine {
    pub(super) fn new() -> Self {
        let time = Time {
            base: Timestamp::from_secs(1_800_000_000),
            started: None,
            error_millis: 0,
        };
        Self {
            store: FaultyStore::new(),
            directory: TempDir::new().unwrap(),
            clock: Arc::new(WallClock(Mutex::new(time))),
            calls: Arc::default(),
            is_stopped_cleanly: false,
            had_wrong_clock: false,
            counts_stops: false,
        }
    }

    pub(super) fn true_time(&self) -> Timestamp {
        self.clock.0.lock().unwrap().true_time()
    }

    /// Whether the server may still wait before it counts its stop.
    pub(super) fn may_doubt_stop(&self) -> bool {
        let started = self.clock.0.lock().unwrap().started;
        self.counts_stops && started.is_some_and(|it| it.elapsed() < RETENTION_INTERVAL * 12)
    }

    pub(super) fn set_clock_error(&mut self, millis: i64) {
        note(
            &self.calls,
            format!("the error of the clock is {millis} ms"),
        );
        self.had_wrong_clock |= millis != 0;
        self.clock.0.lock().unwrap().error_millis = millis;
    }

    /// Stops the time with the process.
    pub(super) fn pause(&self) {
        let mut time = self.clock.0.lock().unwrap();
        time.base = time.true_time();
        time.started = None;
    }

    /// Lets time pass while no server runs.
    pub(super) fn wait(&self, duration: Duration) {
        note(&self.calls, format!("stopped for {duration:?}"));
        let mut time = self.clock.0.lock().unwrap();
        time.base = time.base.plus(duration);
    }

    pub(super) fn backup(&self) -> Disk {
        note(&self.calls, "backup".to_owned());
        let mut set = WriteSet::new();
        for family in Family::ALL {
            let mut copy = |key: &[u8], value: Bytes| {
                set.put_critical(family, key, value);
                ControlFlow::Continue(())
            };
            let everything = KeyRange::new(Vec::new(), vec![0xff; 64]);
            self.store
                .scan(family, &everything, Order::Forward, &mut copy)
                .unwrap();
        }
        let store = FaultyStore::new();
        store.submit(set, Box::new(Result::unwrap));
        let entries = std::fs::read_dir(&self.directory).unwrap();
        let paths = entries.map(|entry| entry.unwrap().path());
        let files = paths.filter_map(|path| Some((path.clone(), std::fs::read(path).ok()?)));
        Disk {
            store,
            files: files.collect(),
        }
    }

    pub(super) fn restore(&mut self, disk: Disk) {
        note(&self.calls, "restore".to_owned());
        self.store = disk.store;
        for (path, content) in disk.files {
            std::fs::write(path, content).unwrap();
        }
    }

    pub(super) fn last_calls(&self) -> String {
        self.calls.lock().unwrap().make_contiguous().join("\n")
    }
}

fn note(calls: &Mutex<VecDeque<String>>, mut text: String) {
    text.truncate(text.floor_char_boundary(900));
    let mut calls = calls.lock().unwrap();
    if calls.len() == CALLS_KEPT {
        calls.pop_front();
    }
    calls.push_back(text);
}

pub(super) struct Server {
    components: Components,
    running: RunningServer,
    calls: Arc<Mutex<VecDeque<String>>>,
}

impl Server {
    pub(super) async fn start(machine: &mut Machine, mut random: Rng) -> Self {
        note(&machine.calls, "start".to_owned());
        machine.is_stopped_cleanly = false;
        machine.clock.0.lock().unwrap().started = Some(Instant::now());
        let entropy = Arc::new(Seeded(Mutex::new(random.fork())));
        // A crash loses the writes that were not committed.
        drop(machine.store.take_blocked());
        machine.store.set(DiskMode::Blocks);
        tokio::spawn(commit_slowly(Arc::clone(&machine.store), random));
        let downtime_max = if machine.counts_stops { "4d" } else { "0s" };
        let options = crate::standalone::StandaloneOptions::from_flags(&[
            "--allow-anonymous",
            "--listen=127.0.0.1:0",
            "--admin-listen=off",
            &format!("--data-dir={}", machine.directory.path().display()),
            &format!("--retention-interval={}s", RETENTION_INTERVAL.as_secs()),
            &format!("--downtime-max={downtime_max}"),
            &format!("--shard-write-bytes-per-second={BYTES_PER_SECOND}"),
            "--shard-read-calls-per-second=off",
            "--shard-iterator-calls-per-second=off",
            "--shard-count-updates-per-day=off",
            "--shard-count-update-factor=off",
        ]);
        let store = Arc::clone(&machine.store);
        let clock = Arc::clone(&machine.clock);
        let simulated = assemble::Machine {
            store,
            clock,
            entropy,
        };
        let registry = Registry::new();
        let metrics = StoreMetrics::register(&registry).unwrap();
        let components = assemble_on(simulated, &options, None, registry, metrics)
            .await
            .unwrap();
        Self {
            running: RunningServer::start(&options, &components).await.unwrap(),
            components,
            calls: Arc::clone(&machine.calls),
        }
    }

    pub(super) async fn stop(self) {
        self.running
            .stop(&self.components, None, Duration::from_secs(10))
            .await
            .unwrap();
    }

    /// The time of the gateway.
    pub(super) fn now(&self) -> Timestamp {
        self.components.services.now()
    }

    pub(super) fn note(&self, text: &str) {
        note(&self.calls, format!("{} {text}", self.now()));
    }

    /// Makes a change that the API does not offer.
    pub(super) async fn commit(&self, change: Change) {
        self.note(&format!("{change:?}"));
        let catalog = &self.components.services.catalog;
        catalog.commit(change).await.unwrap();
    }

    pub(super) async fn send(
        &self,
        action: Action,
        input: &Value,
    ) -> Result<OperationOutput, ErrorKind> {
        let services = &self.components.services;
        let caller = Caller::root(services.snapshot().account.id);
        let request = decode(action, Codec::Json, &input.to_string().into()).unwrap();
        let answer = dispatch(services, &caller, Codec::Json, request, Client::default());
        let answer = timeout(Duration::from_mins(1), answer)
            .await
            .expect("an answer");
        answer.map_err(|error| error.kind)
    }

    /// A call that only looks, and is left out of the report of a failure.
    pub(super) async fn look(&self, action: Action, input: &Value) -> Result<Value, ErrorKind> {
        match self.send(action, input).await? {
            OperationOutput::Body(body) | OperationOutput::Records(_, body) => {
                Ok(serde_json::from_slice(&body).unwrap_or_default())
            }
            OperationOutput::EventStream(..) => panic!("{action} answers with events"),
        }
    }

    pub(super) async fn call(&self, action: Action, input: &Value) -> Result<Value, ErrorKind> {
        self.note(&format!("{action} {input}"));
        let answer = self.look(action, input).await;
        match &answer {
            Ok(output) => self.note(&format!("  {output}")),
            Err(kind) => self.note(&format!("  {kind}")),
        }
        answer
    }
}

async fn commit_slowly(store: Arc<FaultyStore>, mut random: Rng) {
    loop {
        let longest = if random.u8(..8) == 0 { 500 } else { 60 };
        sleep(Duration::from_millis(random.u64(1..longest))).await;
        store.release_blocked();
    }
}
