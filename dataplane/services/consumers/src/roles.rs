//! Says which consumers are active at this site and which stand by, and notices those that two sites run. Pure.

use std::collections::{HashMap, HashSet};

use anabranch_domain::Timestamp;
use anabranch_pipe_api::failover::{
    CarriedPositions, ConsumerDetail, LocalTime, PIPE_ROLES, PositionKind, ROLES, Role,
    SOURCE_CONSUMERS,
};
use anabranch_pipe_api::pipe_state::{HEALTH, PipeEntries, StoredPipeHealth};
use anabranch_wire::versioned_json::decode;
use serde::{Deserialize, Serialize};

use crate::application::Kind;
use crate::lag::ConsumerLag;

/// Older positions of the other site are a problem, as in the alert `AnabranchMirrorPositions`.
pub const POSITIONS_AGE_MAX_MILLIS: i64 = 60_000;
/// The other site learns of a failover within this time.
const LEARNT_WITHIN_MILLIS: i64 = 30_000;
/// A consumer counts as working for this long after its last record. Applications often store a checkpoint once a minute.
const WORKING_FOR_MILLIS: i64 = 120_000;

/// The role of a consumer at this site, as users see it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum SiteRole {
    Active,
    ActiveAtBothSites,
    Standby,
    /// The other site has taken the consumer, but workers process its records here too.
    StandbyButWorking,
}

impl SiteRole {
    pub const fn is_standby(self) -> bool {
        matches!(self, Self::Standby | Self::StandbyButWorking)
    }

    pub const fn text(self) -> &'static str {
        match self {
            Self::Active => "active",
            Self::ActiveAtBothSites => "active at both sites",
            Self::Standby => "standing by",
            Self::StandbyButWorking => "standing by, but working",
        }
    }
}

/// The roles of the consumers of all streams.
#[derive(Debug, Default)]
pub struct Roles {
    /// By the name of the entry.
    stored: HashMap<String, Role>,
    /// The pipes whose manifests have `standby`.
    twins: HashSet<String>,
    /// What the mirrors into each stream have carried.
    sources: HashMap<String, Vec<CarriedPositions>>,
    now: Timestamp,
}

impl Roles {
    /// The prefixes of the entries that [`Self::of`] needs.
    pub const PREFIXES: [&str; 4] = [HEALTH, PIPE_ROLES, ROLES, SOURCE_CONSUMERS];

    pub fn of(entries: &PipeEntries, now: Timestamp) -> Self {
        let mut roles = Self {
            now,
            ..Self::default()
        };
        for (key, value) in entries {
            if key.starts_with(ROLES) || key.starts_with(PIPE_ROLES) {
                let role = Role::stored(entries, key);
                roles.stored.extend(role.map(|role| (key.clone(), role)));
            } else if let Some(pipe) = key.strip_prefix(HEALTH)
                && let Ok(health) = decode::<StoredPipeHealth>(key, value)
            {
                if health.has_standby {
                    roles.twins.insert(pipe.to_owned());
                }
                if let Some(carried) = CarriedPositions::stored(entries, pipe) {
                    let sources = roles.sources.entry(health.stream).or_default();
                    sources.push(carried);
                }
            }
        }
        roles
    }

    /// The role of an application or a pipe. A subscription has none.
    pub fn of_consumer(&self, lag: &ConsumerLag) -> Option<SiteRole> {
        let stream = lag.stream.as_ref()?.as_str();
        let name = &lag.consumer;
        match lag.kind {
            Kind::LeaseTable => self.get(PositionKind::Application, stream, name, lag.worked_until),
            Kind::Pipe => self.of_pipe(stream, name),
            Kind::FanOut => None,
        }
    }

    /// A pipe that stands by is stopped by its worker, so its work does not matter.
    pub fn of_pipe(&self, stream: &str, name: &str) -> Option<SiteRole> {
        self.get(PositionKind::Pipe, stream, name, None)
    }

    /// Whether a consumer stands by and can be moved by the other site.
    pub fn follows(&self, kind: PositionKind, stream: &str, name: &str) -> bool {
        let role = self.get(kind, stream, name, None);
        self.sources.contains_key(stream) && role.is_some_and(SiteRole::is_standby)
    }

