//! Applies the rules of a test to one call.

use std::collections::HashSet;
use std::sync::Arc;

use anabranch_domain::StreamUid;
use anabranch_domain::catalog::{RecordDistribution, Stream};
use anabranch_status::fault_rules::Fault;
use anabranch_wire::{Action, ApiError, ErrorKind, Request};
use futures_util::{StreamExt as _, stream};

use crate::faults::{Decision, Faults};
use crate::operations::OperationOutput;
use crate::request::shard_listing::stream_of_page_token;
use crate::request::{call_rates, shard_iterators};
use crate::routing::{KeyedRecord, Outcome};
use crate::services::Services;

/// The faults of one call.
pub(crate) struct Injection {
    faults: Arc<Faults>,
    stream: StreamUid,
    action: Action,
    decision: Decision,
}

impl Injection {
    /// `None` if the server takes no rules, or `request` names none of its streams.
    pub(crate) fn of(services: &Services, request: &Request) -> Option<Self> {
        let faults = services.faults.as_ref()?;
        let stream = stream_of(services, request)?;
        let action = request.action();
        let decision = faults.decide(stream, action, request.text("ShardIterator"));
        Some(Self {
            faults: Arc::clone(faults),
            stream,
            action,
            decision,
        })
    }

    /// Waits for the delay, and returns the error that takes the place of the call.
    pub(crate) async fn before(&mut self) -> Result<(), ApiError> {
        if !self.decision.delay.is_zero() {
            tokio::time::sleep(self.decision.delay).await;
        }
        let kind = match (self.decision.fault, self.action) {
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
        Err(self.inject(kind))
    }

    pub(crate) fn fails_after_store(&self) -> bool {
        self.decision.fault == Some(Fault::ErrorAfterStore)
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
    pub(crate) fn after(mut self, output: OperationOutput) -> Result<OperationOutput, ApiError> {
        if self.fails_after_store() {
            return Err(self.inject(ErrorKind::InternalFailure));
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

    fn strikes(&self, fault: Fault) -> bool {
        self.faults.strikes(fault, self.stream, self.action)
    }

    fn inject(&mut self, kind: ErrorKind) -> ApiError {
        self.decision.counted_by = None;
        // By these words, clients tell the throttling of a call from an exhausted quota.
        let message = if self.decision.fault == Some(Fault::Throttle) {
            "Rate exceeded: a rule for tests has injected this fault."
        } else {
            "A rule for tests has injected this fault."
        };
        ApiError::new(kind, message)
    }
}

impl Drop for Injection {
    /// The call was invalid, or its client has left.
    fn drop(&mut self) {
        if let Some(rule) = self.decision.counted_by {
            self.faults.uncount(rule);
        }
    }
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
