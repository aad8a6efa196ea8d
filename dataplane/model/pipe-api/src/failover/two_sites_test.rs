//! Two sites under random histories of outages, commands and returns. The positions, the roles and the decisions are those of the
//! product. The streams, the mirrors and the consumers around them are a model.

use std::collections::BTreeSet;

use serde_json::json;

use super::rules::{self, Movement, Obstacle, Twin};
use super::{
    CarriedConsumer, CarriedPositions, ConsumerDetail, ConsumerPosition, FailoverAction, LocalTime,
    PositionKind, PositionReport, Role, WayBack,
};

const KINDS: [PositionKind; 3] = [
    PositionKind::Application,
    PositionKind::Pipe,
    PositionKind::Queue,
];
const NAME: &str = "billing";
const SHARDS: usize = 2;
const STEPS: usize = 1_500;

#[derive(Clone, Copy)]
struct Record {
    id: usize,
    arrival: LocalTime,
    /// The origin ID of the stream from which it was copied.
    copied_from: Option<i64>,
}

#[derive(Clone)]
struct Consumer {
    /// For each shard, the index of its next record.
    next: [usize; SHARDS],
    /// For each shard, the index after the last record that it has processed at this site.
    done: [usize; SHARDS],
    began: LocalTime,
    worked_until: Option<LocalTime>,
    has_workers: bool,
    /// Whether it was created at the end of its stream, beside a twin.
    is_late_twin: bool,
}

#[derive(Default)]
struct Site {
    origin_id: i64,
    clock_offset: i64,
    is_down: bool,
    /// Whether its mirror cannot reach the other site.
    is_cut_off: bool,
    has_standby_pipe: bool,
    mirror: Mirror,
    shards: [Vec<Record>; SHARDS],
    consumers: [Option<Consumer>; 3],
    roles: [Option<Role>; 3],
}

#[derive(Default)]
struct Mirror {
    is_deleted: bool,
    generation: u64,
    /// The origin ID of the source, and the next record in each shard of that.
    source_id: Option<i64>,
    next: [usize; SHARDS],
    copied_since: Option<LocalTime>,
    copied_until: Option<LocalTime>,
    carried: Option<CarriedPositions>,
}

struct Pair {
    now: i64,
    sites: [Site; 2],
    record_count: usize,
    /// For each kind, the records that it has processed at any site.
    had: [BTreeSet<usize>; 3],
    history: Vec<String>,
}

impl Site {
    fn index_at(&self, shard: usize, time: LocalTime) -> usize {
        self.shards[shard].partition_point(|record| record.arrival < time)
    }

    fn is_standby(&self, kind: usize) -> bool {
        let has_standby = self.has_standby_pipe && KINDS[kind] == PositionKind::Pipe;
        Role::is_standby(self.roles[kind], has_standby)
    }

    fn position(&self, kind: usize, now: LocalTime) -> Option<ConsumerPosition> {
        let consumer = self.consumers[kind].as_ref()?;
        let waiting = (0..SHARDS).filter_map(|shard| self.shards[shard].get(consumer.next[shard]));
        let is_standby_pipe = KINDS[kind] == PositionKind::Pipe && self.is_standby(kind);
        Some(ConsumerPosition {
            processed_until: waiting.map(|record| record.arrival).min().or(Some(now)),
            began: Some(consumer.began),
            work: consumer.worked_until.into(),
            role: self.roles[kind],
            detail: if is_standby_pipe {
                ConsumerDetail::IsStandby
            } else {
                ConsumerDetail::Ordinary
            },
            ..ConsumerPosition::new(KINDS[kind], NAME)
        })
    }

