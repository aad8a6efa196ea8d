//! Runs real workers against a simulated stream, state and target, in paused time. A seed decides everything.
//!
//! Three workers share the pipe. For two minutes, they are killed, stopped and cut off; requests are lost, come late or hang;
//! answers are lost;
//! subscriptions go silent; the target is down; the database fails over; shards split and merge. Then the faults end.
//!
//! `PIPE_SEEDS=1..5000 cargo test -p anabranch-pipes --lib simulation` runs more seeds.

mod failures;
mod mirrors;
mod replays;
mod stories;
mod targets;
mod world;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use anabranch_crds::{DesiredPipe, Pipe, Secrets};
use anabranch_wire::{Aggregate, Blob};
use serde_json::{Value, json};
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;

use self::targets::{Document, Fate};
use self::world::{KEYS, Link, World, chance, shard_id, up_to};
use crate::configured::ConfiguredPipe;
use crate::memory::budget::Budget;
use crate::state::pipe_state::PipeState;
use crate::{Reports, Worker};

const FAULT_TIME: Duration = Duration::from_mins(2);
/// After the faults, everything is delivered within this time.
/// It is longer than the time for which an owner excludes a silent worker.
const RECOVERY_TIME: Duration = Duration::from_mins(7);
/// A KPL aggregate of three empty records.
const AGGREGATE: &[u8] = b"\xf3\x89\x9a\xc2\
    \x1a\x04\x08\x00\x1a\x00\x1a\x04\x08\x00\x1a\x00\x1a\x04\x08\x00\x1a\x00\
    \xfa\x06\x91\x4a\x00\xeb\x22\xeb\xf2\x41\xee\xed\x23\x8e\x7a\xf4";

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Kind {
    Function,
    Windows,
    Http,
    Database,
    Files,
}

#[derive(Clone, Copy, Debug)]
#[expect(clippy::struct_excessive_bools, reason = "independent choices")]
struct Scenario {
    kind: Kind,
    transforms: bool,
    /// Whether the target says which records it rejects.
    names_records: bool,
    fails_over: bool,
    /// Whether some workers have another group.
    is_mixed: bool,
    /// Whether the stream is elsewhere. Its sequence numbers then have gaps, and it sends empty responses before records.
    is_mirror: bool,
}

impl Scenario {
    fn of(seed: u64) -> Self {
        let kind = match seed % 5 {
            0 => Kind::Function,
            1 => Kind::Windows,
            2 => Kind::Http,
            3 => Kind::Database,
            _ => Kind::Files,
        };
        Self {
            kind,
            transforms: !matches!(kind, Kind::Function | Kind::Windows) && chance(400),
            names_records: fastrand::bool(),
            fails_over: kind == Kind::Database && chance(400),
            is_mixed: chance(200),
            is_mirror: false,
        }
    }

    /// The manifest decides how records are decoded. Nothing connects to its target.
    fn pipe(self) -> Arc<ConfiguredPipe> {
        let to = match self.kind {
            Kind::Function => json!({ "function": {} }),
            Kind::Windows => json!({ "function": { "tumblingWindow": "5s" } }),
            Kind::Http => json!({ "http": { "url": "http://127.0.0.1" } }),
            Kind::Database => {
                json!({ "postgresql": { "url": "postgresql://127.0.0.1", "table": "t" } })
            }
            Kind::Files => json!({ "s3": { "bucket": "records", "format": "Parquet" } }),
        };
        let is_parallel = matches!(self.kind, Kind::Function | Kind::Http);
        let (window, records) = if self.kind == Kind::Files && chance(600) {
            // Full files, so that the pipe is spread.
            ("3s", fastrand::u32(2..5))
        } else {
            (
                ["1ms", "300ms", "3s"][fastrand::usize(..3)],
                fastrand::u32(2..40),
            )
        };
        let bisect = matches!(self.kind, Kind::Function | Kind::Windows) || fastrand::bool();
        let mut spec = json!({
            "stream": "s",
            "to": to,
            "filter": [{ "data": { "fate": [{ "anything-but": "Filtered" }] } }],
            "parallelism": if is_parallel { fastrand::u32(1..=3) } else { 1 },
            "batch": { "records": records, "window": window },
            "retry": { "attempts": fastrand::u32(..3), "bisect": bisect },
        });
        if self.is_mirror {
            spec["stream"] = json!("");
            spec["source"] = json!({ "arn": "arn:aws:kinesis:eu-central-1:123456789012:stream/s" });
            spec["to"] = json!({ "stream": { "name": "s" } });
            spec["parallelism"] = json!(1);
        }
        if self.transforms {
            spec["transform"] = json!({});
        }
        let object = json!({
            "apiVersion": "anabranch.dev/v1alpha1",
            "kind": "Pipe",
            "metadata": { "name": "p" },
            "spec": spec,
        });
        let object: Pipe = serde_json::from_value(object).expect("a manifest");
        let pipe = DesiredPipe::of(&object).expect("valid");
        Arc::new(ConfiguredPipe::new(pipe, &Secrets::new()))
    }

