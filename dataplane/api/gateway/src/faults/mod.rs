//! Makes the calls of a test fail by its rules. Only a single server that was started for it has any, and only in memory.

mod rule;

use std::collections::HashSet;
use std::sync::Arc;
use std::time::Duration;

use anabranch_domain::StreamUid;
use anabranch_domain::catalog::{RecordDistribution, Snapshot, Stream};
use anabranch_status::fault_rules::{Fault, FaultRule, FaultStatus};
use anabranch_wire::{Action, ApiError, ErrorKind, Request};
use futures_util::{StreamExt as _, stream};
use http::HeaderMap;
use http::header::AUTHORIZATION;
use parking_lot::Mutex;

use self::rule::Rule;
use crate::operations::OperationOutput;
use crate::request::errors::invalid_argument;
use crate::request::shard_listing::stream_of_page_token;
use crate::request::{call_rates, shard_iterators};
use crate::routing::{KeyedRecord, Outcome};
use crate::services::Services;

const RULES_MAX: usize = 1000;

/// The rules of a server, the oldest first.
pub struct Faults {
    rules: Mutex<Vec<Rule>>,
    /// How the signatures of the server's own pipes begin. Their calls would use up the counts that a test expects to meet.
    own_credential: String,
}

/// What the rules have decided for one call.
pub(crate) struct Injection {
    faults: Arc<Faults>,
    stream: StreamUid,
    action: Action,
    delay: Duration,
    fault: Option<Fault>,
}

impl Faults {
    /// Calls with `own_key_id` meet no faults.
    pub fn new(own_key_id: &str) -> Arc<Self> {
        Arc::new(Self {
            rules: Mutex::default(),
            own_credential: format!("Credential={own_key_id}/"),
        })
    }

    pub(crate) fn spares(&self, headers: &HeaderMap) -> bool {
        let signature = headers.get(AUTHORIZATION).and_then(|it| it.to_str().ok());
        signature.is_some_and(|it| it.contains(&self.own_credential))
    }

