//! Runs random sequences of API calls against a single server, and compares each answer with a model in memory.
//!
//! The server is the real one from the decoded request on, with its background tasks. Only its disk and its clocks are
//! simulated. Commits take up to half a second, so that calls meet every stage of a reshard.
//!
//! `ANABRANCH_MODEL_SEED=7` runs one seed. A failure prints the seed and the last calls.

mod listing;
mod model;
mod reads;
mod server;
mod streams;
mod writes;

use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::time::Duration;

use fastrand::Rng;
use tokio::time::sleep;

use self::model::{Cursor, Model, Streams};
use self::reads::Subscription;
use self::server::{Disk, Machine, RETENTION_INTERVAL, Server};

const HOUR: Duration = Duration::from_hours(1);
const YEAR_MILLIS: i64 = 365 * 24 * 3_600_000;
const NAMES: [&str; 2] = ["orders", "clicks"];

/// What can happen to the machine of a seed. With a wrong clock, a restore cannot be detected.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Mishap {
    Restore,
    WrongClock,
}

/// A running server, and a client that knows what it must answer.
struct Run<'a> {
    server: Server,
    machine: &'a mut Machine,
    model: &'a mut Model,
    random: &'a mut Rng,
    mishap: Mishap,
    subscription: Option<(Subscription, Cursor)>,
}

impl Run<'_> {
    fn pick<T: Clone>(&mut self, items: &[T]) -> Option<T> {
        self.random.choice(items).cloned()
    }

    /// Prefers the newest items.
    fn pick_recent<T: Clone>(random: &mut Rng, items: &[T]) -> Option<T> {
        let recent = if random.bool() { 4 } else { 40 };
        random
            .choice(&items[items.len().saturating_sub(recent)..])
            .cloned()
    }

    async fn step(&mut self) {
        let name = NAMES[usize::from(self.random.u8(..4) == 0)];
        if !self.model.streams.contains_key(name) {
            self.create(name).await;
        }
        self.observe().await;
        match self.random.u8(..100) {
            0..14 => self.put_record(name).await,
            14..26 => self.put_records(name).await,
            26..42 => self.get_shard_iterator(name).await,
            42..56 => self.get_records().await,
            56..62 => self.subscribe(name).await,
            62..70 => self.next_event().await,
            70..78 => self.list_shards(name).await,
            78..86 => self.reshard(name).await,
            86..88 => self.change_retention(name).await,
            88..91 => self.replace(name).await,
            91..94 if self.mishap == Mishap::WrongClock => self.move_clock(),
            _ => {
                let longest = [50, 1_000, 1_000, 5_000, 5_000, 400_000];
                let longest = self.pick(&longest).expect("not empty");
                sleep(Duration::from_millis(self.random.u64(..longest))).await;
            }
        }
    }

    fn move_clock(&mut self) {
        let errors = [0, 0, 0, YEAR_MILLIS, -YEAR_MILLIS, 3_000, -3_000];
        let error = self.pick(&errors).expect("not empty");
        self.machine.set_clock_error(error);
        self.model.load.clear();
    }

    /// Runs the server from its start to its stop or crash.
    async fn live(mut self, steps: u32, was_long_stopped: bool) {
        if was_long_stopped {
            sleep(RETENTION_INTERVAL * 15).await;
            self.observe().await;
            self.check_expiry().await;
        }
        // A restore loses these records, or gives their ordinals to others.
        let name = NAMES[0];
        if self.mishap == Mishap::Restore && self.model.streams.contains_key(name) {
            self.observe().await;
            for _ in 0..3 {
                self.put_records(name).await;
                for _ in 0..6 {
                    self.get_shard_iterator(name).await;
                }
            }
        }
        for _ in 0..steps {
            self.step().await;
        }
        self.subscription = None;
        if self.random.u8(..3) > 0 {
            self.settle().await;
            self.read_everything().await;
            self.server.stop().await;
            self.machine.is_stopped_cleanly = true;
        }
        self.machine.pause();
    }
}

fn run_seed(seed: u64, machine: &mut Machine) {
    let mut random = Rng::with_seed(seed);
    let mishap = if seed.is_multiple_of(2) {
        Mishap::Restore
    } else {
        Mishap::WrongClock
    };
    machine.counts_stops = mishap != Mishap::WrongClock;
    let mut model = Model::default();
    let mut backup: Option<(Disk, Streams)> = None;
    let mut was_long_stopped = false;
    for _ in 0..6 {
        let mut runtime = tokio::runtime::Builder::new_current_thread();
        let runtime = runtime
            .enable_all()
            .start_paused(true)
            .build()
            .expect("a runtime");
        runtime.block_on(async {
            let steps = random.u32(1..120);
            let run = Run {
                server: Server::start(machine, random.fork()).await,
                machine: &mut *machine,
                model: &mut model,
                random: &mut random,
                mishap,
                subscription: None,
            };
            run.live(steps, was_long_stopped).await;
        });
        drop(runtime);
        was_long_stopped = false;
        match (random.u8(..6), mishap) {
            (0, _) => {
                machine.wait(HOUR * random.u32(10..60));
                machine.set_clock_error(0);
                was_long_stopped = true;
            }
            (1 | 2, Mishap::WrongClock) => machine.set_clock_error(YEAR_MILLIS),
            (3, Mishap::WrongClock) => machine.set_clock_error(0),
            (4, Mishap::WrongClock) => {
                // To the server, this is a stop of two days.
                machine.set_clock_error(YEAR_MILLIS / 180);
                was_long_stopped = true;
            }
            (1..5, Mishap::Restore) if backup.is_some() => {
                let (disk, streams) = backup.take().expect("it exists");
                machine.restore(disk);
                // Numbers have a resolution of one second, and those of a new shard are some seconds ahead.
                machine.wait(Duration::from_mins(1));
                model.streams = streams;
            }
            _ if machine.is_stopped_cleanly => {
                backup = Some((machine.backup(), model.streams.clone()));
            }
            _ => {}
        }
    }
}

#[test]
fn the_api_answers_like_its_model() {
    let seeds = match std::env::var("ANABRANCH_MODEL_SEED") {
        Ok(seed) => seed
            .parse()
            .map(|seed: u64| seed..seed + 1)
            .expect("a number"),
        Err(_) if std::env::var_os("ANABRANCH_NIGHTLY").is_some() => 0..60,
        Err(_) => 0..6,
    };
    for seed in seeds {
        let mut machine = Machine::new();
        if let Err(panic) = catch_unwind(AssertUnwindSafe(|| run_seed(seed, &mut machine))) {
            eprintln!("{}\nANABRANCH_MODEL_SEED={seed}", machine.last_calls());
            resume_unwind(panic);
        }
    }
}