    fn fate(self) -> Fate {
        match fastrand::u32(..100) {
            0..12 => Fate::Filtered,
            12..14 => Fate::FailsCheck,
            14..16 => Fate::FailsSend,
            16..18 if self.transforms => Fate::FailsTransform,
            18..26 if self.transforms => Fate::Dropped,
            26..34 if self.transforms && self.kind != Kind::Http => Fate::Doubled,
            _ => Fate::Good,
        }
    }
}

struct Process {
    id: String,
    /// Whether it has the usual group.
    is_usual: bool,
    stop: CancellationToken,
    task: JoinHandle<()>,
}

struct Simulation {
    world: Arc<World>,
    pipes: watch::Sender<Vec<Arc<ConfiguredPipe>>>,
    workers: Vec<Process>,
    started: u32,
    /// Those of all workers so far.
    reports: Vec<Reports>,
    put: Vec<Document>,
}

impl Simulation {
    fn new(scenario: Scenario) -> Self {
        Self {
            world: World::new(scenario),
            pipes: watch::channel(vec![scenario.pipe()]).0,
            workers: Vec::new(),
            started: 0,
            reports: Vec::new(),
            put: Vec::new(),
        }
    }

    fn start_worker(&mut self) {
        let is_mixed = self.world.scenario.is_mixed && self.world.facts().has_faults;
        let group = if is_mixed && chance(300) {
            "other"
        } else {
            "g"
        };
        self.start_worker_with(group, self.pipes.subscribe());
    }

    fn start_worker_with(&mut self, group: &str, pipes: watch::Receiver<Vec<Arc<ConfiguredPipe>>>) {
        self.started += 1;
        let id = format!("w{}", self.started);
        let link = Arc::new(Link {
            world: Arc::clone(&self.world),
            worker: id.clone(),
        });
        let state = PipeState {
            store: link.clone(),
        };
        // In a story about one error, a shard that waits must leave memory for the others.
        let has_memory = fastrand::bool() || self.world.facts().received.error.is_some();
        let budget = Budget::new(if has_memory { 1 << 30 } else { 2_000 });
        let worker = Worker::with(group.to_owned(), id.clone(), pipes, state, link, budget);
        self.reports.push(worker.reports());
        let stop = CancellationToken::new();
        let task = tokio::spawn(worker.run(stop.clone()));
        let is_usual = group == "g";
        self.workers.push(Process {
            id,
            is_usual,
            stop,
            task,
        });
    }

    fn restart_workers(&mut self) {
        for worker in std::mem::take(&mut self.workers) {
            worker.task.abort();
            self.start_worker();
        }
    }

    fn put_record(&mut self, key: u32, fate: Option<Fate>) {
        let scenario = self.world.scenario;
        let mut next = || {
            let id = u32::try_from(self.put.len() * 2).expect("few");
            let fate = fate.unwrap_or_else(|| scenario.fate());
            let document = Document { id, key, fate };
            self.put.push(document);
            Blob::from(json!(document).to_string().into_bytes())
        };
        let data = if matches!(scenario.kind, Kind::Function | Kind::Windows) || chance(600) {
            next()
        } else {
            let empty = Aggregate::parse(&Blob::from(AGGREGATE)).expect("an aggregate");
            empty.filter_map(|_| Some(next())).to_blob()
        };
        self.world.put(key, data);
    }