    /// Lowers the start of `source` to the first original that it has not had.
    fn before_originals(&self, mut source: CarriedConsumer, now: LocalTime) -> CarriedConsumer {
        let local = self.position(index_of(&source), now);
        let periods = rules::unseen_periods(&source, local.as_ref());
        let source_id = self.mirror.carried.as_ref().map(|it| it.report.origin_id);
        let records = self.shards.iter().flatten();
        let originals = records.filter(|record| record.copied_from != source_id);
        let arrivals = originals.map(|record| record.arrival);
        let is_unseen = |arrival: &LocalTime| periods.iter().any(|it| it.contains(arrival));
        if let Some(first) = arrivals.filter(is_unseen).min() {
            source.stop_at_original(first);
        }
        source
    }

    fn create(&mut self, kind: usize, start: LocalTime, now: LocalTime) {
        let is_application = KINDS[kind] == PositionKind::Application;
        self.consumers[kind] = Some(Consumer {
            next: std::array::from_fn(|shard| self.index_at(shard, start)),
            done: [0; SHARDS],
            began: if is_application { now } else { start },
            worked_until: None,
            has_workers: KINDS[kind] == PositionKind::Pipe,
            is_late_twin: false,
        });
    }

    fn create_twin(&mut self, kind: usize, now: LocalTime) {
        self.create(kind, now.plus(1), now.plus(1));
        self.consumers[kind].as_mut().expect("created").is_late_twin = true;
    }

    /// Fails if the move goes behind work that the consumer has done here.
    fn move_to(&mut self, kind: usize, start: LocalTime, movement: Movement) -> Result<(), String> {
        let target: [usize; SHARDS] = std::array::from_fn(|shard| self.index_at(shard, start));
        let consumer = self.consumers[kind].as_mut().expect("a consumer");
        for (shard, target) in target.into_iter().enumerate() {
            let keeps_later = KINDS[kind] == PositionKind::Queue && movement == Movement::Forward;
            let floor = if keeps_later { consumer.next[shard] } else { 0 };
            consumer.next[shard] = target.max(floor);
            if consumer.next[shard] < consumer.done[shard] && !consumer.is_late_twin {
                return Err(format!("the {} goes back behind its work", KINDS[kind]));
            }
            consumer.done[shard] = consumer.done[shard].min(consumer.next[shard]);
        }
        consumer.worked_until = None;
        if KINDS[kind] == PositionKind::Pipe {
            consumer.began = start;
        }
        Ok(())
    }
}

fn index_of(source: &CarriedConsumer) -> usize {
    let kind = source.position.kind;
    KINDS.iter().position(|it| *it == kind).expect("a kind")
}

impl Pair {
    /// The first site has all consumers, and each has processed a record. The second has the twin of the pipe.
    fn new() -> Self {
        let mut sites = Self {
            now: 1_000_000_000,
            sites: [1, 2].map(|origin_id| Site {
                origin_id,
                clock_offset: fastrand::i64(-600_000..600_000),
                has_standby_pipe: origin_id == 2,
                ..Site::default()
            }),
            record_count: 0,
            had: Default::default(),
            history: Vec::new(),
        };
        let now = sites.clock(0);
        (0..3).for_each(|kind| sites.sites[0].create(kind, now, now));
        sites.now += 1_000;
        let now = sites.clock(1);
        sites.sites[1].create_twin(1, now);
        sites.now += 1_000;
        sites.put(0);
        (0..3).for_each(|kind| sites.work(0, kind, 0));
        sites
    }

    fn clock(&self, site: usize) -> LocalTime {
        LocalTime(self.now + self.sites[site].clock_offset)
    }

    fn put(&mut self, site: usize) {
        let record = Record {
            id: self.record_count,
            arrival: self.clock(site),
            copied_from: None,
        };
        self.record_count += 1;
        self.sites[site].shards[record.id % SHARDS].push(record);
    }