    pub(crate) fn add(
        &self,
        snapshot: &Snapshot,
        stream: &Stream,
        rule: FaultRule,
    ) -> Result<FaultStatus, ApiError> {
        let rule = Rule::new(stream.uid, rule).map_err(invalid_argument)?;
        if self.list(snapshot).len() >= RULES_MAX {
            let message = format!("The server has {RULES_MAX} rules already: clear some.");
            return Err(invalid_argument(message));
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

    /// Decides about a call. All delays add up, and the oldest rule that strikes with an error gives the error.
    pub(crate) fn for_call(
        self: &Arc<Self>,
        services: &Services,
        request: &Request,
    ) -> Option<Injection> {
        if self.rules.lock().is_empty() && request.action() != Action::SubscribeToShard {
            return None;
        }
        let stream = stream_of(services, request)?;
        let action = request.action();
        let iterator = request.text("ShardIterator");
        let mut rules = self.rules.lock();
        let is_expired = iterator.is_some_and(|text| rules.iter().any(|it| it.has_expired(text)));
        let mut fault = is_expired.then_some(Fault::ExpireIterator);
        let mut delay = Duration::ZERO;
        for rule in rules.iter_mut().filter(|it| it.covers(stream, action)) {
            let is_for_parts = matches!(
                rule.fault(),
                Fault::ThrottleRecords | Fault::EndSubscription
            );
            if let Some(millis) = rule.status.rule.delay_millis {
                delay += Duration::from_millis(millis) * u32::from(rule.strikes());
            } else if !is_for_parts && fault.is_none() && rule.strikes() {
                fault = Some(rule.fault());
                if let (Fault::ExpireIterator, Some(iterator)) = (rule.fault(), iterator) {
                    rule.expire(iterator);
                }
            }
        }
        Some(Injection {
            faults: Arc::clone(self),
            stream,
            action,
            delay,
            fault,
        })
    }
}

impl Injection {
    /// Waits for the delay, and returns the error that takes the place of the call.
    pub(crate) async fn before(&self) -> Result<(), ApiError> {
        if !self.delay.is_zero() {
            tokio::time::sleep(self.delay).await;
        }
        let kind = match (self.fault, self.action) {
            (Some(Fault::Error), _) => ErrorKind::InternalFailure,
            (Some(Fault::ExpireIterator), _) => ErrorKind::ExpiredIteratorException,
            (
                Some(Fault::Throttle),
                Action::PutRecord
                | Action::PutRecords
                | Action::GetRecords
                | Action::GetShardIterator,
            ) => ErrorKind::ProvisionedThroughputExceededException,
            (Some(Fault::Throttle), _) => ErrorKind::LimitExceededException,
            _ => return Ok(()),
        };
        Err(injected(kind))
    }

    pub(crate) fn fails_after_store(&self) -> bool {
        self.fault == Some(Fault::ErrorAfterStore)
    }

    /// Removes the records that are throttled, and returns their places and outcomes. As with any failure in a batch, the later
    /// records of the same partition key fail too.
    pub(crate) fn throttle(
        &self,
        stream: &Stream,
        records: &mut Vec<KeyedRecord>,
    ) -> Vec<(usize, Outcome)> {
        let is_ordered = stream.record_distribution == RecordDistribution::UserPartitionKey;
        let mut failed_keys = HashSet::new();
        let mut throttled = Vec::new();
        for (place, record) in std::mem::take(records).into_iter().enumerate() {
            let key = record.record.partition_key.clone().filter(|_| is_ordered);
            let fails = key.as_ref().is_some_and(|key| failed_keys.contains(key))
                || self.strikes(Fault::ThrottleRecords);
            match stream.open_shards.shard_of(record.hash_key) {
                Some(shard) if fails => {
                    failed_keys.extend(key);
                    throttled.push((place, Outcome::Throttled { shard }));
                }
                _ => records.push(record),
            }
        }
        throttled
    }

    /// What the client gets in place of `output`.
    pub(crate) fn after(self, output: OperationOutput) -> Result<OperationOutput, ApiError> {
        if self.fails_after_store() {
            return Err(injected(ErrorKind::InternalFailure));
        }
        let OperationOutput::EventStream(holder, frames) = output else {
            return Ok(output);
        };
        // The first frame is the initial response. Each later one asks the rules, so a new rule also ends an open subscription.
        let start = Some((frames.enumerate(), self));
        let frames = stream::unfold(start, |state| async move {
            let (mut frames, injection) = state?;
            let (place, frame) = frames.next().await?;
            let is_last = place > 0 && injection.strikes(Fault::EndSubscription);
            Some((frame, (!is_last).then_some((frames, injection))))
        });
        Ok(OperationOutput::EventStream(holder, Box::pin(frames)))
    }

    /// Gives the rules with `fault` a chance at one record or event.
    fn strikes(&self, fault: Fault) -> bool {
        let mut rules = self.faults.rules.lock();
        (rules.iter_mut())
            .filter(|rule| rule.fault() == fault && rule.covers(self.stream, self.action))
            .any(Rule::strikes)
    }
}

fn injected(kind: ErrorKind) -> ApiError {
    ApiError::new(kind, "A rule for tests has injected this fault.")
}

fn stream_of(services: &Services, request: &Request) -> Option<StreamUid> {
    let in_token = match request {
        Request::GetRecords(input) => {
            let iterator = shard_iterators::open(services, &input.shard_iterator).ok()?;
            return Some(iterator.stream_uid);
        }
        Request::ListShards(input) => stream_of_page_token(services, input).ok()?,
        _ => None,
    };
    let name = in_token.or_else(|| Some(call_rates::stream_of(request)?.to_string()))?;
    Some(services.snapshot().streams.get(name.as_str())?.uid)
}