    fn fault(&mut self) {
        let world = Arc::clone(&self.world);
        let until = Instant::now() + up_to(25_000);
        let index = fastrand::usize(..self.workers.len());
        match fastrand::u32(..12) {
            10 if self.workers.len() < 4 => self.start_worker(),
            11 if self.workers.len() > 1 => self.workers.remove(index).stop.cancel(),
            0 | 1 => {
                self.workers.remove(index).task.abort();
                self.start_worker();
            }
            2 => {
                self.workers.remove(index).stop.cancel();
                self.start_worker();
            }
            3 => {
                let id = self.workers[index].id.clone();
                world.facts().cut_off.insert(id, until);
            }
            4 => world.facts().target_down = Some(until - Duration::from_secs(10)),
            5 if world.scenario.fails_over => {
                let writes = &mut world.facts().received.writes;
                writes.truncate(writes.len().saturating_sub(fastrand::usize(..20)));
            }
            // Several at once, as `UpdateShardCount` does.
            _ => (0..fastrand::u32(1..=3)).for_each(|_| world.reshard(fastrand::u32(1..KEYS))),
        }
    }

    async fn run(&mut self) -> Result<(), String> {
        self.world.facts().has_faults = true;
        (0..3).for_each(|_| self.start_worker());
        let end = Instant::now() + FAULT_TIME;
        while Instant::now() < end {
            sleep(up_to(400)).await;
            self.put_record(fastrand::u32(..KEYS), None);
            if chance(25) {
                self.fault();
            }
        }
        self.world.facts().has_faults = false;
        let others: Vec<_> = self.workers.extract_if(.., |it| !it.is_usual).collect();
        for worker in others {
            worker.stop.cancel();
            self.start_worker();
        }
        self.settle(Self::check_records).await?;
        for key in 0..KEYS {
            self.put_record(key, Some(Fate::Filtered));
        }
        self.settle(Self::check_positions).await?;
        self.settle(Self::check_layout).await?;
        for shard in &mut self.world.facts().shards {
            shard.has_expired = shard.is_closed;
        }
        self.restart_workers();
        self.settle(Self::check_leftovers).await?;
        self.check_records()?;
        self.check_ends()?;
        if self.expired() > 0 {
            return Err("records are reported as expired, and none has".to_owned());
        }
        self.check_order()
    }

    async fn settle(&self, check: fn(&Self) -> Result<(), String>) -> Result<(), String> {
        let deadline = Instant::now() + RECOVERY_TIME;
        while check(self).is_err() && Instant::now() < deadline {
            sleep(Duration::from_secs(10)).await;
        }
        check(self)
    }

    /// The records that the workers have counted as expired.
    fn expired(&self) -> u64 {
        let of_worker = |reports: &Reports| {
            let reports = reports.lock();
            reports.values().map(|it| it.expired_records()).sum::<u64>()
        };
        self.reports.iter().map(of_worker).sum()
    }

    /// The IDs in the order in which the target has taken them.
    fn delivered(&self) -> Vec<u32> {
        let received = &self.world.facts().received;
        let written = received.writes.iter().flat_map(|it| &it.documents);
        let in_windows = received.windows.values().flatten().flatten().copied();
        written.map(|it| it.id).chain(in_windows).collect()
    }

    /// Each document is delivered, filtered or dead-lettered, as its fate says.
    fn check_records(&self) -> Result<(), String> {
        let mut good = BTreeSet::new();
        let mut bad = BTreeSet::new();
        for &Document { id, fate, .. } in &self.put {
            match fate {
                Fate::Good => good.extend([id]),
                Fate::Doubled => good.extend([id, id + 1]),
                Fate::FailsCheck | Fate::FailsSend | Fate::FailsTransform => bad.extend([id]),
                Fate::DoubledWithBadHalf => {
                    good.insert(id);
                    bad.insert(id + 1);
                }
                Fate::Filtered | Fate::Dropped => {}
            }
        }
        let all = self.delivered();
        let delivered: BTreeSet<u32> = all.iter().copied().collect();
        let facts = self.world.facts();
        let dead = &facts.received.dead_letters;
        for (problem, mut ids) in [
            ("is not delivered", good.difference(&delivered)),
            ("must not be delivered", delivered.difference(&good)),
            ("is not dead-lettered", bad.difference(dead)),
            ("must not be dead-lettered", dead.difference(&bad)),
        ] {
            if let Some(id) = ids.next() {
                return Err(format!("document {id} {problem}"));
            }
        }
        let repeated = all.len() - delivered.len();
        if repeated > 0 && self.world.scenario.kind != Kind::Function {
            return Err(format!("{repeated} documents are delivered twice"));
        }
        match facts.received.windows.iter().find(|(_, it)| it.len() > 1) {
            Some((window, _)) => Err(format!("the window {window:?} has ended twice")),
            None => Ok(()),
        }
    }