    /// Processes some records of one shard.
    fn work(&mut self, site: usize, kind: usize, shard: usize) {
        let now = self.clock(site);
        let Site {
            shards, consumers, ..
        } = &mut self.sites[site];
        let Some(consumer) = &mut consumers[kind] else {
            return;
        };
        let waiting = shards[shard].iter().skip(consumer.next[shard]);
        for record in waiting.take(fastrand::usize(1..20)) {
            self.had[kind].insert(record.id);
            consumer.next[shard] += 1;
            consumer.done[shard] = consumer.done[shard].max(consumer.next[shard]);
            let is_queue = KINDS[kind] == PositionKind::Queue;
            let time = if is_queue { now } else { record.arrival };
            consumer.worked_until = consumer.worked_until.max(Some(time.minus(time.0 % 1_000)));
        }
    }

    /// Copies all records that have not come from this site.
    fn copy(&mut self, site: usize) {
        let now = self.clock(site);
        let source_id = self.sites[1 - site].origin_id;
        let source = self.sites[1 - site].shards.clone();
        let own = &mut self.sites[site];
        if own.mirror.source_id.replace(source_id) != Some(source_id) {
            own.mirror.next = [0; SHARDS];
            own.mirror.copied_since = None;
        }
        for (shard, records) in source.iter().enumerate() {
            let new = records[own.mirror.next[shard]..].iter();
            let new = new.filter(|record| record.copied_from != Some(own.origin_id));
            own.shards[shard].extend(new.map(|record| Record {
                id: record.id,
                arrival: now,
                copied_from: Some(source_id),
            }));
            own.mirror.next[shard] = records.len();
        }
        own.mirror.copied_until = Some(now);
    }

    /// Moves the mirror of `site` to the end of its source.
    fn move_mirror(&mut self, site: usize) {
        let now = self.clock(site);
        let source = &self.sites[1 - site];
        self.sites[site].mirror = Mirror {
            generation: self.now.unsigned_abs(),
            source_id: Some(source.origin_id),
            next: std::array::from_fn(|shard| source.shards[shard].len()),
            copied_since: Some(now),
            carried: self.sites[site].mirror.carried.clone(),
            ..Mirror::default()
        };
    }

    /// Carries the positions to `site`, whose consumers then stand by and follow.
    fn carry(&mut self, site: usize) -> Result<(), String> {
        let source = &self.sites[1 - site];
        let time = self.clock(1 - site);
        let own_id = self.sites[site].origin_id;
        let has_way_back = source.mirror.source_id == Some(own_id);
        let mirrors_another = source.mirror.source_id.is_some_and(|id| id != own_id);
        let report = PositionReport {
            origin_id: source.origin_id,
            time,
            way_back: has_way_back.then_some(WayBack {
                copied_since: source.mirror.copied_since,
                copied_until: source.mirror.copied_until,
                has_dead_letters: false,
                has_dropped_records: false,
            }),
            without_way_back_at: (mirrors_another || source.mirror.is_deleted).then_some(time),
            last_arrival: None,
            consumers: (0..3)
                .filter_map(|kind| source.position(kind, time))
                .collect(),
        };
        let report = report.with_pending_way_back(own_id);
        let report = serde_json::from_value(json!(report)).expect("the same shape");
        let now = self.clock(site);
        let own = &mut self.sites[site];
        let mirror = &mut own.mirror;
        let mut carried =
            CarriedPositions::after(mirror.carried.take(), mirror.generation, now, report);
        if let Some(until) = mirror.copied_until {
            carried.note_copied(until, now);
        }
        mirror.carried = Some(carried.clone());
        for (source, taken) in carried.taken_from(own.origin_id) {
            let kind = index_of(&source);
            let own = &mut self.sites[site];
            let source = own.before_originals(source, now);
            let local = own.position(kind, now);
            let role = Role::standby(own.roles[kind], taken, now);
            let Some((local, mut role)) = local.zip(role) else {
                continue;
            };
            let follows = rules::follows(&source, &local);
            if follows {
                role.placed_at = Some(now);
            }
            own.roles[kind] = Some(role);
            if follows {
                own.move_to(kind, source.start, Movement::Forward)?;
                self.check_nothing_is_passed(site, kind)?;
            }
        }
        Ok(())
    }

