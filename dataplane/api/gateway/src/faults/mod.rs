//! The rules by which the calls of a test fail. Only a single server that was started for it has any, and only in memory.

mod rule;

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use anabranch_domain::StreamUid;
use anabranch_domain::catalog::{Snapshot, Stream};
use anabranch_status::fault_rules::{Fault, FaultRule, FaultStatus};
use anabranch_wire::Action;
use http::HeaderMap;
use http::header::AUTHORIZATION;
use parking_lot::Mutex;

use self::rule::Rule;
pub(crate) use self::rule::RuleId;

const RULES_MAX: usize = 1000;

/// What the rules have decided for one call.
#[derive(Default)]
pub(crate) struct Decision {
    pub delay: Duration,
    pub fault: Option<Fault>,
    /// The rule that has counted `fault`, as long as that has had no effect.
    pub counted_by: Option<RuleId>,
}

/// The rules of a server, the oldest first.
pub struct Faults {
    rules: Mutex<Vec<Rule>>,
    next_id: AtomicU64,
    /// How the signatures of the server's own pipes begin. Their calls would use up the counts that a test expects to meet.
    own_credential: String,
}

impl Faults {
    /// Calls with `own_key_id` meet no faults.
    pub fn new(own_key_id: &str) -> Arc<Self> {
        Arc::new(Self {
            rules: Mutex::default(),
            next_id: AtomicU64::default(),
            own_credential: format!("Credential={own_key_id}/"),
        })
    }

    pub(crate) fn spares(&self, headers: &HeaderMap) -> bool {
        let signature = headers.get(AUTHORIZATION).and_then(|it| it.to_str().ok());
        signature.is_some_and(|it| it.contains(&self.own_credential))
    }

    /// The error says why the rule is rejected.
    pub(crate) fn add(
        &self,
        snapshot: &Snapshot,
        stream: &Stream,
        rule: FaultRule,
    ) -> Result<FaultStatus, String> {
        let id = RuleId(self.next_id.fetch_add(1, Ordering::Relaxed));
        let rule = Rule::new(id, stream.uid, rule)?;
        if self.list(snapshot).len() >= RULES_MAX {
            let message = format!("The server has {RULES_MAX} rules already: clear some.");
            return Err(message);
        }
        let status = rule.status.clone();
        self.rules.lock().push(rule);
        Ok(status)
    }

    /// Also forgets the rules of deleted streams.
    pub(crate) fn list(&self, snapshot: &Snapshot) -> Vec<FaultStatus> {
        let mut rules = self.rules.lock();
        rules.retain(|rule| {
            let stream = snapshot.streams.get(rule.status.rule.stream_name.as_str());
            stream.is_some_and(|it| it.uid == rule.stream)
        });
        rules.iter().map(|it| it.status.clone()).collect()
    }

    pub(crate) fn remove(&self, is_chosen: impl Fn(&str) -> bool) -> Vec<FaultStatus> {
        let mut rules = self.rules.lock();
        let removed = rules.extract_if(.., |rule| is_chosen(&rule.status.rule.stream_name));
        removed.map(|it| it.status).collect()
    }

    /// The delay and the error of a call. All delays add up, and the oldest rule that strikes gives the error.
    pub(crate) fn decide(
        &self,
        stream: StreamUid,
        action: Action,
        iterator: Option<&str>,
    ) -> Decision {
        let mut rules = self.rules.lock();
        let is_expired = iterator.is_some_and(|text| rules.iter().any(|it| it.has_expired(text)));
        let mut decision = Decision {
            fault: is_expired.then_some(Fault::ExpireIterator),
            ..Decision::default()
        };
        for rule in rules.iter_mut().filter(|it| it.covers(stream, action)) {
            let is_for_parts = matches!(
                rule.fault(),
                Fault::ThrottleRecords | Fault::EndSubscription
            );
            if let Some(millis) = rule.status.rule.delay_millis {
                decision.delay += Duration::from_millis(millis) * u32::from(rule.strikes());
            } else if !is_for_parts && decision.fault.is_none() && rule.strikes() {
                decision.fault = Some(rule.fault());
                match (rule.fault(), iterator) {
                    (Fault::ExpireIterator, Some(iterator)) => rule.expire(iterator),
                    _ => decision.counted_by = Some(rule.id),
                }
            }
        }
        decision
    }

    /// Keeps a fault for a later call, because this one has ended without it.
    pub(crate) fn uncount(&self, id: RuleId) {
        if let Some(rule) = self.rules.lock().iter_mut().find(|it| it.id == id) {
            rule.status.injected -= 1;
        }
    }

    /// Gives the rules with `fault` a chance at one record or event.
    pub(crate) fn strikes(&self, fault: Fault, stream: StreamUid, action: Action) -> bool {
        let mut rules = self.rules.lock();
        (rules.iter_mut())
            .filter(|rule| rule.fault() == fault && rule.covers(stream, action))
            .any(Rule::strikes)
    }
}
