//! The scenario `handover`: a split and then a merge, whose executor stops at the step that the seed selects.
//!
//! The second gateway learns nothing of either reshard from the catalog, and the first one nothing after the stop.

use std::collections::{BTreeMap, HashSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use anabranch_domain::catalog::{Change, MergeShards, Shard, Stream};
use anabranch_domain::{PodName, SequenceNumber, ShardId};
use turmoil::Sim;

use crate::catalog::{CatalogView, STREAM};
use crate::clients::wait_for;
use crate::faults::OPERATOR;
use crate::gateway::Gateway;
use crate::shared_state::{Phase, SharedState};
use crate::stopped_executor::Stop;
use crate::{splits, trace};

/// The load before each reshard.
const WARM_UP: Duration = Duration::from_secs(1);
/// Puts and reads continue within this time.
const HANDOVER_MAX: Duration = Duration::from_secs(5);
/// The time that the readers then get for the last acknowledged records.
const READ_TIME: Duration = Duration::from_secs(1);
const READ_INTERVAL: Duration = Duration::from_millis(100);
/// Time limit for reaching the stop, and for finishing the reshard afterwards.
const EXECUTION_MAX: Duration = Duration::from_secs(20);

/// What the readers of all gateways have seen.
#[derive(Default)]
pub(crate) struct Seen(Mutex<Observations>);

#[derive(Default)]
struct Observations {
    /// Each shard that a gateway has shown as opened.
    shards: BTreeMap<ShardId, Arc<Shard>>,
    /// The data of the records, by gateway.
    records: BTreeMap<String, HashSet<String>>,
}

impl Seen {
    fn lock(&self) -> MutexGuard<'_, Observations> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the shards that any gateway has shown.
    fn note_shards(&self, stream: &Stream) -> Vec<ShardId> {
        let mut seen = self.lock();
        for shard in stream.shards.values().filter(|it| it.opened_at.is_some()) {
            let known = seen.shards.entry(shard.id).or_insert(Arc::clone(shard));
            let ends = known.closed_at().zip(shard.closed_at());
            if known.created != shard.created || ends.is_some_and(|(one, other)| one != other) {
                trace::violated("gateways agree", &format!("{known:?} became {shard:?}"));
            }
            if shard.status.is_closed() {
                *known = Arc::clone(shard);
            }
        }
        seen.shards.keys().copied().collect()
    }
}

/// Reads each shard that any gateway has shown, always from its last sequence number.
pub(crate) async fn read_all_shards(state: Arc<SharedState>, gateway: Arc<Gateway>, name: String) {
    wait_for(&state, Phase::Load).await;
    let mut positions = BTreeMap::<ShardId, SequenceNumber>::new();
    let mut ended = HashSet::new();
    while state.phase() == Phase::Load {
        let snapshot = gateway.services.snapshot();
        for shard in state.seen.note_shards(&snapshot.streams[STREAM]) {
            if ended.contains(&shard) {
                continue;
            }
            let last = positions.get(&shard).copied();
            let kind = last.map_or("TRIM_HORIZON", |_| "AFTER_SEQUENCE_NUMBER");
            let read = async {
                let iterator = gateway.iterator(shard, kind, last).await?;
                gateway.read(&iterator, 1_000).await
            };
            match read.await {
                Ok(page) => {
                    positions.extend(page.records.last().map(|it| (shard, it.number)));
                    ended.extend(page.next.is_none().then_some(shard));
                    let mut seen = state.seen.lock();
                    let records = seen.records.entry(name.clone()).or_default();
                    records.extend(page.records.into_iter().map(|it| it.data));
                }
                // The Kinesis Client Library would skip the records of the shard.
                Err(why) if why.contains("ResourceNotFound") => {
                    trace::violated("gateways agree", &format!("{name}: {why}"));
                }
                Err(why) => trace::note(|| format!("{name} cannot read {shard}: {why}")),
            }
        }
        tokio::time::sleep(READ_INTERVAL).await;
    }
}

/// Runs the scenario.
pub(crate) struct Handovers<'a, 'b> {
    pub(crate) sim: &'a mut Sim<'b>,
    pub(crate) state: &'a SharedState,
    /// Those of the gateways.
    pub(crate) views: &'a [Arc<CatalogView>],
}

impl Handovers<'_, '_> {
    pub(crate) fn run(&mut self) -> Result<(), String> {
        let stream = self.stream();
        let parent = &stream.shards[&ShardId::FIRST];
        self.reshard(&splits::split(&stream, parent), &parent.replicas[0])?;
        let stream = self.stream();
        let children = stream.open_shards.ids();
        let merge = MergeShards {
            stream: stream.name.clone(),
            shard: children[0],
            adjacent: children[1],
            reason: "the simulation".to_owned(),
        };
        // The leader of the parent that is closed last.
        self.reshard(&merge.into(), &stream.shards[&children[1]].replicas[0])?;
        self.run_for(WARM_UP)
    }

    fn stream(&self) -> Arc<Stream> {
        self.state.catalog.stream().expect("the stream exists")
    }

    /// With every other group of five seeds, `leader` crashes at the stop.
    fn reshard(&mut self, change: &Change, leader: &PodName) -> Result<(), String> {
        let state = self.state;
        let stop = Stop::ALL[usize::try_from(state.seed % 5).expect("small")];
        let crashed = (state.seed / 5 % 2 == 1).then_some(leader.as_str());
        self.run_for(WARM_UP)?;
        self.views[1].disconnect();
        state.brake.plan(Some(stop));
        state.disturb_replicas();
        (state.catalog.commit_now(change)).map_err(|refused| refused.to_string())?;
        self.run_until("the stop", || state.brake.has_stopped())?;
        trace::note(|| format!("fault: the executor stops at {stop:?}, crashed: {crashed:?}"));
        self.views[0].disconnect();
        if let Some(pod) = crashed {
            self.sim.crash(pod);
        }
        // A put that has begun by then has met the closed parent.
        self.run_for(READ_INTERVAL * 5)?;
        let stopped_at = trace::moment();
        self.run_for(HANDOVER_MAX.saturating_sub(READ_INTERVAL * 5))?;
        let continued_at = trace::moment();
        self.check_puts(stopped_at);
        self.run_for(READ_TIME)?;
        self.check_reads(continued_at);
        state.brake.plan(None);
        self.sim.crash(OPERATOR);
        for host in crashed.into_iter().chain([OPERATOR]) {
            self.sim.bounce(host);
        }
        for view in self.views {
            view.reconnect();
        }
        let is_done = |stream: Arc<Stream>| stream.running_reshard().is_none();
        self.run_until("the end of the reshard", || {
            state.catalog.stream().is_some_and(is_done) && state.are_replicas_stable()
        })
    }

    /// No put has failed, and those from before `stopped_at` have succeeded.
    fn check_puts(&self, stopped_at: u64) {
        let history = self.state.recorder.lock();
        let mut without_position = history.puts.iter().filter(|it| it.position.is_none());
        let late = without_position.find(|it| it.returned.is_some() || it.invoked < stopped_at);
        if let Some(put) = late {
            trace::violated("puts continue", &format!("{} is not stored", put.data));
        }
    }

    /// Each gateway has returned the records that were acknowledged before `moment`.
    fn check_reads(&self, moment: u64) {
        let history = self.state.recorder.lock();
        let seen = self.state.seen.lock();
        if seen.records.len() < self.views.len() {
            trace::violated("reads continue", "a gateway has answered no read");
        }
        for (gateway, records) in &seen.records {
            let puts = history.puts.iter();
            let mut due = puts.filter(|put| put.returned.is_some_and(|at| at < moment));
            if let Some(put) = due.find(|put| !records.contains(&put.data)) {
                trace::violated("reads continue", &format!("{gateway} lacks {}", put.data));
            }
        }
    }

    fn step(&mut self) -> Result<(), String> {
        let stepped = self.sim.step();
        trace::set_now(self.sim.elapsed());
        stepped.map_err(|failure| format!("a process ended unexpectedly: {failure}"))?;
        if trace::is_violated() {
            return Err("an invariant was violated".to_owned());
        }
        Ok(())
    }

    fn run_for(&mut self, duration: Duration) -> Result<(), String> {
        let end = self.sim.elapsed() + duration;
        while self.sim.elapsed() < end {
            self.step()?;
        }
        Ok(())
    }

    fn run_until(&mut self, what: &str, is_done: impl Fn() -> bool) -> Result<(), String> {
        let deadline = self.sim.elapsed() + EXECUTION_MAX;
        while !is_done() {
            self.step()?;
            if self.sim.elapsed() > deadline {
                return Err(format!("timed out after {EXECUTION_MAX:?}: {what}"));
            }
        }
        Ok(())
    }
}