    /// The first delivery of each document follows those of the earlier ones with its key.
    fn check_order(&self) -> Result<(), String> {
        if self.world.scenario.fails_over {
            // A child can have new rows before the pipe notices what its parent has lost.
            return Ok(());
        }
        let mut seen = BTreeSet::new();
        let mut last = BTreeMap::new();
        for id in self.delivered().into_iter().filter(|id| seen.insert(*id)) {
            let key = self.put[id as usize / 2].key;
            if let Some(earlier) = last.insert(key, id).filter(|earlier| *earlier > id) {
                return Err(format!("document {id} of key {key} follows {earlier}"));
            }
        }
        Ok(())
    }

    /// A batch ends inside a record only if the target rejects a user record of it.
    fn check_ends(&self) -> Result<(), String> {
        let scenario = self.world.scenario;
        let stores_ends = matches!(scenario.kind, Kind::Database | Kind::Files);
        if !stores_ends || scenario.transforms || !scenario.names_records {
            return Ok(());
        }
        for write in &self.world.facts().received.writes {
            let last = write.documents.last().map_or(0, |it| it.id as usize / 2);
            let mut behind = self.put[last..].iter().take(3);
            if write.end.as_ref().is_some_and(|it| it.within.is_some())
                && !behind.any(|it| it.fate == Fate::FailsSend)
            {
                return Err(format!("a batch ends at {:?}", write.end));
            }
        }
        Ok(())
    }

    fn entry(&self, key: &str) -> Value {
        let stored = self.world.facts().state.get(key).cloned();
        stored.unwrap_or_default()
    }

    /// The pipe says that it runs, and its open shards are spread evenly. An idle file pipe has one worker.
    fn check_layout(&self) -> Result<(), String> {
        let health = self.entry("health/p");
        let layout = self.entry("layout/p");
        let facts = self.world.facts();
        let is_open = |number: &&Value| {
            let index = number.as_u64().and_then(|it| usize::try_from(it).ok());
            !facts.shards[index.expect("a number")].is_closed
        };
        let shares = layout["shares"].as_array().into_iter().flatten();
        let counts = shares.map(|it| {
            it["shards"]
                .as_array()
                .into_iter()
                .flatten()
                .filter(is_open)
                .count()
        });
        let counts: Vec<usize> = counts.collect();
        let open = facts.shards.iter().filter(|it| !it.is_closed).count();
        let workers = match self.world.scenario.kind {
            Kind::Files => 1,
            _ => open.min(self.workers.len()),
        };
        let is_even = counts
            .iter()
            .all(|it| (open / workers..=open.div_ceil(workers)).contains(it));
        let is_right = health["state"] == "running" && counts.len().max(1) == workers && is_even;
        let problem = || format!("{open} shards on {workers} workers: {health} {layout}");
        is_right.then_some(()).ok_or_else(problem)
    }

    /// The pipe has no lag.
    fn check_positions(&self) -> Result<(), String> {
        let facts = self.world.facts();
        for (index, shard) in facts.shards.iter().enumerate() {
            let key = format!("position/p/000000000000:s:0:{}", shard_id(index));
            let stored = &facts.state.get(&key).unwrap_or(&Value::Null)["checkpoint"];
            let expected = match shard.records.last() {
                _ if shard.is_closed => "SHARD_END",
                Some(last) => last.sequence_number.as_str(),
                None => "TRIM_HORIZON",
            };
            if stored != expected {
                return Err(format!("{key} is {stored} instead of {expected}"));
            }
        }
        Ok(())
    }