    /// Runs the command at `site`, and returns whether it has moved a consumer.
    fn fail_over(&mut self, site: usize) -> Result<bool, String> {
        let now = self.clock(site);
        let Some(carried) = self.sites[site].mirror.carried.clone() else {
            return Ok(false);
        };
        let mut has_moved = false;
        for source in carried.consumers() {
            let kind = index_of(&source);
            let own = &mut self.sites[site];
            let source = own.before_originals(source, now);
            let local = own.position(kind, now);
            let is_running = KINDS[kind] == PositionKind::Application
                && (own.consumers[kind].as_ref()).is_some_and(|it| it.has_workers);
            let twin = match &local {
                Some(local) if is_running => Twin::Running(local),
                Some(local) => Twin::Found(local),
                None => Twin::Missing,
            };
            let before = own.consumers[kind].as_ref().map(|it| it.next);
            let action = rules::action(&source, twin);
            self.history
                .push(format!("{action:?}: {source:?} {local:?}"));
            match (action, &local) {
                (Err(Obstacle::Running) | Ok(FailoverAction::Leave), _) => continue,
                (Err(obstacle), _) => return Err(obstacle.to_string()),
                (Ok(FailoverAction::Create), _) => own.create(kind, source.start, now),
                (Ok(FailoverAction::Move), Some(local)) => {
                    own.move_to(kind, source.start, rules::movement(&source, local))?;
                }
                _ => {}
            }
            let consumer = own.consumers[kind].as_mut().expect("a consumer");
            consumer.is_late_twin = false;
            has_moved |= before != Some(consumer.next);
            let origin_id = carried.report.origin_id;
            let role = Role::active(own.roles[kind], source.position.role, origin_id, now);
            own.roles[kind] = Some(role);
            self.check_nothing_is_passed(site, kind)?;
        }
        Ok(has_moved)
    }

    fn check_nothing_is_passed(&self, site: usize, kind: usize) -> Result<(), String> {
        let site = &self.sites[site];
        let consumer = site.consumers[kind].as_ref().expect("a consumer");
        let mut passed = (0..SHARDS).flat_map(|shard| &site.shards[shard][..consumer.next[shard]]);
        match passed.find(|record| !self.had[kind].contains(&record.id)) {
            Some(record) => Err(format!("the {} skips record {}", KINDS[kind], record.id)),
            None => Ok(()),
        }
    }

    /// The other site takes all consumers, and `site` returns empty. Its consumers come later, at the end of its stream.
    fn rebuild(&mut self, site: usize) -> Result<(), String> {
        let other = &mut self.sites[1 - site];
        if other.is_down || other.mirror.carried.is_none() || other.consumers[1].is_none() {
            return Ok(());
        }
        other.is_cut_off = false;
        if let Some(application) = &mut other.consumers[0] {
            application.has_workers = false;
        }
        self.fail_over(1 - site)?;
        let is_active = |role: &Option<Role>| role.is_some_and(|it| it.is_active());
        if self.sites[1 - site].roles.iter().all(is_active) {
            self.sites[site] = Site {
                origin_id: self.now,
                clock_offset: self.sites[site].clock_offset,
                has_standby_pipe: self.sites[site].has_standby_pipe,
                ..Site::default()
            };
            self.copy(1 - site);
            self.carry(site)?;
        }
        Ok(())
    }

