//! One rule: whether it is valid, and which of its chances it takes. Pure.

use std::collections::VecDeque;

use anabranch_domain::StreamUid;
use anabranch_status::fault_rules::{Fault, FaultRule, FaultStatus};
use anabranch_wire::Action;
use twox_hash::XxHash3_128;

/// Longer than the timeout of every SDK.
const DELAY_MILLIS_MAX: u64 = 10 * 60 * 1000;
/// The rule forgets older iterators, which then work until they expire by their age.
const EXPIRED_ITERATORS_MAX: usize = 1000;

/// The operations of producers and consumers. The first five move records, and are the default.
const OPERATIONS: [Action; 8] = [
    Action::PutRecord,
    Action::PutRecords,
    Action::GetShardIterator,
    Action::GetRecords,
    Action::SubscribeToShard,
    Action::ListShards,
    Action::DescribeStream,
    Action::DescribeStreamSummary,
];
const DEFAULT_OPERATIONS: usize = 5;

/// No two rules of a server have the same.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct RuleId(pub(super) u64);

pub(super) struct Rule {
    pub id: RuleId,
    /// A new stream with the same name has no rules.
    pub stream: StreamUid,
    pub status: FaultStatus,
    chances: u64,
    /// An expired iterator stays expired, or a client that only repeats its call would pass the test.
    expired: VecDeque<String>,
}

impl Rule {
    /// The error says what is wrong with `rule`.
    pub(super) fn new(id: RuleId, stream: StreamUid, mut rule: FaultRule) -> Result<Self, String> {
        let possible: &[Action] = match rule.fault {
            Fault::Throttle | Fault::Error | Fault::Delay => &OPERATIONS,
            Fault::ThrottleRecords => &[Action::PutRecords],
            Fault::ErrorAfterStore => &[Action::PutRecord, Action::PutRecords],
            Fault::ExpireIterator => &[Action::GetRecords],
            Fault::EndSubscription => &[Action::SubscribeToShard],
        };
        let possible: Vec<String> = possible.iter().map(|it| it.name().to_owned()).collect();
        if let Some(other) = rule.operations.iter().find(|it| !possible.contains(it)) {
            let list = possible.join(", ");
            return Err(format!("This fault is not for {other}, but for {list}."));
        }
        if rule.count == Some(0) {
            return Err("The count must be at least 1.".to_owned());
        }
        if rule.share.is_some_and(|share| share <= 0.0 || share > 1.0) {
            return Err("The share must be above 0 and at most 1.".to_owned());
        }
        match (rule.fault, rule.delay_millis) {
            (Fault::Delay, Some(1..=DELAY_MILLIS_MAX)) => {}
            (Fault::Delay, _) => {
                return Err("A delay needs a time from 1 ms to 10 minutes.".to_owned());
            }
            (_, Some(_)) => return Err("Only the fault `delay` takes a time.".to_owned()),
            (_, None) => {}
        }
        let mut operations = possible;
        if rule.operations.is_empty() {
            operations.truncate(DEFAULT_OPERATIONS);
        } else {
            operations.retain(|it| rule.operations.contains(it));
        }
        rule.operations = operations;
        Ok(Self {
            id,
            stream,
            status: FaultStatus { rule, injected: 0 },
            chances: 0,
            expired: VecDeque::new(),
        })
    }

    pub(super) fn fault(&self) -> Fault {
        self.status.rule.fault
    }

    pub(super) fn covers(&self, stream: StreamUid, action: Action) -> bool {
        let operations = &self.status.rule.operations;
        self.stream == stream && operations.iter().any(|it| it == action.name())
    }

    /// Gives the rule a chance, and returns whether it takes it. That depends only on the seed, the number of the chance and the
    /// fault, so that a delay and an error with the same share meet different calls.
    pub(super) fn strikes(&mut self) -> bool {
        self.chances += 1;
        let rule = &self.status.rule;
        let chance = u128::from(self.chances) << 8 | rule.fault as u128;
        let hash = XxHash3_128::oneshot_with_seed(rule.seed, &chance.to_be_bytes());
        let [a, b, c, d, ..] = hash.to_be_bytes();
        let draw = f64::from(u32::from_be_bytes([a, b, c, d])) / f64::from(u32::MAX);
        let strikes = !self.status.is_used_up() && rule.share.is_none_or(|share| draw <= share);
        self.status.injected += u64::from(strikes);
        strikes
    }

    pub(super) fn expire(&mut self, iterator: &str) {
        self.expired.truncate(EXPIRED_ITERATORS_MAX - 1);
        self.expired.push_front(iterator.to_owned());
    }

    pub(super) fn has_expired(&self, iterator: &str) -> bool {
        self.expired.iter().any(|it| it == iterator)
    }
}