    /// The state has nothing about killed workers and expired shards.
    fn check_leftovers(&self) -> Result<(), String> {
        let facts = self.world.facts();
        let count = |prefix| {
            facts
                .state
                .keys()
                .filter(|it| it.starts_with(prefix))
                .count()
        };
        let open = facts.shards.iter().filter(|it| !it.is_closed).count();
        let is_clean = count("worker/") == self.workers.len()
            && count("level/") == self.workers.len()
            && count("share/") < self.workers.len()
            && count("position/") == open
            && count("window/") <= open
            && count("file/") == 0;
        let problem = || format!("left in the state: {:?}", facts.state.keys());
        is_clean.then_some(()).ok_or_else(problem)
    }
}

fn is_nightly() -> bool {
    std::env::var_os("ANABRANCH_NIGHTLY").is_some()
}

fn in_paused_time<T>(seed: u64, run: impl Future<Output = T>) -> T {
    fastrand::seed(seed);
    let mut runtime = tokio::runtime::Builder::new_current_thread();
    let runtime = runtime.enable_time().start_paused(true).build();
    runtime.expect("a runtime").block_on(run)
}

/// Returns what was delivered, and the kind of the pipe if it was spread.
fn simulate(seed: u64) -> Result<(Vec<u32>, Option<Kind>), String> {
    in_paused_time(seed, async {
        let scenario = Scenario::of(seed);
        let mut simulation = Simulation::new(scenario);
        let result = simulation.run().await;
        result.map_err(|problem| format!("seed {seed}, {scenario:?}: {problem}"))?;
        let was_spread = !simulation.world.facts().members.is_empty();
        Ok((simulation.delivered(), was_spread.then_some(scenario.kind)))
    })
}

fn default_seeds() -> Vec<u64> {
    if is_nightly() {
        (1..=400).collect()
    } else {
        // The later seeds have what the first ones lack: mixed workers (25), more full files (34, 39) and failovers.
        (1..=20).chain([25, 34, 38, 39, 43, 48]).collect()
    }
}

fn seeds() -> Vec<u64> {
    let Ok(seeds) = std::env::var("PIPE_SEEDS") else {
        return default_seeds();
    };
    let (first, last) = seeds.split_once("..").unwrap_or((&seeds, &seeds));
    let [first, last] = [first, last].map(|it| it.parse::<u64>().expect("FIRST..LAST"));
    (first..=last).collect()
}

#[test]
fn every_record_arrives_despite_faults() {
    let seeds = seeds();
    let simulate_kind = |remainder: u64| {
        let of_kind = seeds.iter().filter(|seed| **seed % 5 == remainder);
        of_kind.map(|seed| simulate(*seed)).collect::<Vec<_>>()
    };
    let results: Vec<_> = std::thread::scope(|scope| {
        let threads = [0, 1, 2, 3, 4].map(|it| scope.spawn(move || simulate_kind(it)));
        threads
            .into_iter()
            .flat_map(|thread| thread.join().expect("no simulation panics"))
            .collect()
    });
    let mut spread = BTreeSet::new();
    let mut failures = Vec::new();
    for result in results {
        match result {
            Ok((_, kind)) => spread.extend(kind),
            Err(failure) => failures.push(failure),
        }
    }
    failures.truncate(10);
    assert!(failures.is_empty(), "{}", failures.join("\n"));
    assert!(
        seeds.len() < 25 || spread.len() == 5,
        "only {spread:?} were spread"
    );
}

#[test]
fn the_default_seeds_include_the_rare_scenarios() {
    let scenario_of = |seed: u64| {
        fastrand::seed(seed);
        Scenario::of(seed)
    };
    let scenarios: Vec<_> = default_seeds().into_iter().map(scenario_of).collect();
    assert!(scenarios.iter().any(|it| it.fails_over));
    assert!(scenarios.iter().any(|it| it.is_mixed));
}

#[test]
fn a_seed_repeats_its_run() {
    for seed in 1..=if is_nightly() { 5 } else { 1 } {
        assert_eq!(simulate(seed), simulate(seed));
    }
}