    fn step(&mut self) -> Result<(), String> {
        self.now += if fastrand::u8(..40) == 0 {
            fastrand::i64(60_000..600_000)
        } else {
            fastrand::i64(2..1_500)
        };
        let site = fastrand::usize(..2);
        let kind = fastrand::usize(..3);
        let now = self.clock(site);
        let is_other_down = self.sites[1 - site].is_down;
        let own = &mut self.sites[site];
        let is_linked = !own.is_cut_off && !is_other_down && !own.mirror.is_deleted;
        let event = fastrand::u32(..1_000);
        if event < 107 {
            self.history.push(format!(
                "{now:?}: event {event} at site {site} for kind {kind}"
            ));
        }
        match event {
            0..20 => own.is_down = false,
            _ if own.is_down => {}
            20..25 => own.is_down = true,
            25..30 => own.is_cut_off = true,
            30..50 => own.is_cut_off = false,
            50..52 => self.rebuild(site)?,
            52..62 if own.consumers[kind].is_none() => own.create_twin(kind, now),
            62..85 if KINDS[kind] != PositionKind::Pipe => {
                if let Some(consumer) = &mut own.consumers[kind] {
                    consumer.has_workers = !consumer.has_workers;
                }
            }
            85..100 => {
                self.fail_over(site)?;
                if self.fail_over(site)? {
                    return Err("a repeated command moves a consumer".to_owned());
                }
            }
            100..101 => {
                own.mirror = Mirror {
                    is_deleted: true,
                    ..Mirror::default()
                };
            }
            101..106 => own.mirror.is_deleted = false,
            106..107 if is_linked => self.move_mirror(site),
            107..250 => self.put(site),
            250..400 if is_linked => self.copy(site),
            400..600 if is_linked => self.carry(site)?,
            600.. => {
                let is_stopped = KINDS[kind] == PositionKind::Pipe && own.is_standby(kind);
                if !is_stopped && (own.consumers[kind].as_ref()).is_some_and(|it| it.has_workers) {
                    self.work(site, kind, fastrand::usize(..SHARDS));
                }
            }
            _ => {}
        }
        Ok(())
    }

    fn exchange(&mut self) -> Result<(), String> {
        for site in [0, 1, 0, 1] {
            self.now += 1_000;
            self.copy(site);
            self.carry(site)?;
        }
        Ok(())
    }

    /// Both sites return, and one takes all consumers. The other must stand by, and each consumer must get every record.
    fn end(&mut self) -> Result<(), String> {
        // A mirror that has left out records copies its source again.
        for site in &mut self.sites {
            if site.mirror.is_deleted || site.mirror.copied_since.is_some() {
                site.mirror = Mirror::default();
            }
        }
        let site = fastrand::usize(..2);
        let now = self.clock(site);
        let own = &mut self.sites[site];
        if own.consumers[1].is_none() {
            own.create_twin(1, now);
        }
        if let Some(application) = &mut own.consumers[0] {
            application.has_workers = false;
        }
        self.exchange()?;
        self.fail_over(site)?;
        self.exchange()?;
        for (kind, name) in KINDS.iter().enumerate() {
            let other = &self.sites[1 - site];
            let stands_by = other.consumers[kind].is_none() || other.is_standby(kind);
            if self.sites[site].is_standby(kind) || !stands_by {
                return Err(format!("the {name} is not active at one site"));
            }
            for round in 0..self.record_count * SHARDS * 2 {
                self.work(site, kind, round % SHARDS);
            }
            let mut records = self.sites.iter().flat_map(|it| it.shards.iter().flatten());
            if let Some(record) = records.find(|it| !self.had[kind].contains(&it.id)) {
                return Err(format!("the {name} never gets record {}", record.id));
            }
        }
        Ok(())
    }
}

#[test]
fn no_history_of_two_sites_skips_a_record_or_undoes_work() {
    let is_nightly = std::env::var_os("ANABRANCH_NIGHTLY").is_some();
    for seed in 1..=if is_nightly { 3_000 } else { 100 } {
        fastrand::seed(seed);
        let mut sites = Pair::new();
        let result = (0..STEPS).try_for_each(|_| sites.step());
        if let Err(error) = result.and_then(|()| sites.end()) {
            let last = &sites.history[sites.history.len().saturating_sub(25)..];
            panic!("seed {seed}: {error}\n{}", last.join("\n"));
        }
    }
}
