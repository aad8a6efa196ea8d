//! Keeps the state of a shard's Raft group. All replicas share it, so none of them ever lags.

use std::collections::HashMap;
use std::time::Duration;

use anabranch_domain::load_meter::LoadReport;
use anabranch_domain::{HashKeyRange, LoadCounts, ShardUid, Timestamp};
use anabranch_shard_api::proto as pb;

use crate::load::{self, now};

pub(crate) type Groups = HashMap<ShardUid, Group>;

pub(crate) struct Group {
    pub range: HashKeyRange,
    pub voters: Vec<pb::Replica>,
    pub epoch: u64,
    pub children: Vec<u32>,
    pub overloaded_at: Option<Timestamp>,
    /// Whether the first leader and a majority have got the log. The operator completes only a creation without records.
    pub is_created: bool,
    leader: Option<String>,
    /// The value of [`Self::open_for`] at the last change of the leader.
    elected_after: Duration,
    /// For how long each pod has taken puts in its earlier terms, since it started.
    earlier_terms: HashMap<String, Duration>,
    opened_at: Option<Timestamp>,
    closed_at: Option<Timestamp>,
}

impl Group {
    /// The first voter leads without an election.
    pub(crate) fn new(range: HashKeyRange, voters: Vec<pb::Replica>) -> Self {
        Self {
            range,
            leader: voters.first().map(|voter| voter.pod.clone()),
            voters,
            epoch: 0,
            children: Vec::new(),
            overloaded_at: None,
            is_created: false,
            elected_after: Duration::ZERO,
            earlier_terms: HashMap::new(),
            opened_at: None,
            closed_at: None,
        }
    }

    pub(crate) fn activate(&mut self, epoch: u64) {
        self.epoch = self.epoch.max(epoch);
        self.opened_at.get_or_insert_with(now);
    }

    pub(crate) fn close(&mut self, request: &pb::CloseRequest) {
        self.epoch = self.epoch.max(request.epoch);
        self.children.clone_from(&request.children);
        self.closed_at.get_or_insert_with(now);
    }

    pub(crate) fn leader(&self) -> Option<&str> {
        self.leader.as_deref()
    }

    pub(crate) fn set_leader(&mut self, leader: Option<String>) {
        let term = self.current_term();
        self.elected_after += term;
        if let Some(previous) = std::mem::replace(&mut self.leader, leader) {
            *self.earlier_terms.entry(previous).or_default() += term;
        }
    }

    pub(crate) fn reset_counts(&mut self, pod: &str) {
        self.earlier_terms.remove(pod);
    }

    /// `None` if `pod` has not led since it started.
    pub(crate) fn counts(&self, pod: &str) -> Option<LoadCounts> {
        let mut led_for = self.earlier_terms.get(pod).copied().unwrap_or_default();
        if self.leader() == Some(pod) {
            led_for += self.current_term();
        }
        (!led_for.is_zero()).then(|| load::counts(led_for))
    }

    pub(crate) fn load_report(&self, pod: &str) -> Option<LoadReport> {
        let has_traffic = self.leader() == Some(pod) && self.phase() == pb::Phase::Open;
        has_traffic.then(|| {
            self.overloaded_at
                .map_or_else(load::steady, load::overloaded)
        })
    }

    pub(crate) fn high_watermark(&self) -> pb::HighWatermark {
        let open_for = self.open_for();
        let records = if self.is_created {
            load::counts(open_for).accepted_records
        } else {
            0
        };
        pb::HighWatermark {
            phase: self.phase().into(),
            next_ordinal: records,
            end_index: records,
            last_arrival_ms: self.opened_at.map_or(0, |at| at.plus(open_for).as_millis()),
        }
    }

    pub(crate) fn facts(&self) -> pb::Facts {
        let end = self.high_watermark();
        pb::Facts {
            phase: end.phase,
            last_arrival_ms: end.last_arrival_ms,
            next_ordinal: end.next_ordinal,
            leader: self.leader.clone().unwrap_or_default(),
            voters: self.voters.clone(),
            has_records: end.next_ordinal > 0,
            ..pb::Facts::default()
        }
    }

    fn phase(&self) -> pb::Phase {
        match (self.opened_at, self.closed_at) {
            (_, Some(_)) => pb::Phase::Closed,
            (Some(_), None) => pb::Phase::Open,
            (None, None) => pb::Phase::AwaitingActivation,
        }
    }

    fn open_for(&self) -> Duration {
        let end = self.closed_at.unwrap_or_else(now);
        end.saturating_since(self.opened_at.unwrap_or(end))
    }

    fn current_term(&self) -> Duration {
        self.open_for().saturating_sub(self.elected_after)
    }
}