    /// `None` if the stream has no other site. The consumer has last got a record at `worked_at`.
    pub fn get(
        &self,
        kind: PositionKind,
        stream: &str,
        name: &str,
        worked_at: Option<Timestamp>,
    ) -> Option<SiteRole> {
        let is_pipe = kind == PositionKind::Pipe;
        let own = self.stored.get(&Role::key(kind, stream, name)).copied();
        let is_standby = Role::is_standby(own, is_pipe && self.twins.contains(name));
        let Some(sources) = self.sources.get(stream) else {
            // Without its mirror, only a pipe goes on waiting.
            return (is_pipe && is_standby).then_some(SiteRole::Standby);
        };

        let now = LocalTime::from_millis(self.now.as_millis());
        if is_standby {
            let since = own.and_then(|role| role.standby_since);
            let recent = since.max(Some(now.minus(WORKING_FOR_MILLIS)));
            let worked_at = worked_at.map(|time| LocalTime::from_millis(time.as_millis()));
            return Some(if worked_at > recent {
                SiteRole::StandbyButWorking
            } else {
                SiteRole::Standby
            });
        }
        let is_active_there = |carried: &CarriedPositions| {
            let there = carried.report.find(kind, name);
            let is_active = there
                .is_some_and(|it| !it.is_standby() && it.detail != ConsumerDetail::IsAmbiguous);
            let is_shared = match own.and_then(|role| role.placed_at) {
                Some(taken_at) => carried.asked_at > taken_at.plus(LEARNT_WITHIN_MILLIS),
                // A pipe without `standby` is meant to run at each site.
                None => !is_pipe && carried.report.way_back.is_some(),
            };
            is_active && is_shared && carried.asked_at > now.minus(POSITIONS_AGE_MAX_MILLIS)
        };
        Some(if sources.iter().any(is_active_there) {
            SiteRole::ActiveAtBothSites
        } else {
            SiteRole::Active
        })
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    /// The role of the queue `jobs` at 1,000 s. The other site has reported at `asked_at`. Arguments are in seconds.
    fn role(own: &Value, there: &Value, asked_at: u64, worked_at: u64) -> Option<SiteRole> {
        let consumer =
            json!({ "Kind": "Queue", "Name": "jobs", "Role": there, "Detail": "Ordinary" });
        let report = json!({ "OriginId": 7, "Time": 0, "WayBack": {}, "Consumers": [consumer] });
        let carried = json!({ "Generation": 0, "AskedAt": asked_at * 1_000, "Report": report, "Timeline": { "Spans": [] } });
        let health =
            json!({ "stream": "orders", "target": "stream", "isReady": true, "state": "running" });
        let entries = PipeEntries::from([
            ("health/mirror".to_owned(), health),
            ("source-consumers/mirror".to_owned(), carried),
            ("role/orders/queue/jobs".to_owned(), own.clone()),
        ]);
        let roles = Roles::of(&entries, Timestamp::from_secs(1_000));
        assert_eq!(roles.get(PositionKind::Queue, "other", "jobs", None), None);
        let worked_at = Some(Timestamp::from_secs(worked_at));
        roles.get(PositionKind::Queue, "orders", "jobs", worked_at)
    }

    #[test]
    fn a_role_warns_only_of_what_was_observed() {
        use SiteRole::{Active, ActiveAtBothSites, Standby, StandbyButWorking};
        let none = Value::Null;
        let active = |at: u64| json!({ "Failover": at * 1_000, "TakenFrom": 7 });
        let standby = |at: u64| json!({ "Failover": 1, "StandbySince": at * 1_000 });
        #[rustfmt::skip]
        let cases = [
            ("twins before a failover", &none, &none, 999, 0, ActiveAtBothSites),
            ("the other site stands by", &active(100), &standby(100), 999, 999, Active),
            ("the other site is lost", &active(990), &none, 980, 999, Active),
            ("the other site has yet to learn", &active(990), &none, 999, 999, Active),
            ("the other site does not learn", &active(900), &none, 999, 999, ActiveAtBothSites),
            ("an old report", &active(100), &none, 900, 999, Active),
            ("work before the failover", &standby(990), &active(990), 999, 989, Standby),
            ("work after the failover", &standby(990), &active(990), 999, 995, StandbyButWorking),
            ("work that has ended", &standby(100), &active(100), 999, 800, Standby),
        ];
        for (name, own, there, asked_at, worked_at, expected) in cases {
            let found = role(own, there, asked_at, worked_at);
            assert_eq!(found, Some(expected), "{name}");
        }
    }
}
